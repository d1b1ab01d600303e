"""Ticks every 6 seconds on blocks of 12: what it costs if a clock is wrong, or a node of an earlier release."""

from collections.abc import Iterator, Mapping

import pytest

from hourglass.devtools.simulator import network as world
from hourglass.devtools.simulator import workflows
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.node import SimulatedNode
from hourglass.devtools.simulator.plan import NONE, Plan
from hourglass.devtools.simulator.simulate import run_scenario, wait_until_ended
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.streams.series import Series, decode_series

# The scripts name ticks and times from the stream's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")

TICKS = 8
STANDS_STILL = -1e30
"""By such a clock no time passes between two blocks."""
FOLLOW = PhaseIndex(1)
"""The CONTINUOUS phase of the first workflow."""


@pytest.fixture(autouse=True)
def slow_blocks(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(world, "BLOCK_S", 12.0)
    monkeypatch.setattr(workflows, "INTERVAL_S", 6)
    monkeypatch.setattr(workflows, "TICKS", TICKS)
    workflows.main_workflows.cache_clear()
    yield
    workflows.main_workflows.cache_clear()


def series_with(clocks: Mapping[str, float], aggregators: int = 2) -> Series[bytes]:
    """The series of a run in which the clocks of these nodes are ahead by so much."""
    found: list[Series[bytes]] = []

    async def script(network: SimulatedNetwork) -> None:
        nodes: list[SimulatedNode] = network.nodes
        assert clocks.keys() <= {node.name for node in nodes}
        for node in nodes:
            node.clock_ahead_s = clocks.get(node.name, 0.0)
            node.start()
        execution = await network.execute()
        await wait_until_ended(network, [execution])
        for number in range(network.ledger.head.number + 1):
            mined = network.ledger.get_block(number)
            assert mined is not None
            for logged in mined.events:
                event = logged.event
                if isinstance(event, PhaseCompleted) and (event.execution_id, event.phase_index) == (
                    execution,
                    FOLLOW,
                ):
                    found.append(decode_series(event.result))

    outcome = run_scenario(Plan(operators=4, aggregators=aggregators, phases=1, faults=NONE), 0, script)
    assert outcome.ok, outcome.violations
    (series,) = found
    return series


def test_right_clocks_miss_nothing() -> None:
    assert series_with({}).missed == ()


@pytest.mark.parametrize("ahead_s", [-5.0, 5.0, 3_600.0])
@pytest.mark.parametrize(("wrong", "aggregators"), [("agent 0", 1), ("aggregator 0", 2), ("aggregator 0", 1)])
def test_one_skewed_clock_causes_no_missed_tick(ahead_s: float, wrong: str, aggregators: int) -> None:
    assert series_with({wrong: ahead_s}, aggregators).missed == ()


@pytest.mark.parametrize(
    "earlier",
    [
        {"agent 0", "agent 1", "agent 2", "agent 3", "aggregator 0", "aggregator 1"},
        {"agent 0", "agent 1", "agent 2", "agent 3"},
        {"agent 0", "agent 1"},
        {"agent 2", "agent 3", "aggregator 0"},
        {"aggregator 0", "aggregator 1"},
    ],
)
def test_where_some_nodes_follow_blocks_the_ticks_that_are_due_with_one_are_certified(
    earlier: set[str],
) -> None:
    """As nodes of earlier releases do. They missed the others before."""
    series = series_with(dict.fromkeys(earlier, STANDS_STILL))
    assert {1, 3, 5, 7} <= series.values.keys()
