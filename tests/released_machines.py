"""State machines of earlier releases, as they are deployed on many chains."""

import json
from pathlib import Path

from hourglass.chain.codec import load_contract
from hourglass.testing.deployment import SETUP_GAS, Deployment, DeploymentScript
from hourglass.testing.development_chain import DevelopmentChain
from hourglass.workflow.abi import encode
from hourglass.workflow.identifiers import Address

FIXTURES = Path(__file__).parents[1] / "contracts" / "test" / "fixtures"
VERSIONS = ("0.3.0", "0.4.0", "0.5.0")
GAS = 12_000_000


async def put_behind_proxy(chain: DevelopmentChain, deployed: Deployment, version: str) -> Address:
    """Give a state machine that has no executions yet the first implementation of this version; its address."""
    code = json.loads((FIXTURES / f"release-{version}.json").read_text("utf-8"))
    script = await DeploymentScript.for_account(chain, deployed.admin)

    def create(name: str, arguments: bytes = b"") -> Address:
        return script.create(name, bytes.fromhex(code[name][2:]) + arguments, GAS)

    parts = str(create("WorkflowRegistry")), str(create("TriggerConditions"))
    made = create("WorkflowStateMachine", encode(("address", "address"), parts))
    machine = "WorkflowStateMachine", deployed.state_machine
    script.call(*machine, SETUP_GAS, "upgradeToAndCall", str(made), b"")
    await script.run()
    return made


async def deploy_released(chain: DevelopmentChain, name: str, *arguments: object) -> Address:
    """Deploy a contract as it was released beside state machine 0.5.0. Its constructor is still the same."""
    current = load_contract(name)
    code = bytes.fromhex(json.loads((FIXTURES / "release-0.5.0.json").read_text("utf-8"))[name][2:])
    script = await DeploymentScript.for_account(chain, chain.accounts[0])
    address = script.create(
        name, code + current.encode_creation_code(*arguments).removeprefix(current.bytecode), GAS
    )
    await script.run()
    return address
