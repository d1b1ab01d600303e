# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

workflows: [workflow.py]

# Each entry is `name: [Solidity contract, constructor arguments...]`. Look up an address with `contract_address("Till")`.
contracts: {}
#  Till: [Till, $deliveries, $creator, service-name]

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
