rules: 2
policies:
  Policy: {delay: 2d} # the time in which the guardian can veto a new version
stand_ins:
  Usd: {contract: MockUsd}
contracts:
  Escrow: {contract: PowerEscrow, token: $Usd, owner: $owner}
  Forwarder: # the escrow's owner must name it in `setRoles`
    calls:
      - $Escrow.propose(uint256,uint256)
      - $Escrow.refund(uint256)
      - $Escrow.escalate(uint256)
      - $Escrow.settle(uint256)
funding:
  deposit: 5 ether
  per_day: 4.1 ether
  schedules: {per_day: 0.5 ether} # for several invoices on a day at 100 gwei
dev:
  sandbox: true
