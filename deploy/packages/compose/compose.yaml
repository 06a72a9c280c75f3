# Three nodes on one machine, the gateway for HTTP and Kafka, Prometheus and the board in Grafana: for a first look, and
# for the tests of programs. There is no TLS and no authentication: the containers here can use the nodes, and every
# user of this machine can use the gateway.
# See docs/applications/containers.md.
name: quorate

x-quorate: &quorate
  image: quorate:${QUORATE_VERSION:-latest}
  # Unlike on-failure, this also starts a container again after Docker or the machine has restarted.
  restart: unless-stopped
  # A node hands over its leaderships and flushes; the gateway finishes its requests.
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *quorate
  healthcheck:
    # This node can answer only if every group has a leader. The prefix keeps the list of logs short.
    test: [CMD, /usr/bin/quorate, log, list, _quorate/, --node, "http://127.0.0.1:7101", --timeout, 3s]
    interval: 5s
    timeout: 10s
    start_period: 2m

x-settings: &settings
  QUORATE_JOIN: node1:7101,node2:7101,node3:7101
  QUORATE_DATA_DIR: /var/lib/quorate/node
  QUORATE_LISTEN_CLIENT: 0.0.0.0:7101
  QUORATE_LISTEN_PEER: 0.0.0.0:7201
  QUORATE_LISTEN_HTTP: 0.0.0.0:7301
  # Everything in the Compose network can use the nodes, without TLS.
  QUORATE_LISTEN_PLAINTEXT: allow
  # For the command line in the container.
  QUORATE_ENDPOINTS: &endpoints http://node1:7101,http://node2:7101,http://node3:7101

services:
  node1:
    <<: *node
    environment:
      <<: *settings
      QUORATE_NAME: node1
      QUORATE_LISTEN_ADVERTISE_CLIENT: node1:7101
      QUORATE_LISTEN_ADVERTISE_PEER: node1:7201
    volumes: ["node1:/var/lib/quorate"]

  node2:
    <<: *node
    environment:
      <<: *settings
      QUORATE_NAME: node2
      QUORATE_LISTEN_ADVERTISE_CLIENT: node2:7101
      QUORATE_LISTEN_ADVERTISE_PEER: node2:7201
    volumes: ["node2:/var/lib/quorate"]

  node3:
    <<: *node
    environment:
      <<: *settings
      QUORATE_NAME: node3
      QUORATE_LISTEN_ADVERTISE_CLIENT: node3:7101
      QUORATE_LISTEN_ADVERTISE_PEER: node3:7201
    volumes: ["node3:/var/lib/quorate"]

  gateway:
    <<: *quorate
    entrypoint: [/usr/bin/quorate, gateway]
    command:
      - --listen=0.0.0.0:7180
      # Kafka's clients are told the address of the listener that they came through: one is for the containers of this
      # network, and the other for this machine, whose port 9092 leads to it.
      - --kafka=0.0.0.0:9092
      - --advertise=gateway:9092
      - --kafka-listener=host=0.0.0.0:9094,advertise=${QUORATE_KAFKA_HOST:-127.0.0.1}:9092
      - --metrics=0.0.0.0:7380
    environment:
      QUORATE_ENDPOINTS: *endpoints
    ports: ["127.0.0.1:7180:7180", "127.0.0.1:9092:9094"]
    healthcheck:
      test: [CMD, /usr/bin/quorate, gateway, --check-ready, "127.0.0.1:7380", --timeout, 3s]
      interval: 5s
      timeout: 10s
      start_period: 2m
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../../observe/quorate.rules.yml:/etc/prometheus/quorate.rules.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.2.0
    restart: unless-stopped
    ports: ["127.0.0.1:3000:3000"]
    environment:
      # Everybody on this machine may look; changes need the login.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/boards/quorate.json
    volumes:
      - ./grafana-source.yml:/etc/grafana/provisioning/datasources/prometheus.yml:ro
      - ./grafana-boards.yml:/etc/grafana/provisioning/dashboards/boards.yml:ro
      - ../../observe/grafana.json:/etc/grafana/boards/quorate.json:ro

volumes:
  node1:
  node2:
  node3:
  prometheus:
