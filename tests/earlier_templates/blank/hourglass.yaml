# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

workflows: [workflow.py]

# Consumers accept only the versions that their policy admits: those that meet these rules, after a delay in which the AVS's guardian can
# veto. On a real network, set `required_stake` on every phase and add a `min_stake` to match. Local networks skip the delay.
policies:
  Policy: {workflow: service-name, operator_sets: [1], threshold: 66.67%, delay: 2d}

# On a real network, name a multisig for each chain ID, as in {1: "0x…"}. It becomes $owner. Locally, $owner is the creator.
owners: {}

# Each entry is `name: [Solidity contract, constructor arguments...]`. Look up an address with `contract_address("Till")`.
contracts: {}
  # A consumer's first argument pins what it accepts: deliveries, creator, workflow, policy, the phase's index from 0, the payload,
  # and the seconds from the phase's start in which its result must arrive.
  # Till: [Till, [$deliveries, $creator, service-name, $Policy, 0, $no_payload, 3600]]

# On a real network, uncomment `funding`. `hourglass release publish` pays the deposit once, and `hourglass fees deposit` tops it up.
# Gas is charged at cost, and the rest stays yours. `hourglass workflow validate` says how long the deposit lasts.
# funding:
#   deposit: 1 ether
#   per_day: 0.5 ether # a limit that allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
