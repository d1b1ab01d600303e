rules: 2
policies:
  Policy: {delay: 2d} # the time in which the guardian can veto a new version

contracts:
  Guard: # a forwarder; the vault's owner must authorize it
    calls: # it can make no other call
      - $Vault.pause()

# Mocks for local networks. For a real network, add the real addresses to addresses.json.
stand_ins:
  Vault: {contract: Vault, owner: $creator}

funding:
  deposit: 2 ether
  per_day: 1 ether # allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true
