rules: 2
policies:
  Policy: {workflow: service-name, delay: 2d}
  MarketPolicy: {workflow: markets.py, delay: 2d}
feeds:
  Feed:
    policy: Policy
    description: ETH / USD
    price_id: keccak(ETH/USD)
    max_change: 10%/5m # a larger move halts the feed, which also blocks liquidations
    stale_after: 70m # keep this just above `or_older_than`
contracts:
  MarketFeed:
    contract: KeyedFeed
    policy: $MarketPolicy
    bounds: {max_change: 10%, change_period: 5m, stale_after: 1h}
  Market: {contract: PaperMarket, feed: $MarketFeed, max_age: 30s}
funding:
  deposit: 5 ether
  per_day: 2 ether
  gas: {interval_s: 12s} # the least time between Feed's paid updates
release:
  exclude: [web]
dev:
  sandbox: true
