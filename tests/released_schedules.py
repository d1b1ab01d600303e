"""Released versions of the contract `Schedules`, as they are deployed on many chains."""

from pathlib import Path

import pytest

from hourglass.chain.codec import Contract, load_contract, read_contract
from hourglass.testing import deployment
from hourglass.testing.deployment import DeploymentScript
from hourglass.testing.development_chain import DevelopmentChain
from hourglass.workflow.identifiers import Address

FIXTURES = Path(__file__).parents[1] / "contracts" / "test" / "fixtures"
FIRST = FIXTURES / "schedules-first.json"
SECOND = FIXTURES / "schedules-second.json"
"""Has `restart` for failed executions, but no `replace`."""


def released(fixture: Path = FIRST) -> Contract:
    """Its constructor and bytecode alone."""
    return read_contract(fixture.read_text("utf-8"))


async def deployed_beside(chain: DevelopmentChain, state_machine: Address, fixture: Path = FIRST) -> Address:
    """Deploy it for this state machine."""
    script = await DeploymentScript.for_account(chain, chain.accounts[0])
    address = script.create(
        "a released Schedules", released(fixture).encode_creation_code(str(state_machine)), 12_000_000
    )
    await script.run()
    return address


def deploy_released_schedules(monkeypatch: pytest.MonkeyPatch) -> None:
    """Local networks that start from now on have it instead of the present one."""

    def load(name: str) -> Contract:
        return released() if name == "Schedules" else load_contract(name)

    monkeypatch.setattr(deployment, "load_contract", load)
