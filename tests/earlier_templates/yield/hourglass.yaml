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
  # Holds the funds. Operators can only move them between these vaults, at most 1,000 coins an hour. The owner, here $owner,
  # can withdraw everything at any time.
  Treasury: [GuardedTreasury, [$deliveries, $creator, service-name, $Policy, 1, $no_payload, 3600], [$Steady, $Bold], $owner, 1000, 3600]

stand_ins:
  # Mocks of a token and two ERC-4626 vaults for local networks. For a real network, add the real addresses to addresses.json.
  Token: [Coin, $creator]
  Steady: [InterestVault, $Token, 4]
  Bold: [InterestVault, $Token, 1]

# On a real network, uncomment `funding`. `hourglass release publish` pays the deposit once, and `hourglass fees deposit` tops it up.
# Gas is charged at cost, and the rest stays yours. `hourglass workflow validate` says how long the deposit lasts.
# funding:
#   deposit: 1 ether
#   per_day: 1.5 ether # a limit that allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
