rules: 2
policies:
  Policy: {delay: 2d}
contracts:
  Forwarder:
    calls: # it can make no other call
      - $Target.performUpkeep(bytes)
stand_ins:
  Target: [Auctions]
funding: {deposit: 2 ether, per_day: 1 ether}
dev:
  sandbox: true
