# A signer, which keeps an operator's keys and journal in a separate pod, ideally in a separate namespace.
program: signer
secrets: [operator-keys, signer-tls]
config:
  listen:
    address: "0.0.0.0:7443"
    certificate_file: /etc/hourglass/secrets/tls.crt
    key_file: /etc/hourglass/secrets/tls.key
    client_ca_file: /etc/hourglass/secrets/ca.crt
  chain_id: 1
  state_machine: "0x9fE46736679d2D9a65F0992F2272dE9f3c7fa6e0"
  operator: "0x3DC1ba7419117Ccb4ACD3ebF774Ca0c7ECE66Baa"
  bls_key:
    keystore: /etc/hourglass/secrets/operator.bls.json
    password_file: /etc/hourglass/secrets/bls.password
  operator_sets:
    - {avs: "0x1075cAf91020b18207f9Fc4D898c56df909AD7A0", number: 1}
networkPolicy:
  from:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: hourglass}}
      podSelector: {matchLabels: {app.kubernetes.io/component: agent}}
