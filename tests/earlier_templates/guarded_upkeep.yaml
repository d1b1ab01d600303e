policies:
  Policy: {delay: 2d}
contracts:
  Forwarder:
    contract: GuardedUpkeep
    subscription: {max_result_age: 10m}
    target: $Target
stand_ins:
  Target: [Auctions]
funding: {deposit: 1 ether, per_day: 1 ether}
dev:
  sandbox: true
