"""A node dies at a step that it comes to, and nothing is lost or done twice.

Each change tries one death at each kind of step; `make soak` walks every passage of every step, in every workflow.
Real processes are killed in tests/e2e/test_crashes.py.
"""

from collections import Counter
from functools import cache

import pytest
from simulation.fault_points import FaultPoint, FaultPointSweep

from hourglass.devtools.simulator.crashes import AGENT_CRASH_POINTS, AGGREGATOR_CRASH_POINTS, CrashPoint

AGENT, AGGREGATORS = "agent 0", ("aggregator 0", "aggregator 1")
WORKFLOWS = {0: "five types", 1: "agree then act", 2: "two curves", 3: "update then validate"}
"""By the seed that chooses it."""
SCHEDULED = FaultPointSweep(operators=1, schedules=True)
"""Only aggregators die in these runs, so one operator is enough."""
STOPS = [(AGENT, step) for step in AGENT_CRASH_POINTS] + [
    (name, step) for name in AGGREGATORS for step in AGGREGATOR_CRASH_POINTS
]
each_stop = pytest.mark.parametrize(
    ("node", "step"), STOPS, ids=[f"{node}-{step.name}" for node, step in STOPS]
)


@cache
def passages(seed: int) -> Counter[tuple[str, CrashPoint]]:
    """How often each node passes each step of a run without faults."""
    return Counter(
        (point.node, point.step) for point in FaultPointSweep(seed=seed).points((AGENT, *AGGREGATORS))
    )


@cache
def sendings(name: str) -> tuple[FaultPoint, ...]:
    """Where an aggregator sends a transaction while schedules have something due."""
    sent = CrashPoint.BEFORE_SEND, CrashPoint.AFTER_SEND
    return tuple(point for point in SCHEDULED.points((name,)) if point.step in sent)


def survives_a_death(seed: int, point: FaultPoint, schedules: bool = False) -> None:
    outcome, deaths = (SCHEDULED if schedules else FaultPointSweep(seed=seed)).killed_at(point)
    assert outcome.ok, f"{point}: {outcome.violations}"
    assert deaths == 1, f"{point}: it was never reached"


@each_stop
def test_node_crash_at_each_kind_of_step_loses_no_work(node: str, step: CrashPoint) -> None:
    """Half way through the workflow of all five types, unless the node does not take the step there.

    Which aggregator sends depends on the execution's ID, and so on the definition's hash.
    """
    seed = next(seed for seed in range(4 * len(WORKFLOWS)) if passages(seed)[node, step])
    survives_a_death(seed, FaultPoint(node, step, passages(seed)[node, step] // 2))


@pytest.mark.soak
@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", WORKFLOWS, ids=WORKFLOWS.get)
@each_stop
def test_node_crash_at_any_fault_point_loses_no_work(seed: int, node: str, step: CrashPoint) -> None:
    for passage in range(passages(seed)[node, step]):
        survives_a_death(seed, FaultPoint(node, step, passage))


@pytest.mark.parametrize("name", AGGREGATORS)
def test_an_aggregator_that_dies_as_it_sends_starts_what_is_due_once(name: str) -> None:
    points = sendings(name)
    for point in points[:: -(-len(points) // 3)]:
        survives_a_death(0, point, schedules=True)


@pytest.mark.soak
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", AGGREGATORS)
def test_an_aggregator_that_dies_at_any_sending_starts_what_is_due_once(name: str) -> None:
    for point in sendings(name):
        survives_a_death(0, point, schedules=True)


@pytest.mark.parametrize("seed", WORKFLOWS, ids=WORKFLOWS.get)
def test_the_walk_comes_to_every_kind_of_point(seed: int) -> None:
    assert set(passages(seed)) >= {(AGENT, step) for step in AGENT_CRASH_POINTS}
    # One aggregator may submit everything: the other one's turn never comes.
    for step in AGGREGATOR_CRASH_POINTS:
        assert any(passages(seed)[name, step] for name in AGGREGATORS)
