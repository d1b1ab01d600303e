# Two aggregators, each with its own account and its own bus key.
program: aggregator
accounts: {secrets: [aggregator-1, aggregator-2]}
secrets: [bus-authority]
config:
  chain:
    rpc_url: https://rpc.example.org
    chain_id: 1
    state_machine: "0x9fE46736679d2D9a65F0992F2272dE9f3c7fa6e0"
  bus:
    url: tls://nats-1.example.org:4222,tls://nats-2.example.org:4222
    nkey_seed_file: /etc/hourglass/account/bus.nk
    tls: {ca_file: /etc/hourglass/secrets/authority.pem}
  key:
    file: /etc/hourglass/account/account.json
    password_file: /etc/hourglass/account/account.password
