"""Released versions of the contract `Schedules`, as they are deployed on many chains."""

import pytest

from hourglass.avs import deployment
from hourglass.chain.contracts.builds import Build
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.localnet.deployment import DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.identifiers import Address

FIRST = Build("Schedules", "babd88a9")
SECOND = Build("Schedules", "f1ac5e8d")
"""Has `restart` for failed executions, but no `replace`."""


async def deploy_schedules_build(
    chain: DevelopmentChain, state_machine: Address, build: Build = FIRST
) -> Address:
    """Deploy a released `Schedules` for this state machine."""
    script = await DeploymentScript.for_account(chain, chain.accounts[0])
    address = script.create(
        "a released Schedules", build.contract.encode_creation_code(str(state_machine)), 12_000_000
    )
    await script.run()
    return address


def deploy_released_schedules(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make new local networks deploy the first released `Schedules` instead of the current one."""

    def load(name: str) -> Contract:
        return FIRST.contract if name == "Schedules" else load_contract(name)

    monkeypatch.setattr(deployment, "load_contract", load)
