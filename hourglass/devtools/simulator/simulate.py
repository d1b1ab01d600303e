"""Runs one simulation: a period of heavy faults, a calm period with only brief faults, the checks of the final state,
the tick races, and the payouts.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterator, MutableMapping
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import product
from random import Random
from time import process_time
from typing import Any, cast

import structlog

from hourglass.chain.calls import RegisterWorkflow
from hourglass.devtools.simulator.destination_chain import SimulatedDestinationChain
from hourglass.devtools.simulator.false_tables import run_false_tables
from hourglass.devtools.simulator.faults import clear_faults, inject_fault
from hourglass.devtools.simulator.identities import ADMIN, RELAYER
from hourglass.devtools.simulator.invariants import EventCounts
from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.network_setup import build_network
from hourglass.devtools.simulator.oracle.vault import COUNTING_S
from hourglass.devtools.simulator.own_tables import OwnTables
from hourglass.devtools.simulator.paid_streams import PaidStreams
from hourglass.devtools.simulator.plan import (
    PERMANENT_FAULTS,
    FaultKind,
    InjectedFault,
    Plan,
    generate_brief_faults,
    schedule_faults,
    seeded_random,
)
from hourglass.devtools.simulator.workflows import (
    ALARM_TICKS,
    TIMEOUT_S,
    CompiledWorkflow,
    main_workflows,
    monitor_workflow,
    racing_stream_workflows,
)
from hourglass.testing.virtual_time import DeadlockError, VirtualTimeLoop, run_simulated
from hourglass.workflow.identifiers import ExecutionId, WorkflowId

MIN_FAULT_PERIOD_S = 36.0
"""Minimum duration of the period of heavy faults."""
HANDOVER_FAULT_PERIOD_S = 360.0
"""The least fault period with own tables. A table takes 128 s to be finalized, and must be handed over under faults."""
HANDOVER_TIMEOUT_S = 900.0
"""The time limit for every chain to get the latest table. It allows for a backoff of ten minutes, and for finality."""
EXECUTION_INTERVAL_S = 12.0
CALM_SHARE = 4
"""Sets the share of executions that start after the heavy faults have ended: one in `CALM_SHARE`. These executions must
complete.
"""
ATTEMPTS = 3
"""The maximum number of attempts per phase."""
DEPTH = 4
"""The length of the longest chain of dependent phases."""
EXECUTION_TIMEOUT_S = 2.0 * TIMEOUT_S * ATTEMPTS * DEPTH
"""Time limit for every execution to end, whether by completing or by timing out."""


DELIVERY_TIMEOUT_S = 900.0
"""The time limit for delivering all results. It allows for exponential backoff, which can delay a retry by as long as
the preceding outage lasted.
"""


SCHEDULE_TIMEOUT_S = 900.0
"""Time limit for schedules to start all due executions. Failed starts are retried with exponential backoff."""
REFUND_TIMEOUT_S = 600.0
"""Time limit for the deposits of all ended streams to be refunded."""
ENDPOINT_LATENCIES_S = (0.002, 0.02, 0.08, 0.2)
"""The possible durations of an honest node's RPC requests, from a local chain node to a distant provider."""
BUS_LATENCIES_S = (0.001, 0.02, 0.06)
"""The possible delays of the messages to an honest node."""
NO_ALARM_PROBABILITY = 0.1
MONITORS = 2
"""The number of monitors in a simulation. Each alarm gives the adversary only one tick in which to suppress it."""

HOUR_S = 3_600
DAY_S = 86_400
PAYOUT_WAIT_S = 7 * DAY_S
CORRECTION_WAIT_S = 3 * DAY_S
REACTION_S = 120
"""The time limit for the aggregators to send what is due."""
RESTART_PROBABILITY = 0.5


@dataclass(frozen=True, slots=True)
class SeedResult:
    """The result of one seed."""

    seed: int
    plan: Plan
    faults: tuple[InjectedFault, ...]
    violations: tuple[str, ...]
    trace_digest: str
    trace: tuple[str, ...]
    counts: EventCounts
    virtual_s: float
    cpu_s: float

    @property
    def ok(self) -> bool:
        """True if no invariant was violated."""
        return not self.violations


