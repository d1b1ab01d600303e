"""State machines of earlier releases, as they are deployed on many chains."""

from hourglass.chain.contracts.builds import builds_of
from hourglass.chain.encoding.codec import Contract
from hourglass.localnet.deployment import SETUP_GAS, Deployment, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.identifiers import Address

RELEASES = {
    "0.3.0": "570094b",
    "0.4.0": "babd88a9",
    "0.5.0": "f1ac5e8d",
    "0.6.0": "dbc3f360",
    "0.9.0": "e86bcb3c",
}
"""The release of each `version()` of the state machine, oldest first."""
VERSIONS = tuple(RELEASES)
GAS = 12_000_000


def released_with(version: str, name: str) -> Contract:
    """Return a contract as it was released with this version of the state machine."""
    releases = [RELEASES[earlier] for earlier in VERSIONS[: VERSIONS.index(version) + 1]]
    return [build for build in builds_of(name) if build.release in releases][-1].contract


async def put_behind_proxy(chain: DevelopmentChain, deployed: Deployment, version: str) -> Address:
    """Upgrade a state machine without executions to this version, and return the implementation's address."""
    script = await DeploymentScript.for_account(chain, deployed.admin)

    def create(name: str, *arguments: str) -> Address:
        return script.create(name, released_with(version, name).encode_creation_code(*arguments), GAS)

    parts = str(create("WorkflowRegistry")), str(create("TriggerConditions"))
    made = create("WorkflowStateMachine", *parts)
    machine = "WorkflowStateMachine", deployed.state_machine
    script.call(*machine, SETUP_GAS, "upgradeToAndCall", str(made), b"")
    await script.run()
    return made


async def deploy_released(chain: DevelopmentChain, name: str, *arguments: object) -> Address:
    """Deploy a contract as it was released beside state machine 0.5.0."""
    script = await DeploymentScript.for_account(chain, chain.accounts[0])
    address = script.create(name, released_with("0.5.0", name).encode_creation_code(*arguments), GAS)
    await script.run()
    return address
