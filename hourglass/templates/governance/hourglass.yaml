rules: 2
policies:
  Policy: {delay: 2d} # the time in which the guardian can veto a new version

contracts:
  Governor: # executes approved proposals, so it must own the protocol or be authorized to call it
    contract: GuardedGovernor
    subscription: {max_result_age: 1d}
    token: $Token # an ERC20Votes token
    target: $Protocol
    owner: $owner # can veto proposals
    least_to_propose: 10 # votes, in the token's smallest unit; use about a hundredth of all, such as 10000 ether

# Mocks for local networks. For a real network, add the real addresses to addresses.json.
stand_ins:
  Token: {contract: Coin, owner: $creator}
  Protocol: {contract: Coin, owner: $creator}

funding:
  deposit: 3.6 ether
  per_day: 1.8 ether # allows for a busy day, or for gas at 100 gwei
  schedules: {per_day: 0.9 ether} # for starts; the default is too small for a long proposal at 100 gwei

dev:
  sandbox: true
