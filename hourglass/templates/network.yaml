# Settings of a real network, for commands run with `--network network.yaml`. Get the contract addresses from the AVS's team.

chain:
  rpc_url: https://rpc.example.org
  chain_id: 1
  state_machine: "0x0000000000000000000000000000000000000000" # WORKFLOW STATE MACHINE
  deliveries: "0x0000000000000000000000000000000000000000" # DELIVERIES
  schedules: "0x0000000000000000000000000000000000000000" # SCHEDULES
  releases: "0x0000000000000000000000000000000000000000" # RELEASES
  # If the AVS uses EigenLayer's operator tables, required on Base or if rpc_url is not an archive node:
  # eigenlayer: {rpc_url: https://ethereum-archive.example.org}
# `hourglass status` asks an aggregator whether a stream is ticking. Without one, it reports "unknown":
# aggregators: [https://aggregator.example.org]
key:
  file: owner.key # the account that registers the workflow and pays for gas: 64 hex digits, or a keystore
bus: # `hourglass release publish` uploads here. Replace this section with the bus.yaml that the AVS's team sends you
  url: tls://nats.example.org:4222
