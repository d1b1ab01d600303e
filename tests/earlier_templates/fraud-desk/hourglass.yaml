# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

# Consumers accept only the versions that their policy admits: those that meet these rules, after a delay in which the AVS's guardian can
# veto. On a real network, set `required_stake` on every phase and add a `min_stake` to match. Local networks skip the delay.
policies:
  # The payload is an event, so the policy lists the schedules whose executions count.
  Policy: {workflow: service-name, operator_sets: [1], threshold: 66.67%, delay: 2d, list_starters: true}

# On a real network, name a multisig for each chain ID, as in {1: "0x…"}. It becomes $owner. Locally, $owner is the creator.
owners: {}

contracts:
  # A consumer's first argument pins what it accepts: deliveries, creator, workflow, policy, the phase's index from 0, the payload,
  # and the seconds from the phase's start in which its result must arrive.
  # Freezes at most ten token accounts per day. The token must authorize it. Its owner, here $owner, can unfreeze accounts.
  Freezer: [GuardedFreezer, [$deliveries, $creator, service-name, $Policy, 1, $any_payload, 3600], $Token, $owner, 10]

stand_ins:
  # A mock of your token for local networks. For a real network, add the token's address to addresses.json.
  Token: [Coin, $creator]

# On a real network, uncomment `funding`. `hourglass release publish` pays the deposit once, and `hourglass fees deposit` tops it up.
# Gas is charged at cost, and the rest stays yours. `hourglass workflow validate` says how long the deposit lasts.
# funding:
#   deposit: 1.5 ether
#   per_day: 1.5 ether # a limit that allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
