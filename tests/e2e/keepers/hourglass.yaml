workflows: [keeper.py, orders.py]
policies:
  Policy: {workflow: keeper}
  OrderPolicy: {workflow: orders}
contracts:
  WalletForwarder:
    calls:
      - $Wallets.performUpkeep(bytes)
  CounterForwarder:
    calls:
      - $Counter.increase(uint256 seen, uint256 release)
  Liquidator:
    calls:
      - $Lending.liquidate((address,address,address,address,uint256),address,uint256,uint256,bytes):
          - [$Wallets, $Counter, $Orders, $Lending, 0.86 ether]
  OrderForwarder:
    calls:
      - $Orders.performUpkeep(bytes)
destination_contracts:
  RemoteCounter: [abi/Counter.json]
  RemoteForwarder:
    calls:
      - $RemoteCounter.increase(uint256,uint256)
stand_ins:
  Wallets: [abi/Wallets.json]
  Counter: [abi/Counter.json]
  Lending: [abi/Lending.json]
  Orders: [abi/Orders.json]
funding:
  deposit: 10 ether
  per_day: 10 ether
  chains:
    31338: {deposit: 1 ether, per_day: 1 ether}
