"""`hourglass avs leave` on the stand-ins for EigenLayer."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from support.chain.real_safe import RealSafe
from support.guides.avs_launch import EARLIER_FEES, Launch
from support.guides.avs_launch import join as join_with_own_tools
from support.guides.avs_operators import allocation, first_run, is_member, join, make_keystores_cheap, waits
from support.guides.saved_launches import SavedLaunches
from typer.testing import CliRunner

from agent.config import AgentConfig
from agent.signer.keys import open_keys
from hourglass import Context, Workflow
from hourglass.avs.config import DEFAULT_FEES
from hourglass.avs.deployment import MANAGER, TABLE_REGISTRY
from hourglass.bls.signatures import default_backend
from hourglass.certificate import digests
from hourglass.certificate.certificates import certify
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import CallContract, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.create2 import deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.cli.common.network import load_network
from hourglass.errors import ConfigError
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.settings.loading import load_settings
from hourglass.workflow.identifiers import Address, OperatorSetId

pytestmark = pytest.mark.processes


DELAY_BLOCKS, FEE_WEI = 50, 5 * 10**16
ALWAYS_REVERTS = "0x5f5ffd"
echo = Workflow("echo")


@echo.immediate(operator_set=1, threshold="66.67%", timeout="1h")
async def reply(ctx: Context) -> int:
    return 1


async def launch_two_sets(launch: Launch, fees: dict[str, Any]) -> None:
    (first,) = launch.settings()["operator_sets"]
    launch.edit(bus=None, chains=[], operator_sets=[first, first | {"id": 2, "curve": "ecdsa"}], fees=fees)
    await launch.apply("owner")


@pytest.fixture
async def launch(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> AsyncIterator[Launch]:
    """By default, the AVS has the earlier vault, in which an operator that leaves has pay to claim."""
    make_keystores_cheap(monkeypatch)
    async with launches.restore(
        tmp_path, launch_two_sets, fees=getattr(request, "param", EARLIER_FEES)
    ) as restored:
        yield restored


@pytest.fixture
async def chain(launch: Launch) -> AsyncIterator[EvmChain]:
    async with EvmChain.connect(load_network(launch.file.with_name("network.yaml")).chain) as connected:
        yield connected


async def leave(launch: Launch, joined: Any, *more: str) -> Any:
    return await launch.command("avs", "leave", joined["settings"], "-y", *more)


async def execute(launch: Launch, chain: EvmChain) -> Any:
    owner = TransactionSender(chain, launch.account("owner"))
    if await chain.latest_workflow(owner.account.address, "echo") is None:
        await owner.send(RegisterWorkflow(echo.compile()))
    workflow: Any = await chain.latest_workflow(owner.account.address, "echo")
    receipt: Any = await owner.send(ExecuteWorkflow(workflow.workflow_id, b"", FEE_WEI))
    return receipt.events[0].event.execution_id


async def deploy_fee_claims(launch: Launch, chain: EvmChain) -> None:
    sender = TransactionSender(chain, launch.account("operator-2"))
    await deploy_if_missing(chain, sender, load_contract("FeeClaims").bytecode)


async def complete(launch: Launch, chain: EvmChain, joined: Any, execution: Any) -> None:
    """Certify the phase with the operator's signature alone."""
    view: Any = await chain.phase(execution, 0)
    table: Any = await chain.operator_table(view.operator_set, view.reference_timestamp)
    slot, result = Slot(chain.chain_id, chain.state_machine, execution, 0, 1, 0, 0), bytes(32)
    message = digests.message_hash(slot, view.operator_set, view.inputs_hash, result)
    async with open_keys(load_settings(Path(joined["settings"]), AgentConfig), default_backend()) as keys:
        signatures = {keys.operator: keys.bls[view.operator_set].sign(table.digest(message))}
    certificate = certify(table, message, signatures, default_backend()).encode()
    data = chain.machine.encode_call("submitPhaseResult", execution, 0, 0, result, certificate)
    await TransactionSender(chain, launch.account("aggregator")).send(CallContract(chain.state_machine, data))


