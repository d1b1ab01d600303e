"""Runs one simulation: faults first, then a calm time, then the final checks."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterator, MutableMapping
from contextlib import contextmanager
from dataclasses import dataclass
from time import process_time
from typing import Any

import structlog

from hourglass.devtools.simulator.faults import mend, strike
from hourglass.devtools.simulator.invariants import Counts
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import InjectedFault, Plan, pinpricks, schedule
from hourglass.devtools.simulator.schedules import Services
from hourglass.devtools.simulator.second_chain import SecondChain
from hourglass.devtools.simulator.workflows import TIMEOUT_S, works
from hourglass.testing.virtual_time import DeadlockError, run_simulated
from hourglass.workflow.identifiers import ExecutionId

STORM_S = 36.0
"""The least duration of the faults."""
EVERY_S = 12.0
"""The time between two executions."""
CALM_SHARE = 4
"""One in this many executions starts in the calm time, and must complete."""
ATTEMPTS, DEPTH = 3, 4
"""The most attempts of a phase, and the longest chain of dependent phases."""
LIMIT_S = 2.0 * TIMEOUT_S * ATTEMPTS * DEPTH
"""Every execution must have ended by then, at least by its deadlines."""


DELIVERED_S = 900.0
"""Consumers must have acted on all results by then. Failed deliveries are retried with doubling pauses, so it takes at
most as long as the consumer failed."""


SERVED_S = 900.0
"""Everything due must have been started by then. Failures are retried with doubling pauses."""


@dataclass(frozen=True, slots=True)
class SeedResult:
    """The result of one seed."""

    seed: int
    plan: Plan
    faults: tuple[InjectedFault, ...]
    violations: tuple[str, ...]
    trace_digest: str
    trace: tuple[str, ...]
    counts: Counts
    virtual_s: float
    cpu_s: float

    @property
    def ok(self) -> bool:
        """Whether every guarantee was kept."""
        return not self.violations


def simulate(
    plan: Plan, seed: int, only: Collection[int] | None = None, keep_trace: bool = False
) -> SeedResult:
    """Run one seed. `only`: the numbers of the faults to apply; None: all.

    Liars always lie, unless `plan.faults` excludes them. Uses no clock, file, socket or process.
    """
    executions = executions_for(plan, seed)
    calm = max(1, executions // CALM_SHARE)
    storm_s = max(STORM_S, (executions - calm) * EVERY_S)
    faults = tuple(one for one in schedule(plan, seed, storm_s) if only is None or one.number in only)

    async def storm(world: SimulatedNetwork) -> None:
        await _run(world, faults, storm_s, executions - calm, calm)

    return play(plan, seed, storm, faults, keep_trace)


def executions_for(plan: Plan, seed: int) -> int:
    """The number of executions for this many phases: the workflows alternate, and both faults and calm need at least
    one."""
    count = phases = 0
    while phases < plan.phases or count < 2:
        phases += len(works()[(seed + count) % len(works())].definition.phases)
        count += 1
    return count


Scenario = Callable[[SimulatedNetwork], Awaitable[None]]
"""The events of a simulation. Nodes that it starts are stopped afterwards."""


def play(
    plan: Plan, seed: int, script: Scenario, faults: tuple[InjectedFault, ...] = (), keep_trace: bool = False
) -> SeedResult:
    """Create a network, run the scenario, and return the result. `faults`: the names for the result."""
    world = SimulatedNetwork.build(plan, seed, keep_trace)
    began = process_time()
    ended_at = 0.0

    async def main() -> None:
        nonlocal ended_at
        loop = asyncio.get_running_loop()
        others = [loop.create_task(world.mine_for_ever()), loop.create_task(world.back_up_for_ever())]
        try:
            await script(world)
            ended_at = loop.time()
        finally:
            for node in world.nodes:
                await node.stop()
            for one in others:
                one.cancel()
            ends = await asyncio.gather(*others, return_exceptions=True)
        for end in ends:
            if isinstance(end, Exception):
                raise end  # without blocks or backups the simulation would be too easy

    with _listening(world):
        try:
            run_simulated(main, seed)
        except DeadlockError as error:
            world.witness.broken(f"It made no progress: {error}")
    return SeedResult(
        seed,
        plan,
        faults,
        tuple(world.witness.violations),
        world.trace.digest,
        tuple(world.trace.lines),
        world.witness.counts,
        ended_at,
        process_time() - began,
    )


async def _run(
    world: SimulatedNetwork, faults: tuple[InjectedFault, ...], storm_s: float, stormy: int, calm: int
) -> None:
    for node in world.nodes:
        node.start()
    happening = []
    if world.services is not None:
        happening.append(asyncio.create_task(world.services.happen()))
    if world.workloads is not None:
        happening.append(asyncio.create_task(world.workloads.run(lambda: world.looked("task"))))
    async with asyncio.TaskGroup() as storm:
        for fault in faults:
            storm.create_task(_strike_in_time(world, fault))
        for number in range(stormy):
            storm.create_task(_execute_at(world, number * min(EVERY_S, storm_s / stormy)))
        await asyncio.sleep(storm_s)
    mend(world)
    # All killed nodes are running again, and transactions sent during the faults had their chance.
    await asyncio.sleep(SETTLE_S)
    calm_since = world.now if faults else world.began
    must_complete = [await world.execute() for _ in range(calm)]
    pricking = asyncio.get_running_loop().create_task(_prick(world))
    try:
        await until_ended(world, must_complete)
    finally:
        pricking.cancel()
        await asyncio.gather(pricking, return_exceptions=True)
        # Otherwise a present short fault would last for ever.
        mend(world)
    await asyncio.gather(*happening)
    if world.services is not None:
        await until_served(world, world.services)
    # The remaining executions must end without restarts, which could hide a node that is stuck.
    await until_ended(world)
    await _wait_while(world.open_tasks, LIMIT_S)
    await until_delivered(world)
    if world.second is not None:
        await until_reported(world, world.second)
    world.witness.check_ended(must_complete)
    world.witness.check_liveness(calm_since)


async def _prick(world: SimulatedNetwork) -> None:
    for fault in pinpricks(world.plan, world.seed):
        await asyncio.sleep(fault.at_s)
        await strike(world, fault)


SETTLE_S = 45.0
"""Longer than any fault, so that every killed node runs again."""


async def _strike_in_time(world: SimulatedNetwork, fault: InjectedFault) -> None:
    await asyncio.sleep(fault.at_s)
    await strike(world, fault)


async def _execute_at(world: SimulatedNetwork, at_s: float) -> None:
    await asyncio.sleep(at_s)
    await world.execute()


async def until_ended(world: SimulatedNetwork, chosen: Collection[ExecutionId] | None = None) -> None:
    """Wait for the end of these executions, or of all, at most until their limit."""
    await _wait_while(lambda: any(chosen is None or one in chosen for one in world.running()), LIMIT_S)


async def until_served(world: SimulatedNetwork, services: Services) -> None:
    """Wait until schedules have nothing due and owe nothing, at most until the limit."""

    def is_busy() -> object:
        is_early = world.ledger.head.timestamp < services.ends_at
        return is_early or world.running() or world.witness.schedules.unserved()

    await _wait_while(is_busy, SERVED_S)


async def until_delivered(world: SimulatedNetwork) -> None:
    """Wait until consumers have acted on all results, at most until the limit."""
    await _wait_while(world.witness.undelivered, DELIVERED_S)


async def until_reported(world: SimulatedNetwork, second: SecondChain) -> None:
    """Wait until the second chain has acted on all results, and check that it has."""
    if not await _wait_while(second.missing, DELIVERED_S):
        world.witness.broken(f"The second chain never acted on {', '.join(second.missing())}.")


async def _wait_while(is_pending: Callable[[], object], limit_s: float) -> bool:
    """False if the limit was reached."""
    try:
        async with asyncio.timeout(limit_s):
            while is_pending():
                await asyncio.sleep(1.0)
    except TimeoutError:
        return False
    return True


NEVER = (
    "a duty failed",
    "a report failed",
    "a session failed",
    "a delivery failed",
    "deliveries failed and start again",
)
"""Messages that no production node may ever log: internal errors that it survived."""


@contextmanager
def _listening(world: SimulatedNetwork) -> Iterator[None]:
    """Collects the nodes' internal errors. Their other logs are dropped."""

    def hear(_logger: Any, _method: str, event: MutableMapping[str, Any]) -> str:
        if event.get("event") in NEVER:
            # Exception groups are drawn with lines; the last one has the innermost error.
            words = [line.strip(" |+-") for line in str(event.get("exception", "")).splitlines()]
            last = next(filter(None, reversed(words)), "")
            world.witness.broken(f"A node logged: {event['event']}: {last}")
        raise structlog.DropEvent

    before = structlog.get_config()
    errors_only = structlog.make_filtering_bound_logger(logging.ERROR)
    structlog.configure(processors=[structlog.processors.format_exc_info, hear], wrapper_class=errors_only)
    try:
        yield
    finally:
        structlog.configure(**before)
