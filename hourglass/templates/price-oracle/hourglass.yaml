# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

workflows: [workflow.py]

contracts:
  # The Solidity contract, then its arguments: Deliveries, the workflow's creator and name, decimals, and a description.
  Feed: [PriceFeed, $deliveries, $creator, service-name, 8, ETH / USD]

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
