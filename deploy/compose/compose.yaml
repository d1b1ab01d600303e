# A whole network: a NATS cluster of three with TLS and the operators' permissions, a chain, the contracts, five operators,
# two aggregators, Prometheus and Grafana. Start it with `docker compose up`, and see README.md.
x-logging: &logging
  driver: json-file
  options: { max-size: 10m, max-file: "3" }

x-index: &index
  PIP_INDEX_URL: ${INDEX:-/wheels}

x-wheels: &wheels "${WHEELS:-./wheels}:/wheels:ro"

x-build: &build
  context: ../..
  dockerfile: deploy/Dockerfile

x-local: &local
  image: hourglass-local
  build: { <<: *build, target: local }
  logging: *logging
  restart: unless-stopped

x-hardened: &hardened
  read_only: true
  tmpfs: ["/tmp:exec"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  depends_on:
    setup: { condition: service_completed_successfully }

x-nats: &nats
  <<: [*local, *hardened]
  command: ["nats-server", "-c", "/etc/nats-compose.conf"]
  # Lame-duck mode: the server hands over its streams before it closes connections.
  stop_signal: SIGUSR2
  stop_grace_period: 130s
  healthcheck:
    test: ["CMD", "python3", "-IS", "/opt/hourglass/probe.py", "http://127.0.0.1:8222/healthz"]
    interval: 10s
    timeout: 15s
    start_period: 30s

x-agent: &agent
  <<: *hardened
  image: hourglass-agent
  build: { <<: *build, target: agent }
  logging: *logging
  mem_limit: 3g

x-aggregator: &aggregator
  <<: *hardened
  image: hourglass-aggregator
  build: { <<: *build, target: aggregator }
  logging: *logging
  mem_limit: 1g

services:
  chain:
    <<: *local
    command: ["anvil", "--host", "0.0.0.0", "--block-time", "1", "--mixed-mining", "--state", "/state/chain.json"]
    user: "0"
    volumes: ["${FOLDER:-./network}/chain:/state"]

  # One-time setup: generates keys, deploys the contracts and writes every node's files.
  setup:
    <<: *local
    restart: "no"
    user: "0"
    command: >-
      hourglass network init /network --chain-url http://chain:8545 --aggregators 2
      --server nats-1 --server nats-2 --server nats-3
      --workflow /examples/price_oracle/workflow.py:quick
      -e PRICE_FEED_URL=http://feed:8000/{name} --owner 10001 --accept-releases
    environment: *index
    volumes: ["${FOLDER:-./network}:/network"]
    depends_on: [chain]

  # Mock of the operators' price sources.
  feed:
    <<: *local
    command: ["python3", "-m", "hourglass.testing.price_feed", "8000"]

  nats-1:
    <<: *nats
    volumes: ["${FOLDER:-./network}/bus/servers/nats-1:/etc/nats", "./nats.conf:/etc/nats-compose.conf:ro"]
  nats-2:
    <<: *nats
    volumes: ["${FOLDER:-./network}/bus/servers/nats-2:/etc/nats", "./nats.conf:/etc/nats-compose.conf:ro"]
  nats-3:
    <<: *nats
    volumes: ["${FOLDER:-./network}/bus/servers/nats-3:/etc/nats", "./nats.conf:/etc/nats-compose.conf:ro"]

  operator-1:
    <<: *agent
    volumes: ["${FOLDER:-./network}/operator-1:/etc/hourglass:ro", "${FOLDER:-./network}/operator-1/state:/var/lib/hourglass", "../../examples:/examples:ro", *wheels]
  operator-2:
    <<: *agent
    volumes: ["${FOLDER:-./network}/operator-2:/etc/hourglass:ro", "${FOLDER:-./network}/operator-2/state:/var/lib/hourglass", "../../examples:/examples:ro", *wheels]
  operator-3:
    <<: *agent
    volumes: ["${FOLDER:-./network}/operator-3:/etc/hourglass:ro", "${FOLDER:-./network}/operator-3/state:/var/lib/hourglass", "../../examples:/examples:ro", *wheels]
  operator-4:
    <<: *agent
    volumes: ["${FOLDER:-./network}/operator-4:/etc/hourglass:ro", "${FOLDER:-./network}/operator-4/state:/var/lib/hourglass", "../../examples:/examples:ro", *wheels]
  operator-5:
    <<: *agent
    volumes: ["${FOLDER:-./network}/operator-5:/etc/hourglass:ro", "${FOLDER:-./network}/operator-5/state:/var/lib/hourglass", "../../examples:/examples:ro", *wheels]

  aggregator-1:
    <<: *aggregator
    volumes: ["${FOLDER:-./network}/aggregator-1:/etc/hourglass:ro"]
    ports: ["127.0.0.1:${API_PORT:-9000}:9000"]
  aggregator-2:
    <<: *aggregator
    volumes: ["${FOLDER:-./network}/aggregator-2:/etc/hourglass:ro"]

  # The CLI, for `docker compose run --rm hourglass …`.
  hourglass:
    <<: *local
    profiles: [command]
    restart: "no"
    entrypoint: ["tini", "--", "python3", "/compose/with_packages.py"]
    command: ["--help"]
    environment: { <<: *index, HOURGLASS_NETWORK: /etc/hourglass/network.yaml }
    volumes: ["${FOLDER:-./network}/user:/etc/hourglass:ro", "./with_packages.py:/compose/with_packages.py:ro", *wheels]

  prometheus:
    image: prom/prometheus:v3.5.0
    logging: *logging
    command: ["--config.file=/etc/prometheus/prometheus.yaml"]
    volumes: ["./prometheus.yaml:/etc/prometheus/prometheus.yaml:ro", "../monitoring:/etc/prometheus/rules:ro"]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]

  grafana:
    image: grafana/grafana:12.1.0
    logging: *logging
    # Anonymous users have read-only access. Login is disabled, since dashboards are provisioned from files.
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
    volumes: ["./grafana:/etc/grafana/provisioning:ro", "../monitoring:/var/lib/grafana/dashboards:ro"]
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
