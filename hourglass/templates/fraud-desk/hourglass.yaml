# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

contracts:
  # Freezes at most ten token accounts per day. The token must authorize it. Its owner, here $creator, can unfreeze accounts.
  Freezer: [Freezer, $deliveries, $creator, service-name, $Token, $creator, 10]

stand_ins:
  # A mock of your token for local networks. For a real network, add the token's address to addresses.json.
  Token: [Coin, $creator]

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
