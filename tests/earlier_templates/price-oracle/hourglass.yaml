# Project settings. `hourglass dev` deploys the project to a local network, and `hourglass deploy contracts` to a real one.

workflows: [workflow.py]

# Consumers accept only the versions that their policy admits: those that meet these rules, after a delay in which the AVS's guardian can
# veto. On a real network, set `required_stake` on every phase and add a `min_stake` to match. Local networks skip the delay.
policies:
  Policy: {workflow: service-name, operator_sets: [1], threshold: 66.67%, delay: 2d}
  # Remove this policy, MarketFeed and Market if you do not use markets.py.
  MarketPolicy: {workflow: service-name-markets, operator_sets: [1], threshold: 66.67%, delay: 2d}

# On a real network, name a multisig for each chain ID, as in {1: "0x…"}. It becomes $owner. Locally, $owner is the creator.
owners: {}

contracts:
  Feed:
    - GuardedStreamFeed
    # The stream: chain, state machine, creator, workflow, phase index, payload and operator set. Then its verifier, true if the
    # set uses ECDSA, the threshold in basis points, and the seconds for which a replaced operator table stays valid.
    - [$source_chain_id, $state_machine, $creator, keccak(service-name), 0, $no_payload, [$avs, 1], $verifier, false, 6667, 1123200]
    # The operator table's least stake, and its greatest age in seconds. With 13 days here and above, the AVS's own limit decides.
    - [$Policy.min_stake, 1123200]
    - $Policy
    # Bounds: a value is at most 60 s old, reads revert after 4,200 s, and the price may drift by 1,000 basis points per 300 s.
    # A larger move halts the feed. Reads then revert, which also blocks liquidations: for up to 40 minutes after a fall by half.
    # A wider bound recovers sooner, but lets a false price move further. Keep the 4,200 s just above `or_older_than`.
    # The last entry would allow zero and negative prices.
    - [60, 4200, 1000, 300, false]
    - decimals(workflow.py:price)
    - keccak(ETH/USD) # the price ID, for readers that use Pyth's interface
    - ETH / USD

  # To trade on another chain, move these two entries to `destination_contracts`.
  MarketFeed:
    - KeyedFeed
    # The arguments are those of Feed, up to the decimals.
    - [$source_chain_id, $state_machine, $creator, keccak(service-name-markets), 0, $no_payload, [$avs, 1], $verifier, false, 6667, 1123200]
    - [$MarketPolicy.min_stake, 1123200]
    - $MarketPolicy
    - [60, 3600, 1000, 300, false]
    - decimals(markets.py:prices)
    - 1 # the stream's interval in seconds
  Market: [PaperMarket, $MarketFeed, 30] # a trade's price is at most 30 s old

release:
  exclude: [web] # operators do not need the page

# On a real network, uncomment `funding`. `hourglass release publish` pays the deposit once, and `hourglass fees deposit` tops it up.
# Gas is charged at cost, and the rest stays yours. `hourglass workflow validate` says how long the deposit lasts.
# funding:
#   deposit: 5 ether # three quarters pay for Feed's updates, and half of those are kept for crashes
#   per_day: 2 ether # a limit that allows for a busy day, or for gas at 100 gwei
#   gas: {interval_s: 12} # the least time between Feed's paid updates

dev:
  sandbox: true # confine handlers on the local network, as operators confine a release
