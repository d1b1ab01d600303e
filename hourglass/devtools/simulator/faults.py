"""Applies and removes each kind of fault."""

import asyncio
from dataclasses import replace

from hourglass.devtools.simulator.crashes import CrashPoint
from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.node import RESTART_S, SimulatedNode
from hourglass.devtools.simulator.plan import DEPTHS, FaultKind, InjectedFault, liars, stakes
from hourglass.testing.fakes.bus import Faults
from hourglass.workflow.events import PhaseCompleted

MOST_LOST = 0.3
MOST_REPEATED = 0.5
DELAY_S = (0.2, 0.6)
MOST_LAG = 20
FEE_RISE = 10
SLOWEST_S = 30.0
CLOCKS_S = (-3_600.0, -5.0, 5.0, 50.0, 3_600.0)
"""Possible offsets of a skewed clock, in seconds. Positive values run ahead."""
POWER_BACK_S = 5.0
"""Maximum downtime when all nodes are killed. It is short, so nodes resume open phases from their journals."""
TRUSTED_S = 75.0
"""Age beyond which an agent treats its journal as stale: the freshness limit plus the heartbeat interval."""
MOST_SEEN = 3
"""Maximum number of blocks between a phase's completion and the reorg that removes it."""
PROGRESS_S = 30.0
"""How long to wait for a phase's completion."""
RATED = 1
"""Number of concurrent executions that every simulated network can handle. A burst adds twice as many."""


