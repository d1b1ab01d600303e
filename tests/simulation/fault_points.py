"""Kills a node at each step that it ever reaches, in one simulation per step.

A run without faults counts how often each node passes each step. Then each further run kills one node at one of these
points. Everything else follows the same seed.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from hourglass.devtools.simulator.crashes import CrashPoint
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import NONE, FaultKind, Plan
from hourglass.devtools.simulator.simulate import (
    SeedResult,
    run_scenario,
    wait_for_schedules,
    wait_until_delivered,
    wait_until_ended,
)

EVENTS = 3
"""The number of transactions with events for schedules."""


@dataclass(frozen=True, slots=True)
class FaultPoint:
    """A step of a node at which it is killed."""

    node: str
    step: CrashPoint
    passage: int
    """How often it passes the step before, from 0."""

    def __str__(self) -> str:
        return f"{self.node}, {self.step.value}, after {self.passage} earlier passes"


@dataclass(frozen=True, slots=True)
class FaultPointSweep:
    """One execution of a simulated workflow, which the seed selects."""

    operators: int = 4
    aggregators: int = 2
    seed: int = 0
    schedules: bool = False
    """Whether schedules also start executions, at certain times and for events."""

    @property
    def plan(self) -> Plan:
        """No other faults."""
        standing = frozenset({FaultKind.SCHEDULES}) if self.schedules else NONE
        return Plan(self.operators, self.aggregators, 1, standing)

    def points(self, nodes: tuple[str, ...]) -> Iterator[FaultPoint]:
        """All points that these nodes reach, in order."""
        passed: dict[str, dict[CrashPoint, int]] = {}

        async def count(world: SimulatedNetwork) -> None:
            await _one_execution(world)
            passed.update({node.name: dict(node.crash_point_counts) for node in world.nodes})

        outcome = run_scenario(self.plan, self.seed, count)
        if not outcome.ok:
            raise AssertionError(f"Errors without any fault: {outcome.violations}")
        for name in nodes:
            for step in CrashPoint:
                for passage in range(passed[name].get(step, 0)):
                    yield FaultPoint(name, step, passage)

    def killed_at(self, point: FaultPoint) -> tuple[SeedResult, int]:
        """The result of a crash at this point, and the number of crashed nodes: 1."""
        deaths = 0

        async def kill(world: SimulatedNetwork) -> None:
            nonlocal deaths
            (victim,) = (node for node in world.nodes if node.name == point.node)
            await _one_execution(world, lambda: victim.schedule_crash(point.step, point.passage))
            deaths = sum(node.crash_count for node in world.nodes)

        return run_scenario(self.plan, self.seed, kill), deaths


async def _one_execution(world: SimulatedNetwork, armed: Callable[[], None] | None = None) -> None:
    for node in world.nodes:
        node.start()
    if armed is not None:
        armed()
    if world.services is not None:
        world.services.emit_event_burst(EVENTS)
    must_complete = [await world.execute()]
    if world.services is not None:
        await wait_for_schedules(world)
    await wait_until_ended(world)
    await wait_until_delivered(world)
    world.checker.check_final_state(must_complete)
