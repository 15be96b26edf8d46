# shellcheck shell=bash
# A Kafka broker beside the pods. The tests' `broker` program cannot serve here, as it advertises a loopback address.

BOOTSTRAP=$HOST:9092

run_kafka() {
  local java=(java -Xms512m -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:-UsePerfData "-Djava.io.tmpdir=$WORK" -cp "$KAFKA/*")
  "${java[@]}" kafka.tools.StorageTool format --cluster-id MkU3OEVBNTcwNTJENDM2Qk --config "$WORK/kafka.properties" &&
    exec "${java[@]}" kafka.Kafka "$WORK/kafka.properties"
}

start_kafka() {
  cat >"$WORK/kafka.properties" <<END
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:9093
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://$BOOTSTRAP,CONTROLLER://127.0.0.1:9093
advertised.listeners=PLAINTEXT://$BOOTSTRAP
log.dirs=$WORK/kafka
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
END
  daemon kafka run_kafka
}

is_listening() { [[ -n $(ss --no-header --listening --tcp "src $1") ]]; }

wait_for_kafka() { wait_until 120 is_listening "$BOOTSTRAP" || give_up "Kafka did not start; see kafka.log"; }
