rules: 2
workflows: [opener.py, keeper.py, ticker.py]
policies:
  OpenerPolicy: {workflow: opener, delay: 2d}
  KeeperPolicy: {workflow: keeper, delay: 2d}
  TickerPolicy: {workflow: ticker, delay: 2d}
feeds:
  Closed: {policy: TickerPolicy, max_change: 50%/1m, stale_after: 70m, chains: [31338]}
destination_contracts:
  Auctions: [Auctions.json] # the test copies the bundled artifact
  OpenForwarder:
    calls:
      - $Auctions.open(uint256)
  CloseForwarder:
    calls:
      - $Auctions.performUpkeep(bytes)
funding:
  deposit: 10 ether
  per_day: 10 ether
  chains:
    31338: {deposit: 5 ether, per_day: 5 ether}
  gas: {interval_s: 1}
