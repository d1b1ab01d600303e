# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

workflows: [workflow.py]

# A consumer with a trust policy accepts a new version only after a delay in which the AVS's guardian can veto it.
policies: {}
#  Policy: {workflow: service-name, operator_sets: [1], threshold: 66.67%, delay: 2d}

# Each entry is `name: [Solidity contract, constructor arguments...]`. Look up an address with `contract_address("Till")`.
contracts: {}
#  Till: [Till, [$deliveries, $creator, service-name, $Policy, 0, $no_payload, 3600]] # a contract that inherits from GuardedConsumer

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
