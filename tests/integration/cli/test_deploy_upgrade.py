"""`hourglass deploy upgrade`, on state machines that earlier releases have deployed."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain import released_machines
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.shared_chain import SharedChain, evm
from support.chain.transactions import transact
from typer.testing import CliRunner

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.upgrades import VERSIONS
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import Account
from hourglass.cli.app import app
from hourglass.cli.common.exit_codes import Exit
from hourglass.errors import ConfigError
from hourglass.localnet.deployment import DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.operations.review.timing_checks import check_skips
from hourglass.testing.chain_under_test import FIRST, SECOND, THIRD_PARTY, TWO_PHASES, build_phase_definition
from hourglass.workflow.conditions.trigger_conditions import HasResult
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.phases import PhaseType

pytestmark = pytest.mark.usefixtures("cached_reads")

MACHINE = load_contract("WorkflowStateMachine")
GATED = {"kind": PhaseType.CONDITIONAL, "condition": encode(HasResult(FIRST))}
AFTER_GATE = [build_phase_definition(f"pay{n}", 0, max_attempts=n, **GATED) for n in (0, 3)]
FOLLOWER = WorkflowDefinition("follower", (build_phase_definition("gate"), *AFTER_GATE))


@dataclass(frozen=True)
class Released:
    """A state machine with an earlier release's code, and the command for it."""

    anvil: DevelopmentChain
    world: ChainUnderTest
    folder: Path
    code: Address

    async def run(self, *arguments: str, account: Account | None = None) -> Any:
        """What the command answers; its exit code if that is not 0."""
        chain = {
            "rpc_url": self.anvil.rpc_url,
            "chain_id": self.anvil.chain_id,
            "state_machine": str(evm(self.world).state_machine),
        }
        (self.folder / "key").write_text((account or self.world.admin).secret.hex())
        (self.folder / "key").chmod(0o600)
        settings = {"chain": chain, "key": {"file": str(self.folder / "key")}}
        (self.folder / "network.yaml").write_text(yaml.safe_dump(settings))
        words = "deploy", "upgrade", "--network", str(self.folder / "network.yaml"), *arguments, "-o", "json"
        ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
        return json.loads(ran.stdout) if ran.exit_code == 0 else ran.exit_code

    async def version(self) -> str:
        chain = evm(self.world)
        (version,) = await chain.view(MACHINE, chain.state_machine, "version")
        return str(version)


@asynccontextmanager
async def released(shared: SharedChain, folder: Path, version: str) -> AsyncIterator[Released]:
    async with shared.as_deployed() as (anvil, deployed):
        code = await released_machines.put_behind_proxy(anvil, deployed, version)
        async with open_anvil_chain(anvil, deployed) as world:
            yield Released(anvil, world, folder, code)


@pytest.mark.parametrize("version", released_machines.VERSIONS)
async def test_running_execution_continues_after_an_upgrade_and_rollback_steps_are_shown(
    version: str, shared_chain: SharedChain, tmp_path: Path
) -> None:
    async with released(shared_chain, tmp_path, version) as it:
        running = await it.world.register_and_execute(TWO_PHASES)
        await it.world.send(await it.world.build_result_submission(running, FIRST, b"agreed"))

        assert await it.run() == Exit.USAGE
        assert await it.version() == version
        late = await check_skips(evm(it.world), FOLLOWER)
        findings = [(finding.phase, finding.severity.value) for finding in late]
        assert findings == ([] if version == "0.9.0" else [(1, "warning"), (2, "error")])

        told = await it.run("--yes")
        assert await check_skips(evm(it.world), FOLLOWER) == []
        assert str(it.code) in told["implementation now"]
        assert told["may upgrade"] == str(it.world.admin.address)
        assert told["way back"].endswith(f"/network.yaml --to {it.code}")
        assert await it.version() == VERSIONS[-1]
        await it.world.send(await it.world.build_result_submission(running, SECOND, b"updated"))
        execution = await it.world.chain.execution(running)
        assert execution is not None
        assert execution.status is ExecutionStatus.COMPLETED

        again = await it.run("--yes")
        assert again["way back"] == told["way back"]
        assert "transaction" not in again
        with pytest.raises(ConfigError, match="would misread"):
            await it.run("--to", str(it.code), "--yes")


async def test_a_rollback_between_versions_with_the_same_storage_layout_stays_open(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    async with shared_chain.as_deployed() as (anvil, deployed):
        earlier = await released_machines.put_behind_proxy(anvil, deployed, "0.6.0")
        later = await released_machines.put_behind_proxy(anvil, deployed, "0.9.0")
        async with open_anvil_chain(anvil, deployed) as world:
            machine = Released(anvil, world, tmp_path, later)
            await world.register_and_execute(TWO_PHASES)
            await machine.run("--to", str(earlier), "--yes")
            assert await machine.version() == "0.6.0"


@pytest.mark.parametrize("version", ["0.3.0", "0.9.0"])
async def test_the_way_back_to_an_older_version_is_open_until_something_is_stored(
    version: str, shared_chain: SharedChain, tmp_path: Path
) -> None:
    async with released(shared_chain, tmp_path, version) as it:
        running = await it.world.register_and_execute(TWO_PHASES)
        await it.run("--yes")
        await it.run("--to", str(it.code), "--yes")
        assert await it.version() == version
        await it.world.send(await it.world.build_result_submission(running, FIRST, b"agreed"))


async def test_for_a_multi_signature_account_the_call_is_printed(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    async with released(shared_chain, tmp_path, "0.3.0") as it:
        admin, owner = it.world.admin, Address(b"\x5a" * 20)
        machine = evm(it.world).state_machine
        (role,) = await evm(it.world).view(MACHINE, machine, "UPGRADER_ROLE")
        script = await DeploymentScript.for_account(it.anvil, admin)
        vault = script.deploy("FeeVault", str(machine), str(it.code))
        await script.run()
        for function, *arguments in (
            ("setFeeVault", str(vault)),
            ("grantRole", bytes(32), str(owner)),
            ("grantRole", role, str(owner)),
            ("revokeRole", role, str(admin.address)),
        ):
            await it.world.send(CallContract(machine, MACHINE.encode_call(function, *arguments)))

        told = await it.run("--yes", account=THIRD_PARTY)
        assert told["may upgrade"] == str(owner)
        assert await it.version() == "0.3.0"
        assert str(owner) in told["to do"]
        assert MACHINE.encode_call("setFeeVault", str(vault)).hex() in told["data"], "it gets its number"

        await it.anvil.fund(owner, 10**18)
        await it.anvil.request("anvil_impersonateAccount", str(owner))
        sent = {"from": str(owner), "to": told["to"], "data": told["data"]}
        await transact(it.anvil.rpc, sent)
        assert await it.version() == VERSIONS[-1]
        assert (await it.run("--yes", account=THIRD_PARTY))["way back"].endswith(str(it.code))
