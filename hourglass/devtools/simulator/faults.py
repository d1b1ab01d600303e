"""Applies and removes each kind of fault."""

import asyncio
from dataclasses import replace
from typing import Any

from aggregator.admission.control import PERIOD_S
from aggregator.admission.window import MIN_LIMIT, SEVERE_S
from hourglass.devtools.simulator.consumers import ACCEPTING_CONSUMER, CONSUMER_CODE, REVERTING_CONSUMER
from hourglass.devtools.simulator.crashes import CrashPoint
from hourglass.devtools.simulator.identities import operator_sets
from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.node import RESTART_S, SimulatedNode
from hourglass.devtools.simulator.plan import (
    ECONOMIC_ATTACKS,
    PERMANENT_FAULTS,
    REORG_DEPTHS,
    FaultKind,
    InjectedFault,
    choose_byzantine_operators,
    choose_leaving_operator,
    generate_stakes,
)
from hourglass.testing.fakes.bus import Faults
from hourglass.workflow.execution.events import PhaseCompleted

MAX_DROP_RATE = 0.3
MAX_DUPLICATE_RATE = 0.5
DELAY_S = (0.2, 0.6)
MAX_LAG_BLOCKS = 20
MAX_FALLBACK_LAG_BLOCKS = 8
"""A node tolerates a lag of five blocks, so a second endpoint is sometimes used and sometimes set aside."""
FEE_SPIKE_FACTOR = 10
MAX_HANDLER_DELAY_S = 30.0
CLOCK_SKEWS_S = (-3_600.0, -5.0, 5.0, 50.0, 3_600.0)
"""Possible offsets of a skewed clock, in seconds. Positive values run ahead."""
MAX_OUTAGE_S = 5.0
"""The maximum duration of an outage of all nodes. The outage is short enough for the nodes to resume their open phases.
"""
STALE_JOURNAL_AGE_S = 75.0
"""The age in seconds beyond which an agent considers its journal outdated."""
MAX_BLOCKS_BEFORE_REORG = 3
"""Maximum number of blocks between a phase's completion and the reorg that removes it."""
COMPLETION_TIMEOUT_S = 30.0
"""How long to wait for a phase's completion."""
RATED_CONCURRENCY = 1
"""The number of concurrent executions that a simulated network must be able to handle. To overload the network, a burst
adds twice this number.
"""


