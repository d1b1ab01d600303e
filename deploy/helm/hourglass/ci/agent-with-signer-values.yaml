# An agent without keys, which requests signatures from the signer in signer-values.yaml.
program: agent
secrets: [agent-tls, bus-key]
config:
  chain:
    rpc_url: https://rpc.example.org
    chain_id: 1
    state_machine: "0x9fE46736679d2D9a65F0992F2272dE9f3c7fa6e0"
  bus:
    url: tls://nats.example.org:4222
    nkey_seed_file: /etc/hourglass/secrets/bus.nk
  signer:
    operator: "0x3DC1ba7419117Ccb4ACD3ebF774Ca0c7ECE66Baa"
    address: signer.keys.svc:7443
    ca_file: /etc/hourglass/secrets/ca.crt
    client_certificate_file: /etc/hourglass/secrets/tls.crt
    client_key_file: /etc/hourglass/secrets/tls.key
  operator_sets:
    - {avs: "0x1075cAf91020b18207f9Fc4D898c56df909AD7A0", number: 1}
  workflows: ["/opt/avs/workflow.py:oracle"]
image:
  # `FROM hourglass-agent`, with the AVS's workflows in /opt/avs.
  repository: registry.example.org/avs/agent
  digest: sha256:3b1f5a4c0d2e6f708192a3b4c5d6e7f8091a2b3c4d5e6f708192a3b4c5d6e7f8
