# An operator's agent with its keys in Secrets.
program: agent
secrets: [operator-keys, bus-key]
config:
  chain:
    rpc_url: https://rpc.example.org
    chain_id: 11155111
    state_machine: "0x9fE46736679d2D9a65F0992F2272dE9f3c7fa6e0"
  bus:
    url: tls://nats.example.org:4222
    nkey_seed_file: /etc/hourglass/secrets/bus.nk
    tls: {ca_file: /etc/hourglass/secrets/authority.pem}
  operator: "0x3DC1ba7419117Ccb4ACD3ebF774Ca0c7ECE66Baa"
  bls_key:
    keystore: /etc/hourglass/secrets/operator.bls.json
    password_file: /etc/hourglass/secrets/bls.password
  operator_sets:
    - {avs: "0x1075cAf91020b18207f9Fc4D898c56df909AD7A0", number: 1}
  performer: {address: "127.0.0.1:8080"}
extraContainers:
  - name: performer
    image: registry.example.org/avs/performer:1.4.0
    securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
serviceMonitor: {enabled: true}
networkPolicy:
  from:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
