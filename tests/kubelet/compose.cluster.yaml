# Override that adds a Kubernetes cluster and an author's machine. Both operators run in the cluster.
services:
  setup:
    command: >-
      hourglass network init /network --chain-url http://chain:8545 --operators 2 --server nats-1
      --workflow /examples/price_oracle/workflow.py:quick --owner 10001 --accept-releases

  cluster:
    build: { context: "${NODE}", args: { BASE: "${BASE}" } }
    hostname: cluster
    # The weight of four containers, since this one holds the control plane, the kubelet and two agents.
    cpu_shares: 4096
    # Fewer rights than `privileged`, which some hosts cannot grant: the host's devices and kernel settings stay closed.
    cap_add: [SYS_ADMIN, NET_ADMIN, SYS_PTRACE, DAC_READ_SEARCH]
    security_opt: ["seccomp:unconfined", "apparmor:unconfined"]
    tmpfs: ["/run:exec", "/tmp"]
    volumes:
      # An overlay file system cannot hold containerd's own overlays.
      - /var/lib
      - ${PROGRAMS}:/usr/local/bin:ro
      - ${CHART}:/chart:ro
      - ${FOLDER}:/network:ro

  author:
    image: hourglass-cli
    entrypoint: ["tini", "--", "sleep", "infinity"]
    working_dir: /project
    environment: { HOURGLASS_NETWORK: /etc/hourglass/network.yaml }
    volumes: ["${FOLDER}/user:/etc/hourglass:ro", "${PROJECT}:/project:ro"]
    depends_on:
      setup: { condition: service_completed_successfully }

networks:
  default:
    internal: true