async def strike(world: SimulatedNetwork, fault: InjectedFault) -> None:
    """Apply a fault, wait for its duration, and remove it."""
    world.trace.note("fault", fault)
    node = world.nodes[fault.target % len(world.nodes)]
    agent = world.agents[fault.target % len(world.agents)]
    hub, ledger = world.hub, world.ledger
    match fault.kind:
        case FaultKind.AGENT_KILLED:
            agent.kill(fault.lasts_s)
        case FaultKind.AGGREGATOR_KILLED:
            world.aggregators[fault.target % len(world.aggregators)].kill(fault.lasts_s)
        case FaultKind.ALL_KILLED:
            for victim in world.nodes:
                victim.kill(min(fault.lasts_s, POWER_BACK_S))
        case FaultKind.KILLED_IN_A_STEP:
            node.arm(node.steps[int(fault.force * len(node.steps)) % len(node.steps)])
        case FaultKind.CRASH_LOOP:
            await _crash_again_and_again(world, fault.lasts_s)
        case FaultKind.BUS_DOWN:
            hub.up = False
            await asyncio.sleep(fault.lasts_s)
            hub.up = True
        case FaultKind.BUS_EMPTIED:
            hub.wipe()
        case FaultKind.STREAM_DELETED:
            names = sorted(hub.streams)
            if names:
                hub.delete_stream(names[fault.target % len(names)])
        case FaultKind.CONSUMER_DELETED:
            names = sorted(name for stream in hub.streams.values() for name in stream.durables)
            if names:
                hub.delete_durable(names[fault.target % len(names)])
        case FaultKind.MESSAGES_LOST:
            hub.faults = replace(hub.faults, drop=MOST_LOST * fault.force)
            await asyncio.sleep(fault.lasts_s)
            hub.faults = replace(hub.faults, drop=0.0)
        case FaultKind.MESSAGES_REPEATED:
            hub.faults = replace(hub.faults, duplicate=MOST_REPEATED * fault.force)
            await asyncio.sleep(fault.lasts_s)
            hub.faults = replace(hub.faults, duplicate=0.0)
        case FaultKind.MESSAGES_DELAYED:
            node.link.delay_s = DELAY_S
            await asyncio.sleep(fault.lasts_s)
            node.link.delay_s = (0.0, 0.0)
        case FaultKind.CANNOT_SEND:
            node.link.sends = False
            await asyncio.sleep(fault.lasts_s)
            node.link.sends = True
        case FaultKind.CANNOT_HEAR:
            node.link.hears = False
            await asyncio.sleep(fault.lasts_s)
            node.link.hears = True
        case FaultKind.BUS_DISK_FULL:
            hub.full = True
            await asyncio.sleep(fault.lasts_s)
            hub.full = False
        case FaultKind.JOURNAL_RESTORED:
            agent.kill(fault.lasts_s)
            agent.disk.restore(asyncio.get_running_loop().time() - TRUSTED_S)
        case FaultKind.JOURNAL_LOST:
            agent.kill(fault.lasts_s)
            agent.disk.restore(float("-inf"))
        case FaultKind.ALL_REPLACED:
            for victim in world.nodes:
                victim.kill(min(fault.lasts_s, POWER_BACK_S))
                victim.disk.restore(float("-inf"))
            await _waver(world, POWER_BACK_S + fault.lasts_s)
        case FaultKind.JOURNAL_DISK_FULL:
            agent.disk.full = True
            await asyncio.sleep(fault.lasts_s)
            agent.disk.full = False
        case FaultKind.ENDPOINT_FAILS:
            node.wire.fails = fault.force
            await asyncio.sleep(fault.lasts_s)
            node.wire.fails = 0.0
        case FaultKind.ENDPOINT_STALLS:
            node.wire.stalls = True
            await asyncio.sleep(fault.lasts_s)
            node.wire.stalls = False
        case FaultKind.ENDPOINT_LAGS:
            node.wire.lag = 1 + int(MOST_LAG * fault.force)
            await asyncio.sleep(fault.lasts_s)
            node.wire.lag = 0
        case FaultKind.REORG:
            _reorg(world, fault)
        case FaultKind.PROGRESS_UNDONE:
            await _undo_progress(world, fault)
        case FaultKind.NEW_TABLE:
            tables = ledger.newest.state.tables
            chosen = sorted(tables)[fault.target % len(tables)]
            latest = tables[chosen][-1]
            ledger.publish_table(chosen, latest.operators, latest.max_staleness_s)
            world.looked("table")
        case FaultKind.TRANSACTIONS_DROPPED:
            ledger.drop_transactions = True
            await asyncio.sleep(fault.lasts_s)
            ledger.drop_transactions = False
        case FaultKind.FEES_SPIKE:
            # Fee spikes may overlap. Multiplying and dividing restores the normal fee when the last spike ends.
            ledger.base_fee_wei *= FEE_RISE
            await asyncio.sleep(fault.lasts_s)
            ledger.base_fee_wei //= FEE_RISE
        case FaultKind.NONCE_TAKEN:
            world.take_nonce(fault.target)
        case FaultKind.CONTRACT_REFUSES:
            world.consumers.refuse()
            await asyncio.sleep(fault.lasts_s)
            world.consumers.mend()
        case FaultKind.CONTRACT_MISSING:
            world.consumers.vanish()
            await asyncio.sleep(fault.lasts_s)
            world.consumers.mend()
        case FaultKind.SLOW_HANDLER:
            node.handler_s = SLOWEST_S * fault.force
            await asyncio.sleep(fault.lasts_s)
            node.handler_s = 0.0
        case FaultKind.CLOCK_WRONG:
            node.clock_ahead_s = CLOCKS_S[int(fault.force * len(CLOCKS_S)) % len(CLOCKS_S)]
            await asyncio.sleep(fault.lasts_s)
            node.clock_ahead_s = 0.0
        case FaultKind.HANDLER_WAVERS:
            await _waver(world, fault.lasts_s)
        case FaultKind.BURST:
            async with asyncio.TaskGroup() as group:
                for _ in range(2 * RATED):
                    group.create_task(world.execute())
        case FaultKind.FALSE_START:
            if world.services is not None:
                world.services.start_falsely(fault.force)
        case FaultKind.EARLY_START:
            if world.opponents is not None:
                await world.opponents.start_early(fault.force)
        case FaultKind.STRANGERS_RESULTS:
            if world.opponents is not None:
                world.opponents.bring_results(world.workflows[fault.target % len(world.workflows)])
        case FaultKind.OWNER_CHEATS:
            if world.opponents is not None:
                world.opponents.cheat_starters()
        case FaultKind.INSURED_CHEATS:
            if world.opponents is not None:
                world.opponents.claim()
        case FaultKind.OPERATOR_LIES | FaultKind.AGGREGATOR_LIES | FaultKind.SCHEDULES | FaultKind.WORKLOADS:
            pass  # these are active from the start