def simulate(
    plan: Plan, seed: int, only: Collection[int] | None = None, keep_trace: bool = False
) -> SeedResult:
    """Run the simulation for one seed.

    `only` lists the numbers of the faults to inject, and None injects all faults. `only` does not affect Byzantine
    nodes, which `plan.faults` controls. The simulation runs on virtual time and uses no files, sockets or subprocesses.
    """
    executions = required_execution_count(plan, seed)
    calm = max(1, executions // CALM_SHARE)
    least_s = HANDOVER_FAULT_PERIOD_S if plan.own_tables else MIN_FAULT_PERIOD_S
    storm_s = max(least_s, (executions - calm) * EXECUTION_INTERVAL_S)
    faults = tuple(
        fault for fault in schedule_faults(plan, seed, storm_s) if only is None or fault.number in only
    )

    async def storm(world: SimulatedNetwork) -> None:
        await _run(world, faults, storm_s, executions - calm, calm)

    return run_scenario(plan, seed, storm, faults, keep_trace)


def required_execution_count(plan: Plan, seed: int) -> int:
    """Return the number of executions needed to reach `plan.phases`, cycling through the workflows.

    The minimum is two: one for the period of heavy faults and one for the calm period.
    """
    count = phases = 0
    while phases < plan.phases or count < 2:
        phases += len(main_workflows()[(seed + count) % len(main_workflows())].definition.phases)
        count += 1
    return count


Scenario = Callable[[SimulatedNetwork], Awaitable[None]]
"""A coroutine function that drives a simulation. Any nodes that it starts are stopped afterwards."""


def run_scenario(
    plan: Plan, seed: int, script: Scenario, faults: tuple[InjectedFault, ...] = (), keep_trace: bool = False
) -> SeedResult:
    """Build a network, run the scenario on it, and return the result. This function does not inject `faults`, but lists
    them in the result.
    """
    world = build_network(plan, seed, keep_trace)
    began = process_time()
    ended_at = 0.0

    async def main() -> None:
        nonlocal ended_at
        loop = asyncio.get_running_loop()
        others = [loop.create_task(world.mine_forever()), loop.create_task(world.back_up_forever())]
        scripted = asyncio.ensure_future(script(world))
        try:
            # Without blocks, a script could wait forever.
            await asyncio.wait([scripted, *others], return_when=asyncio.FIRST_COMPLETED)
            if scripted.done():
                scripted.result()
            ended_at = loop.time()
        finally:
            for node in world.nodes:
                await node.stop()
            for task in (*others, scripted):
                task.cancel()
            *ends, _ = await asyncio.gather(*others, scripted, return_exceptions=True)
        for end in ends:
            if isinstance(end, Exception):
                raise end  # a run without mining or backups could pass without testing anything

    with _capture_internal_errors(world):
        try:
            run_simulated(main, seed)
        except DeadlockError as error:
            world.checker.report_violation(f"The simulation made no progress: {error}")
    return SeedResult(
        seed,
        plan,
        faults,
        tuple(world.checker.violations),
        world.trace.digest,
        tuple(world.trace.lines),
        world.checker.counts,
        ended_at,
        process_time() - began,
    )


async def _run(
    world: SimulatedNetwork, faults: tuple[InjectedFault, ...], storm_s: float, stormy: int, calm: int
) -> None:
    for node in world.nodes:
        node.start()
    background_tasks = [asyncio.create_task(job) for job in _background_jobs(world)]
    async with asyncio.TaskGroup() as storm:
        for fault in faults:
            storm.create_task(_inject_when_due(world, fault))
        for number in range(stormy):
            storm.create_task(
                _start_execution_at(world, number * min(EXECUTION_INTERVAL_S, storm_s / stormy))
            )
        await asyncio.sleep(storm_s)
    clear_faults(world)
    # Wait until all killed nodes have restarted and transactions sent during the faults have had time to be mined.
    await asyncio.sleep(SETTLE_S)
    calm_since = world.now if faults else world.started_at
    must_complete = [await world.execute() for _ in range(calm)]
    brief_fault_task = asyncio.get_running_loop().create_task(_inject_brief_faults(world))
    try:
        await wait_until_ended(world, must_complete)
    finally:
        brief_fault_task.cancel()
        await asyncio.gather(brief_fault_task, return_exceptions=True)
        # Cancelling the task may have left a brief fault active.
        clear_faults(world)
    await asyncio.gather(*background_tasks)
    await wait_for_schedules(world)
    # The remaining executions must end without restarts, which could hide a node that is stuck.
    await wait_until_ended(world)
    stuck = set(world.running_executions())
    await _wait_while(world.open_tasks, EXECUTION_TIMEOUT_S)
    await wait_until_delivered(world)
    if world.destination_chain is not None:
        await wait_for_cross_chain_deliveries(world, world.destination_chain)
    if world.own_tables is not None:
        await wait_for_handovers(world, world.own_tables)
    if world.paid_streams is not None:
        await check_payments(world, world.paid_streams, calm_since)
    if set(world.running_executions()) - stuck:
        # A schedule can start an execution during any earlier wait, so this one must directly precede the check.
        await _wait_while(lambda: _has_open_work(world), SCHEDULE_TIMEOUT_S)
    world.checker.check_final_state(must_complete)
    world.checker.check_liveness(calm_since)
    world.checker.check_alarms(calm_since, is_faultless=world.plan.faults <= PERMANENT_FAULTS)
    if FaultKind.TICK_RACES in world.plan.faults:
        await run_tick_races(world)
    if world.ledger.latest_block.state.at_cost.pools:
        await run_payouts(world)
    await check_places(world)
    if world.own_tables is not None and not world.checker.violations:
        await run_false_tables(world)


def _background_jobs(world: SimulatedNetwork) -> Iterator[Coroutine[Any, Any, None]]:
    if world.services is not None:
        yield world.services.emit_events()
    if world.workloads is not None:
        yield world.workloads.run(lambda: world.on_chain_changed("task"))
    if world.paid_streams is not None:
        yield world.paid_streams.run(lambda: world.on_chain_changed("table"))
    if world.keeper is not None:
        yield world.keeper.run()
    if world.watch is not None:
        yield world.attack_watch()
    if world.own_tables is not None:
        yield world.own_tables.change_tables()


async def check_payments(world: SimulatedNetwork, streams: PaidStreams, calm_since: float) -> None:
    """Wait for the refunds of all ended executions, and check what their payers have paid."""
    checker = world.checker
    await _wait_while(
        lambda: checker.stream_fees.open_bills() or checker.vault.is_settling(), REFUND_TIMEOUT_S
    )
    streams.claim_shares()
    await asyncio.sleep(2 * BLOCK_S)
    checker.check_paid_streams(calm_since)


async def check_places(world: SimulatedNetwork) -> None:
    """Check that admission control holds no place or waiting claim once every execution has ended."""
    if not await _wait_while(
        lambda: any(admission.running or admission.waiting for admission in world.admissions), SETTLE_S
    ):
        world.checker.report_violation("An aggregator has leaked a place or a waiting claim.")


async def run_tick_races(world: SimulatedNetwork) -> None:
    """Run a stream and an alarm against the Byzantine nodes, and check their liveness. The nodes must be running."""
    races = await start_tick_races(world)
    await wait_until_ended(world, races)
    check_tick_races(world, races)


def _has_open_work(world: SimulatedNetwork) -> bool:
    checker = world.checker
    return bool(
        world.running_executions() or checker.schedules.pending_starts() or checker.undelivered_results()
    )


async def _inject_brief_faults(world: SimulatedNetwork) -> None:
    for fault in generate_brief_faults(world.plan, world.seed):
        await asyncio.sleep(fault.at_s)
        await inject_fault(world, fault)


SETTLE_S = 45.0
"""Time to wait for the network to recover. It exceeds the duration of any fault, so every killed node has restarted."""


async def _inject_when_due(world: SimulatedNetwork, fault: InjectedFault) -> None:
    await asyncio.sleep(fault.at_s)
    await inject_fault(world, fault)


async def _start_execution_at(world: SimulatedNetwork, at_s: float) -> None:
    await asyncio.sleep(at_s)
    await world.execute()


async def wait_until_ended(world: SimulatedNetwork, chosen: Collection[ExecutionId] | None = None) -> None:
    """Wait up to `EXECUTION_TIMEOUT_S` for the chosen executions to end, or for all executions if `chosen` is None."""
    await _wait_while(
        lambda: any(chosen is None or execution_id in chosen for execution_id in world.running_executions()),
        EXECUTION_TIMEOUT_S,
    )


async def wait_for_schedules(world: SimulatedNetwork) -> None:
    """Wait, up to a time limit, until the schedules have ended and all their due executions have run."""
    # The checks read only mined blocks, and a transaction in the mempool can still trigger an execution.
    head = world.ledger.head
    await asyncio.sleep(BLOCK_S)
    # If the miner's timer is due at the same instant, it may fire after this one.
    await _wait_while(lambda: world.ledger.head == head, SCHEDULE_TIMEOUT_S)

    def is_busy() -> object:
        now = world.ledger.head.timestamp
        owners = world.services, world.keeper, world.watch
        is_early = any(owner is not None and now < owner.ends_at for owner in owners)
        return is_early or world.running_executions() or world.checker.schedules.pending_starts()

    await _wait_while(is_busy, SCHEDULE_TIMEOUT_S)


async def wait_until_delivered(world: SimulatedNetwork) -> None:
    """Wait, up to a time limit, until all results have been delivered to their consumers."""
    await _wait_while(world.checker.undelivered_results, DELIVERY_TIMEOUT_S)


async def wait_for_cross_chain_deliveries(world: SimulatedNetwork, second: SimulatedDestinationChain) -> None:
    """Wait until all results have been delivered to the destination chain. Report a violation on timeout."""
    if not await _wait_while(second.undelivered_results, DELIVERY_TIMEOUT_S):
        world.checker.report_violation(
            f"The destination chain never received {', '.join(second.undelivered_results())}."
        )


async def wait_for_handovers(world: SimulatedNetwork, tables: OwnTables) -> None:
    """Wait until every destination chain has the latest tables, and count the handovers. Report a timeout."""
    if not await _wait_while(tables.oracle.find_missing_tables, HANDOVER_TIMEOUT_S):
        for violation in tables.oracle.find_missing_tables():
            world.checker.report_violation(violation)
    byzantine = world.checker.byzantine_aggregators
    roles = {
        sender: "the adversary" if sender in byzantine else "honest aggregators"
        for sender in (*world.ledger.aggregators, RELAYER.address)
    }
    tables.counts.update(tables.oracle.count_outcomes(roles))


async def _wait_while(is_pending: Callable[[], object], limit_s: float) -> bool:
    """Wait until `is_pending` returns a false value. Return False on timeout."""
    try:
        async with asyncio.timeout(limit_s):
            while is_pending():
                await asyncio.sleep(1.0)
    except TimeoutError:
        return False
    return True


FORBIDDEN_LOG_EVENTS = (
    "a duty failed",
    "a report failed",
    "a session failed",
    "a delivery failed",
    "deliveries failed and start again",
    "work failed",
    "a kind of work failed and starts again",
)
"""Log events that indicate an internal error in a node. Logging any of them counts as a violation."""


@contextmanager
def _capture_internal_errors(world: SimulatedNetwork) -> Iterator[None]:
    """Report the nodes' logged internal errors as violations, and discard all other log output."""

    def hear(_logger: Any, _method: str, event: MutableMapping[str, Any]) -> str:
        if event.get("event") in FORBIDDEN_LOG_EVENTS:
            # Strip the box drawing of exception groups. The last line holds the innermost error.
            words = [line.strip(" |+-") for line in str(event.get("exception", "")).splitlines()]
            last = next(filter(None, reversed(words)), "")
            world.checker.report_violation(f"A node logged: {event['event']}: {last}")
        raise structlog.DropEvent

    before = structlog.get_config()
    errors_only = structlog.make_filtering_bound_logger(logging.ERROR)
    structlog.configure(processors=[structlog.processors.format_exc_info, hear], wrapper_class=errors_only)
    try:
        yield
    finally:
        structlog.configure(**before)


async def start_tick_races(world: SimulatedNetwork) -> list[ExecutionId]:
    """Set the nodes' latencies, activate the tick adversary, and start a stream and the monitors.

    In this last period, they run against the Byzantine nodes alone. No fault is injected, but each honest node has its
    own latency. `oracle/ticks.py` has the rules for this period.
    """
    random = seeded_random(world.seed, "tick races")
    _draw_latencies(world, random)
    world.activate_tick_adversary()
    stream, monitor = await _register(world, random.choice(racing_stream_workflows()), monitor_workflow())
    starts = [world.execute_workflow(stream, b"race")]
    for number in range(MONITORS):
        alarm = 0 if random.random() < NO_ALARM_PROBABILITY else random.choice(ALARM_TICKS)
        starts.append(world.execute_workflow(monitor, bytes([alarm, number])))
    return list(await asyncio.gather(*starts))


def check_tick_races(world: SimulatedNetwork, races: list[ExecutionId]) -> None:
    """Check the races once they have ended."""
    for execution_id in races:
        world.checker.ticks.check_execution(execution_id)
    # An alert needs several conflicts, minutes apart. No aggregator restarts in a race, so even one is a violation.
    honest = set(world.ledger.latest_block.state.aggregators) - world.checker.byzantine_aggregators
    agents = [agent for agent in world.agents if agent.inner is not None]  # An absent operator has no node.
    for agent, aggregator in product(agents, sorted(honest)):
        if any(conflict.slot.execution_id in races for conflict in agent.inner.conflicts.against(aggregator)):
            world.checker.report_violation(
                f"{agent.name} holds conflicting proposals against honest aggregator {aggregator}."
            )


def _draw_latencies(world: SimulatedNetwork, random: Random) -> None:
    """Give each honest node its latencies. Byzantine nodes have none, so they can always be first."""
    for node in world.nodes:
        if not node.is_byzantine:
            for faults in node.all_endpoint_faults:
                faults.latency_s = random.choice(ENDPOINT_LATENCIES_S)
            delay_s = random.choice(BUS_LATENCIES_S)
            node.link.delay_s = delay_s, delay_s


async def _register(world: SimulatedNetwork, *works: CompiledWorkflow) -> list[WorkflowId]:
    for work in works:
        world.ledger.send(RegisterWorkflow(work.definition), ADMIN)
    await asyncio.sleep(2 * BLOCK_S)
    ids = {known.definition_hash: key for key, known in world.ledger.latest_block.state.workflows.items()}
    return [ids[work.definition_hash] for work in works]


async def run_payouts(world: SimulatedNetwork) -> None:
    """Skip to the at-cost vault's payouts and past their corrections, and check the pay. Operators send nothing."""
    vault = world.checker.vault
    random = seeded_random(world.seed, "payouts")
    for agent in world.agents:
        await agent.stop()
    if vault.absentees:
        await asyncio.sleep(COUNTING_S)
    for aggregator in world.aggregators:
        if random.random() < RESTART_PROBABILITY:
            aggregator.kill(0)
    await _skip(PAYOUT_WAIT_S)
    await _wait_for_aggregators(vault.unpaid_pools)
    # An idle aggregator searches for the others' reports once an hour. A skip mines no blocks, so the first search can
    # come before the aggregator has seen or confirmed the report's block.
    for seconds in (HOUR_S, HOUR_S, CORRECTION_WAIT_S):
        if vault.open_reports():
            await _skip(seconds)
            await _wait_for_aggregators(vault.open_reports)
    # A late recount can have made a pool worth its payout.
    await _wait_for_aggregators(vault.unpaid_pools)
    world.checker.check_payouts()


async def _wait_for_aggregators(is_pending: Callable[[], object]) -> None:
    for _ in range(int(REACTION_S / BLOCK_S)):
        if not is_pending():
            return
        await asyncio.sleep(BLOCK_S)


async def _skip(seconds: int) -> None:
    cast("VirtualTimeLoop", asyncio.get_running_loop()).skip(seconds, grace_s=BLOCK_S)
    await asyncio.sleep(2 * BLOCK_S)
