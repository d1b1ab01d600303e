# A real network, for commands with `--network network.yaml`. Ask the AVS's team for what is in capitals.

chain:
  rpc_url: https://rpc.example.org
  chain_id: 1
  state_machine: "0x0000000000000000000000000000000000000000" # WORKFLOW STATE MACHINE
  deliveries: "0x0000000000000000000000000000000000000000" # DELIVERIES
  schedules: "0x0000000000000000000000000000000000000000" # SCHEDULES
  # On Base, or if rpc_url has no archive state:
  # eigenlayer: {rpc_url: https://ethereum-archive.example.org}
key:
  file: owner.key # who registers the workflow, and pays: 64 hexadecimal digits, or a keystore