def mend(world: SimulatedNetwork) -> None:
    """Clear all active faults and cancel planned crashes. Killed nodes restart on their own."""
    world.hub.up, world.hub.full, world.hub.faults = True, False, Faults()
    world.ledger.drop_transactions = False
    world.consumers.mend()
    if world.second is not None:
        world.second.mend()
    for node in world.nodes:
        _mend_node(node)


def _mend_node(node: SimulatedNode) -> None:
    node.link.sends = node.link.hears = True
    node.link.delay_s = (0.0, 0.0)
    node.wire.mend()
    node.disk.full = False
    node.handler_s = node.clock_ahead_s = 0.0
    node.wavers = False
    node.disarm()


def _reorg(world: SimulatedNetwork, fault: InjectedFault) -> None:
    depth = DEPTHS[int(fault.force * len(DEPTHS)) % len(DEPTHS)]
    # Never reorg the setup blocks, which hold the operator tables and workflows.
    deepest = world.ledger.head.number - world.final_block
    if deepest < 1:
        return
    kept = fault.target % 2 == 0
    world.ledger.reorg(min(depth, deepest), keep_transactions=kept)
    world.looked("reorg")


async def _undo_progress(world: SimulatedNetwork, fault: InjectedFault) -> None:
    """Wait for a phase to complete, optionally let the nodes see it, then reorg out its block."""
    first = world.ledger.head.number + 1
    completed = None
    for _ in range(int(PROGRESS_S / BLOCK_S)):
        await asyncio.sleep(BLOCK_S)
        completed = _completed_since(world, first)
        if completed is not None:
            break
    if completed is None:
        return
    await asyncio.sleep(fault.force * MOST_SEEN * BLOCK_S)
    depth = world.ledger.head.number - completed + 1
    # Another reorg may have removed it already.
    if depth >= 1:
        world.ledger.reorg(depth)
        world.looked("progress undone")


def _completed_since(world: SimulatedNetwork, first: int) -> int | None:
    """Return the number of the first block at or after `first` in which a phase completed, or None."""
    for number in range(first, world.ledger.head.number + 1):
        mined = world.ledger.mined(number)
        if mined is not None and any(isinstance(logged.event, PhaseCompleted) for logged in mined.events):
            return number
    return None


async def _crash_again_and_again(world: SimulatedNetwork, lasts_s: float) -> None:
    for _ in range(1 + int(lasts_s / RESTART_S)):
        for node in world.agents:
            # A node's first journal write is only a heartbeat. Arm the crash afterwards, so that it can hit a
            # signature.
            if node.passed[CrashPoint.AFTER_WRITE]:
                node.arm(CrashPoint.AFTER_WRITE)
        await asyncio.sleep(RESTART_S)
    for node in world.agents:
        node.disarm()


async def _waver(world: SimulatedNetwork, lasts_s: float) -> None:
    weights = stakes(world.plan, world.seed)
    byzantine = sum(weights[index] for index in liars(world.plan, world.seed, weights))
    for node, weight in zip(world.agents, weights, strict=True):
        # Skip operators that form a quorum with the Byzantine operators: any result they sign would be certified.
        node.wavers = 3 * (weight + byzantine) < 2 * sum(weights)
    await asyncio.sleep(lasts_s)
    for node in world.agents:
        node.wavers = False