async def inject_fault(world: SimulatedNetwork, fault: InjectedFault) -> None:
    """Apply a fault, wait for its duration, and remove it."""
    world.trace.record("fault", fault)
    if world.own_tables is not None and await world.own_tables.inject_fault(
        fault, world.final_block, lambda: world.on_chain_changed("reorg")
    ):
        return
    node = world.nodes[fault.target % len(world.nodes)]
    agent = world.agents[fault.target % len(world.agents)]
    hub = world.hub
    ledger = world.ledger

    async def set_during_fault(target: object, attribute: str, faulty: object, normal: object) -> None:
        setattr(target, attribute, faulty)
        await asyncio.sleep(fault.lasts_s)
        setattr(target, attribute, normal)

    match fault.kind:
        case FaultKind.AGENT_KILLED:
            agent.kill(fault.lasts_s)
        case FaultKind.AGGREGATOR_KILLED:
            world.aggregators[fault.target % len(world.aggregators)].kill(fault.lasts_s)
        case FaultKind.ALL_KILLED:
            for victim in world.nodes:
                victim.kill(min(fault.lasts_s, MAX_OUTAGE_S))
        case FaultKind.KILLED_IN_A_STEP:
            node.schedule_crash(
                node.crash_points[int(fault.force * len(node.crash_points)) % len(node.crash_points)]
            )
        case FaultKind.CRASH_LOOP:
            await _crash_loop(world, fault.lasts_s)
        case FaultKind.BUS_DOWN:
            await set_during_fault(hub, "up", False, True)
        case FaultKind.BUS_EMPTIED:
            hub.wipe()
        case FaultKind.STREAM_DELETED:
            names = sorted(hub.streams)
            if names:
                hub.delete_stream(names[fault.target % len(names)])
        case FaultKind.CONSUMER_DELETED:
            names = sorted(name for stream in hub.streams.values() for name in stream.durables)
            if names:
                hub.delete_durable_consumer(names[fault.target % len(names)])
        case FaultKind.MESSAGES_LOST:
            hub.faults = replace(hub.faults, drop=MAX_DROP_RATE * fault.force)
            await asyncio.sleep(fault.lasts_s)
            hub.faults = replace(hub.faults, drop=0.0)
        case FaultKind.MESSAGES_REPEATED:
            hub.faults = replace(hub.faults, duplicate=MAX_DUPLICATE_RATE * fault.force)
            await asyncio.sleep(fault.lasts_s)
            hub.faults = replace(hub.faults, duplicate=0.0)
        case FaultKind.MESSAGES_DELAYED:
            await set_during_fault(node.link, "delay_s", DELAY_S, (0.0, 0.0))
        case FaultKind.CANNOT_SEND:
            await set_during_fault(node.link, "can_send", False, True)
        case FaultKind.CANNOT_HEAR:
            await set_during_fault(node.link, "can_receive", False, True)
        case FaultKind.BUS_DISK_FULL:
            await set_during_fault(hub, "full", True, False)
        case FaultKind.JOURNAL_RESTORED:
            agent.kill(fault.lasts_s)
            agent.disk.restore(asyncio.get_running_loop().time() - STALE_JOURNAL_AGE_S)
        case FaultKind.JOURNAL_LOST:
            agent.kill(fault.lasts_s)
            agent.disk.restore(float("-inf"))
        case FaultKind.ALL_REPLACED:
            for victim in world.nodes:
                victim.kill(min(fault.lasts_s, MAX_OUTAGE_S))
                victim.disk.restore(float("-inf"))
            await _make_handlers_nondeterministic(world, MAX_OUTAGE_S + fault.lasts_s)
        case FaultKind.JOURNAL_DISK_FULL:
            await set_during_fault(agent.disk, "full", True, False)
        case FaultKind.ENDPOINT_FAILS:
            await set_during_fault(node.endpoint_faults, "failure_rate", fault.force, 0.0)
        case FaultKind.ENDPOINT_STALLS:
            await set_during_fault(node.endpoint_faults, "stalls", True, False)
        case FaultKind.ENDPOINT_LAGS:
            await set_during_fault(node.endpoint_faults, "lag", 1 + int(MAX_LAG_BLOCKS * fault.force), 0)
        case FaultKind.FAILOVER:
            await _fail_over(world, fault)
        case FaultKind.REORG:
            _reorg(world, fault)
        case FaultKind.PROGRESS_UNDONE:
            await _reorg_completed_phase(world, fault)
        case FaultKind.NEW_TABLE:
            tables = ledger.latest_block.state.tables
            chosen = sorted(tables)[fault.target % len(tables)]
            latest = tables[chosen][-1]
            ledger.publish_table(chosen, latest.operators, latest.max_staleness_s)
            world.on_chain_changed("table")
        case FaultKind.OPERATOR_LEAVES:
            await _leave_and_join(world, fault)
        case FaultKind.TRANSACTIONS_DROPPED:
            await set_during_fault(ledger, "drop_transactions", True, False)
        case FaultKind.FEES_SPIKE:
            # Fee spikes may overlap. Multiplying and dividing restores the normal fee when the last spike ends.
            ledger.base_fee_wei *= FEE_SPIKE_FACTOR
            await asyncio.sleep(fault.lasts_s)
            ledger.base_fee_wei //= FEE_SPIKE_FACTOR
        case FaultKind.NONCE_TAKEN:
            world.consume_nonce_externally(fault.target)
        case FaultKind.CONTRACT_REFUSES:
            ledger.code[ACCEPTING_CONSUMER] = CONSUMER_CODE[REVERTING_CONSUMER]
            await asyncio.sleep(fault.lasts_s)
            ledger.code.update(CONSUMER_CODE)
        case FaultKind.CONTRACT_MISSING:
            ledger.code.pop(ACCEPTING_CONSUMER, None)
            await asyncio.sleep(fault.lasts_s)
            ledger.code.update(CONSUMER_CODE)
        case FaultKind.SLOW_HANDLER:
            await set_during_fault(node, "handler_delay_s", MAX_HANDLER_DELAY_S * fault.force, 0.0)
        case FaultKind.CLOCK_WRONG:
            await set_during_fault(
                node,
                "clock_ahead_s",
                CLOCK_SKEWS_S[int(fault.force * len(CLOCK_SKEWS_S)) % len(CLOCK_SKEWS_S)],
                0.0,
            )
        case FaultKind.HANDLER_WAVERS:
            await _make_handlers_nondeterministic(world, fault.lasts_s)
        case FaultKind.BURST:
            async with asyncio.TaskGroup() as group:
                for _ in range(2 * RATED_CONCURRENCY):
                    group.create_task(world.execute())
                await _overload(world, fault.lasts_s, places=round(fault.force))
        case FaultKind.FALSE_START if world.services is not None:
            world.services.start_for_fake_event(fault.force)
        case FaultKind.EARLY_START if world.opponents is not None:
            await world.opponents.start_before_event(fault.force)
        case FaultKind.STRANGERS_RESULTS if world.opponents is not None:
            world.opponents.deliver_out_of_order(world.workflows[fault.target % len(world.workflows)])
        case FaultKind.OWNER_CHEATS if world.opponents is not None:
            world.opponents.evade_reimbursement()
        case FaultKind.INSURED_CHEATS if world.opponents is not None:
            world.opponents.attempt_insurance_fraud()
        case kind:
            # Permanent faults are never scheduled, and the attacks on schedules need schedules.
            assert kind in {*PERMANENT_FAULTS, *ECONOMIC_ATTACKS, FaultKind.FALSE_START}, (
                f"{kind} has no effect"
            )


