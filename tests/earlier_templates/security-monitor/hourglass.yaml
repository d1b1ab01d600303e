# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

# Consumers accept only the versions that their policy admits: those that meet these rules, after a delay in which the AVS's guardian can
# veto. On a real network, set `required_stake` on every phase and add a `min_stake` to match. Local networks skip the delay.
policies:
  Policy: {workflow: service-name, operator_sets: [1], threshold: 66.67%, delay: 2d}

# On a real network, name a multisig for each chain ID, as in {1: "0x…"}. It becomes $owner. Locally, $owner is the creator.
owners: {}

contracts:
  # A consumer's first argument pins what it accepts: deliveries, creator, workflow, policy, the phase's index from 0, the payload,
  # and the seconds from the phase's start in which its result must arrive.
  # Makes one fixed call, the vault's pause(). The vault's owner must authorize the guard.
  Guard: [GuardedFixedCall, [$deliveries, $creator, service-name, $Policy, 1, $no_payload, 3600], $Vault, "0x8456cb59"]

stand_ins:
  # A mock of your protocol for local networks. For a real network, add the protocol's address to addresses.json.
  Vault: [Vault, $creator]

# On a real network, uncomment `funding`. `hourglass release publish` pays the deposit once, and `hourglass fees deposit` tops it up.
# Gas is charged at cost, and the rest stays yours. `hourglass workflow validate` says how long the deposit lasts.
# funding:
#   deposit: 2 ether
#   per_day: 1 ether # a limit that allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
