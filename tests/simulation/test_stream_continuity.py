"""The ticks that a stream may lose to a handover, a crash or irregular blocks, on virtual time."""

import asyncio
from collections.abc import AsyncIterator
from decimal import Decimal
from itertools import groupby, pairwise
from typing import Any
from unittest.mock import AsyncMock

import pytest
from simulation.timed_network import CHAIN_SETTINGS, timed_network
from support.waiting import eventually, on_virtual_time

from hourglass import Context, Workflow
from hourglass.chain.executions.results import read_phase_result
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ConfigError
from hourglass.operations import running_executions, starting
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.project.templates import TEMPLATES
from hourglass.operations.releases.handover import hand_over_streams
from hourglass.project.workflow_files import load_file
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex
from hourglass.workflow.streams.alarms import decode_found

STAKES = (40, 30, 30)
"""The first operator and either of the others are a quorum."""
ETHER = 10**18


def ticker(code: int) -> Workflow:
    workflow = Workflow("ticker")

    # The timeout gives each code its own definition, as a release's digest does.
    @workflow.continuous(operator_set=1, threshold="66.67%", timeout=3_600 + code, interval=1, keep="latest")
    async def price(ctx: Context) -> int:
        return code

    return workflow


@pytest.fixture
def operations_on_fake_chain(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the steps of a handover that need an EVM: the log filter, fees, table checks and calldata for display."""

    async def all_events(chain: MemoryChain, *_: Any) -> AsyncIterator[LoggedEvent]:
        for logged in await chain.events(BlockNumber(0), (await chain.head()).number):
            yield logged

    monkeypatch.setattr(running_executions, "events_since", all_events)
    monkeypatch.setattr(FeeVault, "find", AsyncMock(return_value=None))
    monkeypatch.setattr(starting, "require_valid_tables", AsyncMock())
    monkeypatch.setattr(ReportingSender, "send", TransactionSender.send)


@pytest.mark.usefixtures("operations_on_fake_chain")
@pytest.mark.parametrize(("block_s", "stakes", "aggregators"), [(1, STAKES, 2), (12, (1,), 1)])
@on_virtual_time
async def test_a_reader_gets_every_second_once_through_an_upgrade_and_a_rollback(
    block_s: int, stakes: tuple[int, ...], aggregators: int
) -> None:
    async with timed_network(ticker(1), stakes, aggregators=aggregators, block_s=block_s) as network:
        config = NetworkConfig.model_validate(
            {"chain": CHAIN_SETTINGS, "aggregators": network.aggregator_urls}
        )
        payer = Payer(config, network.chain, ReportingSender(network.chain, network.sender.account))
        network.sender = payer.sender
        await network.execute()
        proofs = network.read_stream()
        await eventually(lambda: proofs, "the first value")
        for code in (2, 1):
            await network.register(ticker(code))
            (handover,) = await hand_over_streams(payer, [network.latest], None, timeout_s=120)
            assert (handover.state, network.status(handover.old)) == ("replaced", ExecutionStatus.CANCELLED)
        handed_over_at = network.chain.clock()
        await eventually(lambda: proofs[-1].signed.time > handed_over_at + 1, "a value after the rollback")
    assert {later.signed.time - earlier.signed.time for earlier, later in pairwise(proofs)} == {1}
    assert [code for code, _ in groupby(int.from_bytes(proof.signed.value) for proof in proofs)] == [1, 2, 1]


@on_virtual_time
async def test_a_reader_follows_the_adoption_of_decimals_and_stops_at_other_ones() -> None:
    async def price(ctx: Context) -> Decimal:
        return Decimal(5)

    async def switch_to(decimals: int) -> None:
        workflow = Workflow("ticker")
        workflow.continuous(
            operator_set=1, threshold="66.67%", timeout=3_600, interval=1, keep="latest", decimals=decimals
        )(price)
        await network.register(workflow)
        await network.execute()

    async with timed_network(ticker(500), (1,)) as network:
        proofs = network.read_stream()
        await switch_to(2)
        await eventually(lambda: proofs, "a value with decimals")
        await switch_to(3)
        with pytest.raises(ConfigError, match="from 2 to 3"):
            await asyncio.wait_for(network.tasks.pop("reader"), 60)
    assert {int.from_bytes(proof.signed.value) for proof in proofs} == {500}


@pytest.mark.parametrize("aggregator", ["aggregator-1", "aggregator-2"])
@on_virtual_time
async def test_a_reader_misses_at_most_one_value_while_an_aggregator_and_an_agent_crash(
    aggregator: str,
) -> None:
    async with timed_network(ticker(1), STAKES, aggregators=2) as network:
        await network.execute()
        proofs = network.read_stream()
        await eventually(lambda: len(proofs) >= 5, "five values")
        await network.kill(aggregator)
        await eventually(lambda: len(proofs) >= 8, "values from the other aggregator")
        await network.kill("operator-2")
        await asyncio.sleep(3)
        network.start("operator-2", network.run_agent("operator-2"))
        await eventually(lambda: len(proofs) >= 15, "values after the agent's restart")
    # A tick that is taken over, and also waits for the dead agent, can be certified just after its successor.
    times = {proof.signed.time for proof in proofs}
    assert len(set(range(min(times), max(times))) - times) <= 1


@pytest.mark.usefixtures("no_confirmations")
@on_virtual_time
async def test_a_monitor_certifies_every_tick_from_the_first_despite_a_reorg_and_a_missed_slot(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Ledger.mine, "__defaults__", (12,))  # A reorg's new block keeps its slot.
    template = load_file(TEMPLATES / "security-monitor/workflow.py")
    contracts = build_mock_contracts(
        {template.VAULT: {"owed()(uint256)": 10 * ETHER, "balance": 10 * ETHER, "paused()(bool)": False}}
    )
    (vault,) = contracts.values()
    async with timed_network(template.guard, STAKES, block_s=12) as network:
        network.ledger.contracts = contracts
        execution = await network.execute()
        await network.kill("miner")
        await network.mine_after(12)
        await asyncio.sleep(1)
        network.ledger.reorg(1)
        await network.mine_after(24)
        vault.balance -= 5 * ETHER
        network.start("miner", network.mine_every(12))
        await eventually(lambda: network.status(execution) is ExecutionStatus.COMPLETED, "the alarm")
        view = await network.chain.phase(execution, PhaseIndex(0))
        assert view is not None
        alarm = decode_found(await read_phase_result(network.chain, execution, PhaseIndex(0), view))
    assert alarm.count == (alarm.time - view.started_at) // 6 + 1 >= 7