async def test_leaving_deallocates_stake_claims_pay_and_lists_running_executions(
    launch: Launch, chain: EvmChain
) -> None:
    joined = await join(launch, *first_run(launch), "--operator-set", "2", "--allocate", "50%")
    await launch.rehearsal.transport_tables()
    await complete(launch, chain, joined, await execute(launch, chain))
    running = await execute(launch, chain)
    nonces = await launch.nonces("operator-1")
    unconfirmed = await asyncio.to_thread(CliRunner().invoke, app, ["avs", "leave", joined["settings"]])
    assert (unconfirmed.exit_code, await launch.nonces("operator-1")) == (2, nonces)

    before = int(await launch.source.request("eth_blockNumber"), 16)
    left = await leave(launch, joined)
    for number in (1, 2):
        assert (await is_member(launch, joined, number), await allocation(launch, joined, number)) == (
            False,
            0,
        )
    assert left["slashable until block"] == before + 2 + DELAY_BLOCKS
    assert len(left["claimed"]) == 1
    assert left["withdrawn"] == left["claimed"]
    assert [(row["execution"], row["quorum without you"]) for row in left["executions"]] == [
        (f"0x{running.hex()}", False)
    ]
    assert (waits(left), left["agent needed"]) == ({"deallocation delay", "table", "executions"}, True)

    await join_with_own_tools(launch, "operator-2", Address.parse(joined["avs"]))
    await join_with_own_tools(launch, "operator-3", Address.parse(joined["avs"]), 2, is_ecdsa=True)
    await launch.rehearsal.transport_tables()
    await complete(launch, chain, joined, running)
    await execute(launch, chain)
    later = await leave(launch, joined)
    assert (later["sent"], len(later["withdrawn"]), later["executions"]) == ([], 1, [])
    assert (waits(later), later["agent needed"]) == ({"deallocation delay"}, False)

    await launch.source.request("anvil_mine", DELAY_BLOCKS)
    done = await leave(launch, joined)
    assert (done["complete"], done["slashable until"], done["withdrawn"]) == (True, None, [])


async def test_mocks_deallocate_stake_and_transport_tables_when_eigenlayer_does(
    launch: Launch, chain: EvmChain
) -> None:
    joined = await join(launch, *first_run(launch), "--allocate", "50%")
    key, operator = OperatorSetId(Address.parse(joined["avs"]), 1), launch.account("operator-1")
    addresses, transport = (
        launch.rehearsal.addresses,
        partial(launch.rehearsal.transport_tables, only_due=True),
    )
    manager = Address.parse(str(addresses.allocation_manager))

    async def send(*call: Any) -> None:
        await TransactionSender(chain, operator).send(
            CallContract(manager, load_contract(MANAGER).encode_call(*call))
        )

    async def allocate(number: int, percent: int) -> None:
        await send(
            "modifyAllocations", operator.address, [((key.avs, number), [STRATEGY], [percent * 10**16])]
        )

    async def free_and_counted(blocks: int = 0) -> tuple[int, int]:
        await launch.source.request("anvil_mine", blocks)
        free = await launch.view(MANAGER, manager, "getAllocatableMagnitude", operator.address, STRATEGY)
        table = await launch.view(
            TABLE_REGISTRY, addresses.cross_chain_registry, "calculateOperatorTable", key
        )
        return free // 10**16, table[-1][0] // 10**18

    assert await transport() == [key]
    await allocate(2, 30)
    await allocate(2, 0)
    assert await free_and_counted() == (50, 50), "stake that was not slashable is free at once"
    await allocate(1, 20)
    assert [await free_and_counted(blocks) for blocks in (0, DELAY_BLOCKS, 1)] == [
        (50, 50),
        (50, 20),
        (80, 20),
    ]
    for days, expected in ((6, []), (1, [key])):
        await launch.pass_time(days * 86_400 + 60)
        await launch.source.mine()
        assert await transport() == expected
    await send("deregisterFromOperatorSets", (operator.address, key.avs, [1]))
    assert await transport() == [key]


@pytest.mark.parametrize("launch", [DEFAULT_FEES], indirect=True)
async def test_an_operator_that_has_left_is_still_paid_by_the_at_cost_vault(
    launch: Launch, chain: EvmChain
) -> None:
    joined = await join(launch, *first_run(launch), "--allocate", "50%")
    await launch.rehearsal.transport_tables()
    execution = await execute(launch, chain)
    await complete(launch, chain, joined, execution)
    assert "0.000015 ETH more" in await launch.text("avs", "leave", joined["settings"], "-y")

    await launch.pass_time(36 * 86_400)
    await launch.source.mine()
    operator = launch.account("operator-1").address
    before = await chain.balance(operator)
    stranger = "--network", joined["settings"], "--key", str(launch.file.with_name("operator-2.key"))
    await launch.command("fees", "claim", f"0x{execution.hex()}", *stranger)
    assert await chain.balance(operator) - before == 15 * 10**12


async def test_one_set_is_left_and_a_pending_allocation_is_removed_by_a_later_run(launch: Launch) -> None:
    options = *first_run(launch), "--operator-set", "2", "--allocation-delay", "10"
    joined = await join(launch, *options, "--allocate", "10%")
    with pytest.raises(ConfigError, match="has only the operator sets 1, 2"):
        await leave(launch, joined, "--operator-set", "3")
    left = await leave(launch, joined, "--operator-set", "2")
    assert (left["sent"], waits(left)) == ([], {"allocation delay"})
    await launch.source.request("anvil_mine", 10)
    await leave(launch, joined, "--operator-set", "2")
    assert [await allocation(launch, joined, number) for number in (1, 2)] == [10**17, 0]


