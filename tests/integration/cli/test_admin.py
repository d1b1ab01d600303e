"""`hourglass admin` and `deploy upgrade`, on a state machine that a real Safe owns through a timelock."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from support.chain import released_machines
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.real_safe import RealSafe
from support.chain.safe_commands import DELAY_S, SafeUser, deploy_timelock, functions
from support.chain.shared_chain import SharedChain, evm

from hourglass.chain.contracts.roles import ROLES
from hourglass.chain.contracts.upgrades import VERSIONS
from hourglass.chain.encoding.codec import load_contract
from hourglass.errors import ConfigError, RevertedError
from hourglass.localnet.deployment import DeploymentScript
from hourglass.testing.chain_under_test import FIRST, SECOND, TWO_PHASES
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.usefixtures("cached_reads")

MACHINE, OLD_VERSION = "WorkflowStateMachine", "0.5.0"
NEWCOMER, OTHER = str(Address(b"\x61" * 20)), str(Address(b"\x62" * 20))


@dataclass
class Owned:
    user: SafeUser
    world: ChainUnderTest
    timelock: Address

    async def holders(self, role: str) -> dict[str, str]:
        rows = await self.user.run_json("admin", "roles")
        return {row["account"]: row["kind"] for row in rows if row["role"] == role}

    async def version(self) -> str:
        chain = evm(self.world)
        return str((await chain.view(chain.machine, chain.state_machine, "version"))[0])


@pytest.fixture
async def owned(shared_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Owned]:
    """An earlier release's state machine. The timelock administers and upgrades it, and the Safe may pause it."""
    async with shared_chain.as_deployed() as (anvil, deployed):
        await released_machines.put_behind_proxy(anvil, deployed, OLD_VERSION)
        safe = await RealSafe.deploy(anvil)
        script = await DeploymentScript.for_account(anvil, deployed.admin)
        timelock = deploy_timelock(script, safe)
        for role, holder in (("pauser", safe.address), ("upgrader", timelock), ("admin", timelock)):
            for function, account in (("grantRole", holder), ("renounceRole", deployed.admin.address)):
                script.call(MACHINE, deployed.state_machine, 200_000, function, ROLES[role], str(account))
        await script.run()
        user = SafeUser(safe, tmp_path, {"chain": deployed.settings(anvil.rpc_url, anvil.chain_id)})
        async with open_anvil_chain(anvil, deployed) as world:
            yield Owned(user, world, timelock)


async def test_timelocked_upgrade_succeeds_while_executions_run(owned: Owned) -> None:
    user, world = owned.user, owned.world
    slow = replace(
        TWO_PHASES, phases=tuple(replace(phase, timeout_s=2 * DELAY_S) for phase in TWO_PHASES.phases)
    )
    early = await world.register_and_execute(slow)

    scheduled = await user.do("deploy", "upgrade")
    assert functions(scheduled["batches"][-1])[-1] == "scheduleBatch"
    assert "upgradeToAndCall" in scheduled["batches"][-1]["calls"][-1]["call"]
    await world.send(await world.build_result_submission(early, FIRST, b"during the delay"))
    late = await world.register_and_execute(slow)
    waiting = await user.propose("deploy", "upgrade")
    assert (waiting["batches"], waiting["expected"]["state"]) == ([], "waiting")
    assert await owned.version() == OLD_VERSION

    await user.safe.chain.increase_time(DELAY_S)
    assert functions((await user.do("deploy", "upgrade"))["batches"][0]) == ["executeBatch"]
    assert await owned.version() == VERSIONS[-1]
    for execution, phase in ((early, SECOND), (late, FIRST), (late, SECOND)):
        await world.send(await world.build_result_submission(execution, phase, b"upgraded"))
    for execution in (early, late):
        view = await world.chain.execution(execution)
        assert view is not None
        assert view.status is ExecutionStatus.COMPLETED
    assert (await user.propose("deploy", "upgrade"))["batches"] == []