def clear_faults(world: SimulatedNetwork) -> None:
    """Clear all active faults and cancel planned crashes. Killed nodes restart on their own."""
    world.hub.up = True
    world.hub.full = False
    world.hub.faults = Faults()
    world.ledger.drop_transactions = world.is_overloaded = False
    world.ledger.code.update(CONSUMER_CODE)
    if world.destination_chain is not None:
        world.destination_chain.clear_faults()
    if world.own_tables is not None:
        world.own_tables.clear_faults()
    for node in world.nodes:
        _clear_node_faults(node)


def _clear_node_faults(node: SimulatedNode) -> None:
    node.link.can_send = node.link.can_receive = True
    node.link.delay_s = (0.0, 0.0)
    for faults in node.all_endpoint_faults:
        faults.clear()
    node.disk.full = False
    node.handler_delay_s = node.clock_ahead_s = 0.0
    node.is_nondeterministic = False
    node.cancel_scheduled_crash()


async def _fail_over(world: SimulatedNetwork, fault: InjectedFault) -> None:
    pairs = [node.all_endpoint_faults for node in world.nodes if node.fallback_faults is not None]
    if not pairs:
        return
    first, second = pairs[fault.target % len(pairs)]
    first.failure_rate = fault.force
    second.lag = 1 + fault.target % MAX_FALLBACK_LAG_BLOCKS
    await asyncio.sleep(fault.lasts_s)
    first.failure_rate = 0.0
    second.lag = 0


