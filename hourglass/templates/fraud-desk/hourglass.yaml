rules: 2
policies:
  Policy: {delay: 2d} # the time in which the guardian can veto a new version

contracts:
  Freezer: # the token must authorize it
    contract: GuardedFreezer
    subscription: {max_result_age: 1h}
    token: $Token
    owner: $owner # can unfreeze accounts
    most_per_day: 10 # accounts

# Mocks for local networks. For a real network, add the real addresses to addresses.json.
stand_ins:
  Token: {contract: Coin, owner: $creator}

funding:
  deposit: 3 ether
  per_day: 1.4 ether # allows for a busy day, or for gas at 100 gwei
  schedules: {per_day: 0.7 ether} # for starts; the default allows only a few at 100 gwei

dev:
  sandbox: true