async def test_an_admin_safe_leaves_in_one_batch_and_the_operator_withdraws(
    launch: Launch, chain: EvmChain, tmp_path: Path
) -> None:
    safe = await RealSafe.deploy(launch.source)
    as_safe = "--safe", str(safe.address), "--safe-dir", str(tmp_path / "batches")
    joined = await join(launch, *first_run(launch), "--allocate", "50%", "--admin", str(safe.address))
    await safe.execute_file((await join(launch, *as_safe, "--allocate", "50%"))["batches"][0]["file"])
    await launch.rehearsal.transport_tables()
    await complete(launch, chain, joined, await execute(launch, chain))
    with pytest.raises(ConfigError, match=f"may not act .* for {safe.address}"):
        await leave(launch, joined)

    written = await leave(launch, joined, *as_safe)
    assert "pay" in waits(written["expected"])
    assert await is_member(launch, joined)
    (batch,) = written["batches"]
    await deploy_fee_claims(launch, chain)  # by a stranger, while the owners sign
    await safe.execute_file(batch["file"])
    assert (await is_member(launch, joined), await allocation(launch, joined)) == (False, 0)
    written = await leave(launch, joined, *as_safe)
    await safe.execute_file(written["batches"][0]["file"])
    assert (await leave(launch, joined))["withdrawn"] == written["expected"]["claimed"] != []


async def test_a_strangers_claim_does_not_revert_a_safes_departure(
    launch: Launch, chain: EvmChain, tmp_path: Path
) -> None:
    safe = await RealSafe.deploy(launch.source)
    as_safe = "--safe", str(safe.address), "--safe-dir", str(tmp_path / "batches")
    joined = await join(launch, *first_run(launch), "--allocate", "50%", "--admin", str(safe.address))
    await safe.execute_file((await join(launch, *as_safe, "--allocate", "50%"))["batches"][0]["file"])
    await launch.rehearsal.transport_tables()
    await complete(launch, chain, joined, await execute(launch, chain))
    await deploy_fee_claims(launch, chain)
    written = await leave(launch, joined, *as_safe)
    assert written["expected"]["claimed"] == written["expected"]["withdrawn"] == []
    (batch,) = written["batches"]

    stranger = "--network", joined["settings"], "--key", str(tmp_path / "operator-2.key")
    (row,) = await launch.command("fees", "claim", *stranger)
    assert row["claimed"]
    await safe.execute_file(batch["file"])
    assert (await is_member(launch, joined), await allocation(launch, joined)) == (False, 0)


async def test_the_stake_is_freed_although_the_registrar_rejects_the_deregistration(launch: Launch) -> None:
    joined = await join(launch, *first_run(launch), "--allocate", "50%")
    manager = launch.rehearsal.addresses.allocation_manager
    registrar = await launch.view(MANAGER, manager, "getAVSRegistrar", joined["avs"])
    await launch.source.request("anvil_setCode", str(registrar), ALWAYS_REVERTS)

    left = await leave(launch, joined)
    deallocated_in = int(await launch.source.request("eth_blockNumber"), 16)
    assert (await is_member(launch, joined), await allocation(launch, joined)) == (True, 0)
    assert "deregistration" in waits(left)
    await launch.source.request("anvil_mine", 10)
    assert (await leave(launch, joined))["slashable until block"] == deallocated_in + DELAY_BLOCKS
    await launch.source.request("anvil_mine", DELAY_BLOCKS)
    later = await leave(launch, joined)
    assert (later["slashable until"], waits(later)) == (None, {"deregistration"})


@pytest.mark.parametrize("number", [1, 2], ids=["bn254", "ecdsa"])
async def test_a_compromised_signing_key_is_retired_and_replaced(
    launch: Launch, chain: EvmChain, tmp_path: Path, number: int
) -> None:
    """Follows the drill in docs/operators/leave-an-avs.md."""
    options = *first_run(launch)[:-1], str(number), "--allocate", "50%"
    joined = await join(launch, *options)

    async def key_in_table() -> Any:
        await launch.rehearsal.transport_tables()
        state: Any = await operator_set_state(chain, OperatorSetId(Address.parse(joined["avs"]), number))
        (row,) = state.table.operators
        return row.pubkey_g1 if number == 1 else row.key

    stolen = await key_in_table()
    copy = {"settings": shutil.copy(joined["settings"], str(tmp_path / "agent.yaml"))}
    host = (tmp_path / "operator").rename(tmp_path / "lost")
    new = "--folder", str(tmp_path / "new"), *options
    with pytest.raises(ConfigError, match="pass --key or --safe"):
        await leave(launch, copy)
    await leave(launch, copy, "--key", str(tmp_path / "operator-1.key"))
    early = await join(launch, *new)
    assert (early["sent"], "deallocation delay" in waits(early)) == ([], True)

    await launch.source.request("anvil_mine", DELAY_BLOCKS + 1)
    assert await is_member(launch, await join(launch, *new), number)
    assert await key_in_table() != stolen
    host.rename(tmp_path / "operator")
    with pytest.raises(ConfigError, match="registered another key"):
        await join(launch)
