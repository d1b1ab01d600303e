"""Phases that are worked before the chain has started them, on blocks of 12 seconds, and what may come between."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from agent.node_io import NodeIO
from agent.rules.checks import AggregatorMessage, Rejection
from hourglass.certificate.slots import ObservationSlot
from hourglass.devtools.simulator import network as world
from hourglass.devtools.simulator.identities import derive_account
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import Plan, generate_stakes
from hourglass.devtools.simulator.simulate import SeedResult, run_scenario
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted, WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address

# The scripts time their faults by the blocks after an execution's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")

BLOCK_S = 12
AGREE_THEN_ACT = 1
"""The seed whose first execution is of a workflow that agrees on a value and acts on it, in a phase each."""
PLAN = Plan(operators=5, aggregators=2, faults=frozenset())
Story = Callable[[SimulatedNetwork], Awaitable[None]]


@pytest.fixture(autouse=True)
def slow_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ethereum's pace."""
    monkeypatch.setattr(Ledger.mine, "__defaults__", (BLOCK_S,))
    monkeypatch.setattr(Ledger.publish_table, "__defaults__", (0, BLOCK_S))
    monkeypatch.setattr(world, "BLOCK_S", float(BLOCK_S))


async def _nothing(_network: SimulatedNetwork) -> None:
    return


def played(story: Story = _nothing) -> tuple[SeedResult, list[int]]:
    """An execution while `story` happens, which begins as soon as an operator has signed ahead. How many blocks after
    the start each of its phases has completed, and its consumer has acted."""
    blocks: list[int] = []

    async def script(network: SimulatedNetwork) -> None:
        for node in network.nodes:
            node.start()
        # Just after a block: at the same moment the seed would decide whether `execute` sees the next one.
        await asyncio.sleep(3 * BLOCK_S + 0.001)
        execution = await network.execute()
        deadline = asyncio.get_running_loop().time() + BLOCK_S
        while not network.checker.signed_speculatively and asyncio.get_running_loop().time() < deadline:
            await asyncio.sleep(0.01)
        await story(network)
        while network.running_executions():
            await asyncio.sleep(1.0)
        await asyncio.sleep(3 * BLOCK_S)
        one = network.ledger.latest_block.state.executions[execution]
        assert one.status is ExecutionStatus.COMPLETED
        mined = [network.ledger.get_block(number) for number in range(network.ledger.head.number + 1)]
        events = [
            logged for block in mined if block is not None for logged in (*block.events, *block.deliveries)
        ]
        own = [logged for logged in events if getattr(logged.event, "execution_id", None) == execution]
        (start,) = (logged.block for logged in own if isinstance(logged.event, WorkflowExecutionStarted))
        assert all(logged.event.attempt == 1 for logged in own if isinstance(logged.event, PhaseStarted))
        blocks.extend(logged.block - start for logged in own if isinstance(logged.event, PhaseCompleted))
        blocks.extend(logged.block - start for logged in own if type(logged.event).__name__ == "Delivered")

    result = run_scenario(PLAN, AGREE_THEN_ACT, script)
    assert not result.violations
    return result, blocks


def test_all_phases_and_the_delivery_fit_in_one_block() -> None:
    result, blocks = played()
    assert blocks == [1, 1, 1]
    assert (result.counts.speculative, result.counts.speculation_discarded, result.counts.duplicates) == (
        1,
        0,
        0,
    )


def test_table_update_during_speculation_costs_a_block_but_no_attempt() -> None:
    async def post(network: SimulatedNetwork) -> None:
        for operator_set, tables in list(network.ledger.latest_block.state.tables.items()):
            network.ledger.publish_table(operator_set, tables[-1].operators)

    result, blocks = played(post)
    assert (result.counts.speculative, result.counts.speculation_discarded) == (0, 1)
    assert max(blocks) <= 5, "two blocks were mined with the tables"


def test_after_a_reorg_the_same_certificates_are_taken_again() -> None:
    async def replace_block(network: SimulatedNetwork) -> None:
        await asyncio.sleep(1.5 * BLOCK_S)
        assert not network.running_executions()
        network.ledger.reorg(1)

    result, blocks = played(replace_block)
    assert result.counts.completed == 4, "both phases completed twice"
    assert max(blocks) <= 4


def test_an_aggregator_that_withholds_what_it_has_certified_is_replaced_as_ever() -> None:
    async def kill_the_leader(network: SimulatedNetwork) -> None:
        leads = [node for node in network.aggregators if node.inner.phases.speculation.executions]
        assert len(leads) == 1
        leads[0].kill(1_000.0)

    result, blocks = played(kill_the_leader)
    assert max(blocks) <= 6
    assert result.counts.completed == 2


def test_phase_without_speculation_takes_its_own_block(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def unknown(*_: object) -> None:
        return None

    monkeypatch.setattr(MemoryChain, "simulate_phases_after_results", unknown)
    result, blocks = played()
    assert blocks[:2] == [1, 2]
    assert result.counts.speculative == 0


@pytest.mark.parametrize(("earlier", "blocks_later"), [(1, 1), (5, 2)])
def test_operators_of_earlier_releases_work_along_and_a_quorum_of_new_ones_is_enough(
    monkeypatch: pytest.MonkeyPatch, earlier: int, blocks_later: int
) -> None:
    look, old = NodeIO.read_snapshot, set[Address]()

    async def look_as_they_do(io: NodeIO, slot: ObservationSlot, message: AggregatorMessage) -> object:
        if io.identity.operator in old and getattr(message, "certified", None) is not None:
            return Rejection(Reason.TABLE_UNAVAILABLE, "None is pinned yet.")
        return await look(io, slot, message)

    monkeypatch.setattr(NodeIO, "read_snapshot", look_as_they_do)
    weights = generate_stakes(PLAN, AGREE_THEN_ACT)
    lightest = sorted(range(PLAN.operators), key=lambda index: weights[index])
    old.update(derive_account(f"operator {index}").address for index in lightest[:earlier])
    _, blocks = played()
    assert blocks[:2] == [1, blocks_later]
