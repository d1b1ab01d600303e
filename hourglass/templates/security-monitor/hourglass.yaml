# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

contracts:
  # Makes one fixed call, the vault's pause(). The vault's owner must authorize the guard.
  Guard: [FixedCall, $deliveries, $creator, service-name, $Vault, "0x8456cb59"]

stand_ins:
  # A mock of your protocol for local networks. For a real network, add the protocol's address to addresses.json.
  Vault: [Vault, $creator]

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
