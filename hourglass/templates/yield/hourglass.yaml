# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

contracts:
  # Holds the funds. Operators can only move them between these vaults, at most 1,000 coins every 10 seconds; on a real network, use
  # an interval of an hour or more. The owner, here $creator, can withdraw everything at any time.
  Treasury: [Treasury, $deliveries, $creator, service-name, [$Steady, $Bold], $creator, 1000, 10]

stand_ins:
  # Mocks of a token and two ERC-4626 vaults for local networks. For a real network, add the real addresses to addresses.json.
  Token: [Coin, $creator]
  Steady: [InterestVault, $Token, 4000]
  Bold: [InterestVault, $Token, 1000]

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
