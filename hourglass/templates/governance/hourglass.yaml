# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

contracts:
  # Executes approved proposals as calls to the protocol, so it must own the protocol or be authorized to call it. An account with
  # 10 votes can propose once per day; on a real network, use about 1 % of all votes. The owner, here $creator, can veto proposals.
  Governor: [Governor, $deliveries, $creator, service-name, $Token, $Protocol, $creator, 10]

stand_ins:
  # Mocks of your voting token (ERC20Votes) and your protocol for local networks. For a real network, add their addresses to
  # addresses.json.
  Token: [Coin, $creator]
  Protocol: [Coin, $creator]

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
