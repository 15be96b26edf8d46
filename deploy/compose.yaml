# A cluster for trials and fault injection: Kafka, three nodes, a numbered A/B feed, a connector and a verifier.
#
#   docker compose -f deploy/compose.yaml up          (or docker-compose, from 1.29 on)
#   wsctl status                                      any node: --endpoints 127.0.0.1:9090, :9190 or :9290
#   docker compose -f deploy/compose.yaml --profile observability up       adds Prometheus and Grafana
#   docker compose -f deploy/compose.yaml --profile database up            adds PostgreSQL, and a sink that writes the feed to it
#   http://127.0.0.1:8083/ui/                         the status page, also at :8183 and :8283
#   deploy/drill.sh --list                            fault drills; see docs/drills.md
#   docker compose -f deploy/compose.yaml down -v     removes everything, including the data
#
# Each kind of traffic has its own network, so that a node can be disconnected separately from its peers, from Kafka or
# from the feeds. Addresses are fixed, so a node reconnects with the same one. TWINFEED_NET sets the prefix of all
# subnets, TWINFEED_HOST the address of all host ports, and TWINFEED_IMAGE the image.

x-node: &node
  image: ${TWINFEED_IMAGE:-twinfeed:local}
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  command: [node]
  depends_on:
    kafka:
      condition: service_healthy
  restart: unless-stopped
  # Longer than limits.shutdown_grace (20 s).
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  TWINFEED_CLUSTER__NAME: compose
  TWINFEED_CLUSTER__MEMBERS: n1=${TWINFEED_NET:-10.214}.1.11:7400,n2=${TWINFEED_NET:-10.214}.1.12:7400,n3=${TWINFEED_NET:-10.214}.1.13:7400
  TWINFEED_LISTEN__ADMIN: 0.0.0.0:9090
  TWINFEED_LISTEN__CONNECT: 0.0.0.0:8083
  # These are container networks on one machine, for drills. To secure a reachable cluster, see docs/security.md.
  TWINFEED_LISTEN__ALLOW_UNPROTECTED: "true"
  TWINFEED_KAFKA__BOOTSTRAP: ${TWINFEED_NET:-10.214}.2.10:9092
  TWINFEED_SECRET_DB: &database-password trial-password
  # Passed through from the caller's environment, if set. Only the test build of the node reads TWINFEED_SEEDED_BUG.
  TWINFEED_LOG:
  TWINFEED_SEEDED_BUG:

x-tool: &tool
  image: ${TWINFEED_IMAGE:-twinfeed:local}
  # The tools stop on Ctrl-C.
  stop_signal: SIGINT
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    disable: true

