# Override for test_releases.py: adds an author's machine, and publishes the ports that an application needs.
services:
  author:
    image: hourglass-cli
    entrypoint: ["tini", "--", "sleep", "infinity"]
    working_dir: /project
    environment: { HOURGLASS_NETWORK: /etc/hourglass/network.yaml }
    volumes: ["${FOLDER}/user:/etc/hourglass:ro", "${PROJECT}:/project:ro"]
    depends_on:
      setup: { condition: service_completed_successfully }
  chain:
    ports: ["127.0.0.1::8545"]
  aggregator-2:
    ports: ["127.0.0.1::9000"]
