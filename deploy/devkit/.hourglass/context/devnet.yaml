# Hourglass settings that extend the DevKit context of the same name. `hourglass devkit` rejects unknown settings.

# Operator sets that DevKit creates. A workflow's phases name the executors' set by its number.
operatorSets:
  - id: 0
    curve_type: BN254
    strategies: ["0x8b29d91e67b013e855EaFe0ad704aC4Ab086a574"] # stETH
  - id: 1
    curve_type: BN254
    strategies: ["0x8b29d91e67b013e855EaFe0ad704aC4Ab086a574"]

# Aggregators propose and submit results. The state machine allowlists these accounts but does not trust them, and they
# need no stake. An aggregator cannot also be an executor: DevKit's context has the same key for both of an operator's
# sets, and EigenLayer accepts a key only once.
aggregator:
  operatorSetId: 0
  operators:
    - address: "0x14dC79964da2C08b23698B3D3cc7Ca32193d9955"
      socket: "aggregator:9000"

# Executors are the operators that run the phases. `weight` applies only with `verifier: local`. Otherwise EigenLayer's
# tables hold the real stake, which DevKit's context assigns to the first two executors.
executor:
  operatorSetId: 1
  operators:
    - address: "0x90F79bf6EB2c4f870365E785982E1f101E93b906"
      weight: 100
    - address: "0x15d34AAf54267DB7D7c367839AAf71A00a2C6A65"
      weight: 100
    - address: "0x9965507D1a55bcC2695C58ba16FB37d819B0A4dc"
      weight: 100

# Configuration of TaskMailbox tasks. An AVS that is already configured in the TaskMailbox keeps its configuration.
mailbox:
  taskSla: 120
  thresholdBps: 6667

workflow:
  # `eigenlayer`: verify certificates with the verifiers in DevKit's context. The devnet must be a fork that has them.
  # `local`: verify against a standalone operator table of the executors above, for a devnet that is not a fork.
  verifier: eigenlayer
  modules: ["workflow.py:oracle"]
  # Further sets from `operatorSets` that phases use. An executor joins those for which the context lists its keystores.
  operator_sets: []
  # Deployment runs contracts/script/DeployMyL1Contracts.s.sol and DeployMyL2Contracts.s.sol, if they exist, in this folder.
  foundry_root: contracts
  # The NATS URL. If omitted, `run` starts a local server.
  # bus_url: nats://127.0.0.1:4222
  api_port: 9000
  # Environment variables for the handlers.
  environment: {}
  # An existing performer, given as a gRPC address or a container (see docs/operators/run-an-agent.md). To let the
  # performer run TaskMailbox tasks, remove the `answer` handler from workflow.py. Requires
  # hourglass-workflow[local,grpc] in requirements.txt.
  # performer:
  #   address: 127.0.0.1:8080