services:
  kafka:
    image: ${TWINFEED_KAFKA_IMAGE:-apache/kafka:4.3.0}
    environment:
      CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@127.0.0.1:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      # Nodes connect only through the kafka network. HOST is for clients on the host.
      KAFKA_LISTENERS: PLAINTEXT://${TWINFEED_NET:-10.214}.2.10:9092,HOST://${TWINFEED_NET:-10.214}.0.10:19092,CONTROLLER://127.0.0.1:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://${TWINFEED_NET:-10.214}.2.10:9092,HOST://${TWINFEED_HOST:-127.0.0.1}:9092
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_NUM_PARTITIONS: 1
      KAFKA_DEFAULT_REPLICATION_FACTOR: 1
      KAFKA_MIN_INSYNC_REPLICAS: 1
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      # A restarted broker can register only after its previous session has expired.
      KAFKA_BROKER_SESSION_TIMEOUT_MS: 2000
      KAFKA_BROKER_HEARTBEAT_INTERVAL_MS: 400
      KAFKA_HEAP_OPTS: -Xms64m -Xmx512m
    stop_grace_period: 30s
    networks:
      front: {ipv4_address: "${TWINFEED_NET:-10.214}.0.10"}
      kafka: {ipv4_address: "${TWINFEED_NET:-10.214}.2.10"}
    ports: ["${TWINFEED_HOST:-127.0.0.1}:9092:19092"]
    volumes: ["kafka:/var/lib/kafka/data"]
    healthcheck:
      test: [CMD, bash, -c, ": >/dev/tcp/${TWINFEED_NET:-10.214}.2.10/9092"]
      interval: 3s
      timeout: 3s
      retries: 20

  # Host ports of a node: admin API, Connect's REST API and the status page, metrics and probes.
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *environment
      TWINFEED_NAME: n1
      TWINFEED_LISTEN__INTERNAL: ${TWINFEED_NET:-10.214}.1.11:7400
      TWINFEED_LISTEN__ADVERTISE_ADMIN: ${TWINFEED_NET:-10.214}.0.11:9090
    networks:
      front: {ipv4_address: "${TWINFEED_NET:-10.214}.0.11"}
      cluster: {ipv4_address: "${TWINFEED_NET:-10.214}.1.11"}
      kafka: {ipv4_address: "${TWINFEED_NET:-10.214}.2.11"}
      feeds: {ipv4_address: "${TWINFEED_NET:-10.214}.3.11"}
    ports:
      - "${TWINFEED_HOST:-127.0.0.1}:9090:9090"
      - "${TWINFEED_HOST:-127.0.0.1}:8083:8083"
      - "${TWINFEED_HOST:-127.0.0.1}:9464:9464"
    volumes: ["n1:/var/lib/twinfeed"]

  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      TWINFEED_NAME: n2
      TWINFEED_LISTEN__INTERNAL: ${TWINFEED_NET:-10.214}.1.12:7400
      TWINFEED_LISTEN__ADVERTISE_ADMIN: ${TWINFEED_NET:-10.214}.0.12:9090
    networks:
      front: {ipv4_address: "${TWINFEED_NET:-10.214}.0.12"}
      cluster: {ipv4_address: "${TWINFEED_NET:-10.214}.1.12"}
      kafka: {ipv4_address: "${TWINFEED_NET:-10.214}.2.12"}
      feeds: {ipv4_address: "${TWINFEED_NET:-10.214}.3.12"}
    ports:
      - "${TWINFEED_HOST:-127.0.0.1}:9190:9090"
      - "${TWINFEED_HOST:-127.0.0.1}:8183:8083"
      - "${TWINFEED_HOST:-127.0.0.1}:9564:9464"
    volumes: ["n2:/var/lib/twinfeed"]

  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      TWINFEED_NAME: n3
      TWINFEED_LISTEN__INTERNAL: ${TWINFEED_NET:-10.214}.1.13:7400
      TWINFEED_LISTEN__ADVERTISE_ADMIN: ${TWINFEED_NET:-10.214}.0.13:9090
    networks:
      front: {ipv4_address: "${TWINFEED_NET:-10.214}.0.13"}
      cluster: {ipv4_address: "${TWINFEED_NET:-10.214}.1.13"}
      kafka: {ipv4_address: "${TWINFEED_NET:-10.214}.2.13"}
      feeds: {ipv4_address: "${TWINFEED_NET:-10.214}.3.13"}
    ports:
      - "${TWINFEED_HOST:-127.0.0.1}:9290:9090"
      - "${TWINFEED_HOST:-127.0.0.1}:8283:8083"
      - "${TWINFEED_HOST:-127.0.0.1}:9664:9464"
    volumes: ["n3:/var/lib/twinfeed"]

  # Feeds A and B: one numbered sequence with repeats on two paths, B slightly delayed. Starts once both are subscribed.
  feed:
    <<: *tool
    command: [feed, --listen, "0.0.0.0:8000", --rate, "1000", --repeats, "0.3", --skew-ms, "20", --jitter-ms, "3", --wait-subscribers, "2"]
    networks:
      feeds:
        ipv4_address: ${TWINFEED_NET:-10.214}.3.20
        aliases: [feed-a, feed-b]

  # Creates the connector if it does not exist.
  connector:
    <<: *tool
    depends_on:
      n1: {condition: service_healthy}
      n2: {condition: service_healthy}
      n3: {condition: service_healthy}
    environment:
      WSCTL_ENDPOINTS: n1:9090,n2:9090,n3:9090
    entrypoint: [sh, -c]
    command:
      - >-
        wsctl connector describe prices >/dev/null 2>&1 ||
        wsctl connector create prices --topic prices --url ws://feed-a:8000/a --secondary-url ws://feed-b:8000/b --wait
    networks: [front]

  # Reads the topic as an ordinary consumer and compares it with what the feed sent. Ctrl-C or `stop` prints the verdict.
  verifier:
    <<: *tool
    depends_on:
      kafka: {condition: service_healthy}
    # After the stop signal, it queries the feed and keeps reading for a few seconds.
    stop_grace_period: 30s
    command: [verify, --bootstrap, "${TWINFEED_NET:-10.214}.2.10:9092", --topic, prices, --feed, "http://feed:8000", --follow, --topic-wait-ms, "120000"]
    networks: [kafka, feeds]

  # To see the rows: docker compose -f deploy/compose.yaml exec postgres psql -U twinfeed -c 'select count(*) from prices'
  postgres:
    profiles: [database]
    image: ${TWINFEED_POSTGRES_IMAGE:-postgres:15-bookworm}
    environment:
      POSTGRES_USER: twinfeed
      POSTGRES_PASSWORD: *database-password
    networks:
      front: {ipv4_address: "${TWINFEED_NET:-10.214}.0.30"}
    volumes: ["postgres:/var/lib/postgresql/data"]

  # Creates the sink if it does not exist. It waits for the database and the topic by itself.
  sink:
    <<: *tool
    profiles: [database]
    depends_on:
      n1: {condition: service_healthy}
      n2: {condition: service_healthy}
      n3: {condition: service_healthy}
    environment:
      WSCTL_ENDPOINTS: n1:9090,n2:9090,n3:9090
    entrypoint: [sh, -c]
    command:
      - >-
        wsctl connector describe prices-db >/dev/null 2>&1 ||
        printf '%s\n' connector.class=JdbcSink topics=prices connection.url=jdbc:postgresql://postgres/twinfeed
        connection.user=twinfeed 'connection.password=$${env:TWINFEED_SECRET_DB}' auto.create=true auto.evolve=true |
        wsctl connector create prices-db --from-file -
    networks: [front]

  prometheus:
    profiles: [observability]
    image: ${TWINFEED_PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    volumes:
      - ./observability/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./alerts/alert-rules.yml:/etc/prometheus/alert-rules.yml:ro
    networks: [front]
    ports: ["${TWINFEED_HOST:-127.0.0.1}:9091:9090"]

  # The dashboard, without authentication: http://127.0.0.1:3000/d/twinfeed
  grafana:
    profiles: [observability]
    image: ${TWINFEED_GRAFANA_IMAGE:-grafana/grafana:12.1.1}
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    volumes:
      - ./observability/grafana/datasources.yaml:/etc/grafana/provisioning/datasources/twinfeed.yaml:ro
      - ./observability/grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/twinfeed.yaml:ro
      - ./observability/dashboards:/var/lib/grafana/dashboards:ro
    networks: [front]
    ports: ["${TWINFEED_HOST:-127.0.0.1}:3000:3000"]

# Static addresses are below .128, outside the range that is assigned dynamically.
networks:
  front:
    ipam:
      config: [{subnet: "${TWINFEED_NET:-10.214}.0.0/24", ip_range: "${TWINFEED_NET:-10.214}.0.128/25"}]
  cluster:
    internal: true
    ipam:
      config: [{subnet: "${TWINFEED_NET:-10.214}.1.0/24", ip_range: "${TWINFEED_NET:-10.214}.1.128/25"}]
  kafka:
    internal: true
    ipam:
      config: [{subnet: "${TWINFEED_NET:-10.214}.2.0/24", ip_range: "${TWINFEED_NET:-10.214}.2.128/25"}]
  feeds:
    internal: true
    ipam:
      config: [{subnet: "${TWINFEED_NET:-10.214}.3.0/24", ip_range: "${TWINFEED_NET:-10.214}.3.128/25"}]

volumes:
  kafka:
  n1:
  n2:
  n3:
  postgres:
