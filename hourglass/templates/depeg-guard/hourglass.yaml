rules: 2
policies:
  Policy: {delay: 2d} # the time in which the guardian can veto a new version
contracts:
  Forwarder: # the pool's owner must make it the pool's guardian
    calls: # it can make no other call
      - $Pool.pause()
stand_ins: # a mock for local networks; list your pool in addresses.json
  Pool: {contract: Pool, owner: $creator}
funding:
  deposit: 5 ether
  per_day: 2 ether # limits what a flood of withdrawals can cost you
  schedules: {per_day: 1 ether} # for starts; the default allows only one or two at 100 gwei
dev:
  sandbox: true
