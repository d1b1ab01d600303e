policies:
  Policy: {workflow: service-name, delay: 2d} # `delay` is the time in which the guardian can veto a new version

# Name each contract's constructor arguments. Look up its address with `contract_address("Till")`.
# contracts:
#   Till:
#     contract: Till
#     subscription: {max_result_age: 1h}

# On a real network, uncomment `funding`. `hourglass release publish` pays the deposit once.
# funding:
#   deposit: 1 ether
#   per_day: 0.5 ether # allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true