async def _leave_and_join(world: SimulatedNetwork, fault: InjectedFault) -> None:
    leaving = choose_leaving_operator(world.plan, world.seed, generate_stakes(world.plan, world.seed))
    if leaving is None:
        return
    operator_set = operator_sets()[fault.target % len(operator_sets())]
    first = world.ledger.latest_block.state.tables[operator_set][0]
    others: Any = [member for index, member in enumerate(first.operators) if index != leaving]
    world.ledger.publish_table(operator_set, others, first.max_staleness_s)
    world.on_chain_changed("table")
    await asyncio.sleep(fault.lasts_s)
    everyone: Any = [*others, first.operators[leaving]]
    world.ledger.publish_table(operator_set, everyone, first.max_staleness_s)
    world.on_chain_changed("table")


def _reorg(world: SimulatedNetwork, fault: InjectedFault) -> None:
    depth = REORG_DEPTHS[int(fault.force * len(REORG_DEPTHS)) % len(REORG_DEPTHS)]
    # Never reorg the setup blocks, which hold the operator tables and workflows.
    deepest = world.ledger.head.number - world.final_block
    if deepest < 1:
        return
    kept = fault.target % 2 == 0
    world.ledger.reorg(min(depth, deepest), keep_transactions=kept)
    world.on_chain_changed("reorg")


async def _reorg_completed_phase(world: SimulatedNetwork, fault: InjectedFault) -> None:
    """Wait for a phase to complete, and then remove its block with a reorg. Optionally, the nodes get time to see the
    block first.
    """
    first = world.ledger.head.number + 1
    for _ in range(int(COMPLETION_TIMEOUT_S / BLOCK_S)):
        await asyncio.sleep(BLOCK_S)
        if (completed := _find_completion_block(world, first)) is not None:
            break
    else:
        return
    await asyncio.sleep(fault.force * MAX_BLOCKS_BEFORE_REORG * BLOCK_S)
    depth = world.ledger.head.number - completed + 1
    # Another reorg may have removed it already.
    if depth >= 1:
        world.ledger.reorg(depth)
        world.on_chain_changed("progress undone")


def _find_completion_block(world: SimulatedNetwork, first: int) -> int | None:
    """Return the number of the first block at or after `first` in which a phase completed, or None."""
    for mined in world.ledger.stored_blocks(first, world.ledger.head.number):
        if any(isinstance(logged.event, PhaseCompleted) for logged in mined.events):
            return mined.header.number
    return None


async def _overload(world: SimulatedNetwork, lasts_s: float, places: int) -> None:
    """Hold the aggregators' windows at `places`. Simulated work takes no CPU time, so it causes no queue itself."""
    world.is_overloaded = True
    for limit in (*[places] * int(lasts_s / PERIOD_S), MIN_LIMIT):
        for admission in world.admissions:
            admission.window.adapt(2 * SEVERE_S, MIN_LIMIT, 0, asyncio.get_running_loop().time())
            admission.window.limit = limit
        await asyncio.sleep(PERIOD_S)


async def _crash_loop(world: SimulatedNetwork, lasts_s: float) -> None:
    for _ in range(1 + int(lasts_s / RESTART_S)):
        for node in world.agents:
            # A node's first journal write is only a heartbeat. Arm the crash afterwards, so that it can hit a
            # signature.
            if node.crash_point_counts[CrashPoint.AFTER_WRITE]:
                node.schedule_crash(CrashPoint.AFTER_WRITE)
        await asyncio.sleep(RESTART_S)
    for node in world.agents:
        node.cancel_scheduled_crash()


async def _make_handlers_nondeterministic(world: SimulatedNetwork, lasts_s: float) -> None:
    weights = generate_stakes(world.plan, world.seed)
    byzantine = sum(weights[index] for index in choose_byzantine_operators(world.plan, world.seed, weights))
    leaving = choose_leaving_operator(world.plan, world.seed, weights)
    least_total = sum(weights) - (0 if leaving is None else weights[leaving])
    for node, weight in zip(world.agents, weights, strict=True):
        # Skip operators that form a quorum with the Byzantine operators: any result they sign would be certified.
        node.is_nondeterministic = 3 * (weight + byzantine) < 2 * least_total
    await asyncio.sleep(lasts_s)
    for node in world.agents:
        node.is_nondeterministic = False