async def test_role_changes_wait_in_the_timelock_and_can_be_cancelled_and_repeated(owned: Owned) -> None:
    user, anvil = owned.user, owned.user.safe.chain
    assert await owned.holders("admin") == {str(owned.timelock): f"timelock, {DELAY_S} s"}
    assert await owned.holders("pauser") == {str(user.safe.address): "Safe, 2 of 3"}
    grant = "admin", "grant", "pauser"
    kept, dropped = [(await user.do(*grant, each))["expected"]["operation"] for each in (NEWCOMER, OTHER)]
    listed = await user.run_json("admin", "operations")
    assert [(row["operation"], row["state"]) for row in listed] == [(kept, "waiting"), (dropped, "waiting")]
    assert f"grantRole(role=pauser, account={NEWCOMER})" in listed[0]["calls"]
    with pytest.raises(ConfigError, match="is not ready until"):
        await user.propose("admin", "execute", kept)

    await user.do("admin", "cancel", dropped)
    await anvil.increase_time(DELAY_S)
    with pytest.raises(ConfigError, match="is not open"):
        await user.propose("admin", "execute", dropped)
    await user.do("admin", "execute", kept)
    assert set(await owned.holders("pauser")) == {str(user.safe.address), NEWCOMER}

    await user.do("admin", "revoke", "pauser", NEWCOMER)
    await anvil.increase_time(DELAY_S)
    await user.do("admin", "revoke", "pauser", NEWCOMER)
    assert NEWCOMER not in await owned.holders("pauser")
    again = (await user.propose(*grant, NEWCOMER))["expected"]
    assert again["state"] == "scheduled"
    assert again["operation"] != kept

    with pytest.raises(ConfigError, match="is the only admin"):
        await user.propose("admin", "revoke", "admin", str(owned.timelock))
    with pytest.raises(ConfigError, match="may not propose"):
        await user.run(*grant, OTHER, "--yes", "--key", user.key_file(owned.world.admin))


async def test_an_operation_that_another_tool_scheduled_is_executed(owned: Owned) -> None:
    user, chain = owned.user, evm(owned.world)
    data = chain.machine.encode_call("grantRole", ROLES["pauser"], NEWCOMER)
    arguments = str(chain.state_machine), 0, data, bytes(32), b"\7" * 32, DELAY_S
    root = await chain.storage_root(owned.timelock)
    await user.safe.execute(
        [(owned.timelock, 0, load_contract("TimelockController").encode_call("schedule", *arguments))]
    )
    assert len({None, root, await chain.storage_root(owned.timelock)}) == 3
    assert await chain.storage_root(Address.parse(NEWCOMER)) is None
    await user.safe.chain.increase_time(DELAY_S)
    (row,) = await user.run_json("admin", "operations")
    await user.do("admin", "execute", row["operation"])
    assert NEWCOMER in await owned.holders("pauser")


async def test_an_operation_with_an_endless_delay_does_not_hide_the_others(owned: Owned) -> None:
    user, chain, timelock = owned.user, evm(owned.world), load_contract("TimelockController")
    data = chain.machine.encode_call("grantRole", ROLES["pauser"], NEWCOMER)
    for salt, delay_s in ((b"\1" * 32, 2**200), (b"\2" * 32, DELAY_S)):
        arguments = str(chain.state_machine), 0, data, bytes(32), salt, delay_s
        await user.safe.execute([(owned.timelock, 0, timelock.encode_call("schedule", *arguments))])
    decoy, real = await user.run_json("admin", "operations")
    assert (decoy["state"], decoy["ready at"]) == ("waiting", "9999-12-31T23:59:59Z")
    assert f"grantRole(role=pauser, account={NEWCOMER})" in real["calls"]


async def test_the_safe_pauses_at_once_and_each_creator_has_its_own_starters(owned: Owned) -> None:
    user = owned.user
    await user.do("admin", "pause")
    with pytest.raises(RevertedError, match="EnforcedPause"):
        await owned.world.register_and_execute(TWO_PHASES)
    await user.do("admin", "unpause")
    await owned.world.register_and_execute(TWO_PHASES)

    await user.run_json("admin", "add-starter", OTHER, "--key", user.key_file(owned.world.admin))
    for words in (("add-starter", NEWCOMER), ("add-starter", OTHER), ("remove-starter", OTHER)):
        await user.do("admin", *words)
    for creator, starter in ((user.safe.address, NEWCOMER), (owned.world.admin.address, OTHER)):
        assert await user.run_json("admin", "starters", "--creator", str(creator)) == [
            {"starter": starter, "kind": "key"}
        ]
