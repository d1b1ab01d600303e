rules: 2
policies:
  Policy: {delay: 2d} # the time in which the guardian can veto a new version

contracts:
  Guard: # makes one fixed call; the vault's owner must authorize it
    contract: GuardedFixedCall
    subscription: {max_result_age: 1h}
    target: $Vault
    data: selector(pause())

# Mocks for local networks. For a real network, add the real addresses to addresses.json.
stand_ins:
  Vault: {contract: Vault, owner: $creator}

funding:
  deposit: 2 ether
  per_day: 1 ether # allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true
