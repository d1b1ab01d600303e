# Override for running the network without registry access. Run `deploy/build-images` first, then:
#
#     docker compose -f compose.yaml -f compose.local.yaml up
#
# Grafana is omitted, because it is not available from a package index.
services:
  prometheus:
    image: hourglass-prometheus
    build: { context: ., dockerfile: prometheus.Dockerfile }
  grafana:
    profiles: [pulled]
