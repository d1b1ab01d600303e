rules: 2
policies:
  Policy: {delay: 2d} # the time in which the guardian can veto a new version

contracts:
  Treasury: # holds the funds, which operators can only move between these ERC-4626 vaults
    contract: GuardedTreasury
    subscription: {max_result_age: 1h}
    vaults: [$Steady, $Bold]
    owner: $owner # can withdraw everything at any time
    most_at_once: 1000 # in the token's smallest unit
    pause: 1h # the least time between moves

# Mocks for local networks. For a real network, add the real addresses to addresses.json.
stand_ins:
  Token: {contract: Coin, owner: $creator}
  Steady: {contract: InterestVault, asset: $Token, per_second: 4}
  Bold: {contract: InterestVault, asset: $Token, per_second: 1}

funding:
  deposit: 2.4 ether
  per_day: 1.2 ether # allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true
