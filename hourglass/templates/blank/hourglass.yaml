rules: 2
policies:
  Policy: {workflow: service-name, delay: 2d} # `delay` is the time in which the guardian can veto a new version

# A forwarder makes the calls that phases return, and no others. List the real Pool in addresses.json.
# contracts:
#   Forwarder:
#     calls:
#       - $Pool.pause()

# On a real network, uncomment `funding`. `hourglass release publish` pays the deposit once.
# funding:
#   deposit: 1 ether
#   per_day: 0.4 ether # allows for a busy day, or for gas at 100 gwei

dev:
  sandbox: true
