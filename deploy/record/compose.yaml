# Records a market into a dataset on one machine, as `./dev record` does: Kafka, one node and the export (docs/datasets.md).
#
#   docker compose -f deploy/record/compose.yaml up                        the test market
#   RECIPE=kraken-spot docker compose -f deploy/record/compose.yaml up     a real market
#   http://127.0.0.1:8083/ui/                                              the status page
#   docker compose -f deploy/record/compose.yaml cp export:/var/lib/twinfeed/data .     copies the dataset
#
# `down` keeps the volumes, and the next `up` continues the recording. All containers share one loopback interface.

x-container: &container
  image: ${TWINFEED_IMAGE:-twinfeed:local}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck: {disable: true}

x-program: &program
  <<: *container
  network_mode: service:network

services:
  kafka:
    image: ${TWINFEED_KAFKA_IMAGE:-apache/kafka:4.3.0}
    restart: unless-stopped
    stop_grace_period: 30s
    environment:
      CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@127.0.0.1:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://127.0.0.1:9092
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS: 1
      # After a pause of over a week, the export must get the last part before retention does.
      KAFKA_LOG_INITIAL_TASK_DELAY_MS: 3600000
    volumes: ["kafka:/var/lib/kafka/data"]
    network_mode: service:network

  # This container holds the network, so that every other container can restart by itself.
  network:
    <<: *container
    build: {context: ../.., dockerfile: deploy/Dockerfile}
    entrypoint: [sleep, infinity]
    init: true
    ports: ["127.0.0.1:${PORT:-8083}:8083"]

  test-market:
    <<: *program
    init: true
    # The same start gives the same trades after a restart.
    command: [feed, market, --listen, "127.0.0.1:9002", --since-ms, "1767225600000"]

  node:
    <<: *program
    command: [node]
    depends_on: [kafka]
    # Longer than limits.shutdown_grace (20 s).
    stop_grace_period: 30s
    environment:
      TWINFEED_NAME: n1
      TWINFEED_KAFKA__BOOTSTRAP: 127.0.0.1:9092
      # Docker publishes this port on the host's loopback interface only.
      TWINFEED_LISTEN__CONNECT: 0.0.0.0:8083
      TWINFEED_LISTEN__ALLOW_UNPROTECTED: "true"
    volumes: ["node:/var/lib/twinfeed"]
    healthcheck: {test: [CMD, twinfeed, healthcheck], interval: 5s, start_period: 60s}

  apply:
    <<: *program
    entrypoint: [wsctl, apply, --yes, --recipe, "${RECIPE:-test-market}"]
    restart: on-failure:5
    depends_on:
      node: {condition: service_healthy}
      test-market: {condition: service_started}

  export:
    <<: *program
    command: [export, "*", --into, /var/lib/twinfeed/data, --every, "${EVERY:-10m}", --watch]
    depends_on: [kafka, apply]
    volumes: ["dataset:/var/lib/twinfeed"]

volumes:
  kafka:
  node:
  dataset:
