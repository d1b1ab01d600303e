"""Chooses the block at which a handler reads the chain.

Operators run a handler at different times, so they must read at the same block to compute the same result. By default
this is the block in which the attempt started. A CONDITIONAL phase uses the block that contains the time, event or
trigger that it waited for, or with `reads_at` the block in which a dependency started.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import assert_never

from agent.journal.block_log import BlockLog
from agent.rules.checks import ChainSnapshot
from agent.rules.signing_times import DatedPart
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.chain.block_time import DatedBlock
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block, Chain, ChainLog, ChainState, PhaseView
from hourglass.chain.reading.tick_blocks import TickBlock, TickBlockFinder
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    DataHash,
    DynamicCondition,
    HasResult,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
)
from hourglass.workflow.definition import TriggerMode, read_dependency_of
from hourglass.workflow.identifiers import WORD_BYTES, BlockNumber, ChainTime, Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import depth_of

MAX_INTERPOLATION_STEPS = 8
"""Number of interpolation steps when searching for a block by timestamp, before falling back to bisection."""
POLL_S = 0.5
"""Seconds between reads of the head while any tick waits. All ticks share these reads."""
WAIT_SHARE = 0.75
"""The share of the tick's remaining window that one wait may take. The refusal must reach the aggregators within the
window. They then repeat the request.
"""
MAX_WAIT_S = 15.0
"""The limit on one wait, however long the window is."""


@dataclass(frozen=True, slots=True)
class ReadBlock:
    """A block's number and timestamp."""

    block: BlockNumber
    time: ChainTime


@dataclass(frozen=True, slots=True)
class ReadPoint:
    """The chain client and the block that a handler uses for its chain reads."""

    chain: ChainState
    at: ReadBlock
    confirmations: int = 0
    """Number of confirmations that the block needs before a handler reads it. Waiting keeps a reorg from giving
    operators different state.
    """
    on_read: Callable[[], None] = field(default=lambda: None, compare=False)
    known_header: Block | None = field(default=None, compare=False)
    """A header that the agent has already fetched. It saves a request if it is the header of this block."""
    is_latest: bool = False
    """True if operators may read different blocks, because the handler makes an observation."""
    state_at: ReadBlock | None = None
    """A later block at which state is read, because endpoints may have pruned that of `at`."""


def latest_read_point(chain: Chain, view: PhaseView) -> ReadPoint:
    """Return the block at which the agent last read the phase's state.

    Handlers that produce observations read at this block, since observations may differ between operators.
    """
    return ReadPoint(chain, ReadBlock(view.block, view.as_of), is_latest=True)


def attempt_start_read_point(chain: Chain, view: PhaseView, confirmations: int) -> ReadPoint:
    """Return the block in which the attempt started. Used for results that all operators must compute identically."""
    return ReadPoint(chain, ReadBlock(view.started_block, view.started_at), confirmations)


async def read_point_of(
    slot: ObservationSlot,
    snapshot: ChainSnapshot,
    chain: Chain,
    held_since: ReadBlock | None,
    confirmations: int,
) -> ReadPoint | None:
    """Return the block at which a phase's handler reads the chain. Raises ChainError.

    Returns None for a TaskMailbox task, because the mailbox does not record a task's block. For a condition that
    operators evaluate off-chain, pass the result of `earliest_satisfied_block` as `held_since`.
    """
    view = snapshot.view
    if slot.kind is ContractKind.TASK:
        return None
    if PLANS[view.phase_type].observes:
        return latest_read_point(chain, view)
    if (index := read_dependency_of(snapshot.phase.metadata)) is not None:
        dependency = await chain.phase(slot.execution_id, index)
        if dependency is not None and dependency.started_block:
            return attempt_start_read_point(chain, dependency, confirmations)
        if snapshot.is_speculative:
            raise ChainError(Reason.NOT_AHEAD, f"The handler reads at phase {index}, which has not started.")
    if snapshot.phase.options.trigger_mode is TriggerMode.SOURCE:
        held_since = await _trigger_block(slot, chain)
    started = attempt_start_read_point(chain, view, confirmations)
    return started if held_since is None else replace(started, at=held_since)


async def _trigger_block(slot: ObservationSlot, chain: Chain) -> ReadBlock:
    """Return the block in which a trigger source activated the phase, or else the attempt's first block."""
    view = await chain.phase(slot.execution_id, slot.phase_index)
    if view is None:
        raise ChainError(Reason.UNKNOWN_EXECUTION)
    machine = load_contract("WorkflowStateMachine")
    topics = (
        machine.event_topic("ConditionalTriggerActivated"),
        slot.execution_id,
        slot.phase_index.to_bytes(WORD_BYTES, "big"),
    )
    read = partial(chain.logs_matching, chain.state_machine, topics)
    async for _, logs in read_in_ranges(read, view.started_block, view.block, newest_first=True):
        if logs:
            return await fetch_block(logs[-1].block, chain)
    return ReadBlock(view.started_block, view.started_at)


async def earliest_satisfied_block(
    condition: Condition, logs: Mapping[ChainEvent, ChainLog], view: PhaseView, chain: Chain
) -> ReadBlock:
    """Return the earliest block at which a currently true condition may have been true. Raises ChainError.

    The result does not depend on when an operator polls. Operators cannot agree on a block for off-chain data, such as
    a watched price, so such data is treated as holding since the attempt's start. `logs` holds the first log of each
    awaited event.
    """
    started = ReadBlock(view.started_block, view.started_at)
    now = ReadBlock(view.block, view.as_of)

    async def since(subcondition: Condition) -> BlockNumber | None:
        """Return the first block at which the condition held, or None if it does not hold yet."""
        match subcondition:
            case AllOf(conditions):
                all_of = [await since(part) for part in conditions]
                known = [part for part in all_of if part is not None]
                return max(known) if len(known) == len(all_of) else None
            case AnyOf(conditions):
                any_of = [await since(part) for part in conditions]
                return min((part for part in any_of if part is not None), default=None)
            case TimeThreshold(when):
                found_at = await first_block_at_or_after(ChainTime(when), started, now, chain)
                return None if found_at is None else found_at.block
            case BlockThreshold(number):
                return BlockNumber(number) if number <= now.block else None
            case ChainEvent() | ResultDelivered(chain_id=None):
                log = logs.get(subcondition if isinstance(subcondition, ChainEvent) else subcondition.event)
                return None if log is None else log.block
            case (
                Always()
                | PriceThreshold()
                | OracleValue()
                | DataHash()
                | MultiSig()
                | ResultCompare()
                | HasResult()
                | ResultDelivered()
                | CallReturnsTrue()
                | DynamicCondition()
                | Not()
            ):
                return started.block  # No log or header of this chain dates these.
            case _:
                assert_never(subcondition)

    block = await since(condition)
    return started if block is None or block <= started.block else await fetch_block(block, chain)


async def earliest_satisfied_time(
    parts: Iterable[DatedPart],
    logs: Mapping[ChainEvent, ChainLog],
    view: PhaseView,
    chain: Chain,
    confirmations: int,
) -> ChainTime | None:
    """Return the time since which all of a condition's `dated_parts` hold, or None if one does not hold yet.

    Thresholds hold at an unconfirmed block, which a reorg can replace with a much later one. A time threshold therefore
    gives its own time, and a block threshold that of the block which it confirms. Raises ChainError.
    """
    time = view.started_at
    block = view.started_block
    for part in parts:
        match part:
            case TimeThreshold(when) if when <= view.as_of:
                time = max(time, ChainTime(when))
            case BlockThreshold(number) if number <= view.block:
                block = max(block, BlockNumber(number - confirmations))
            case ResultDelivered() if part.event in logs:
                block = max(block, logs[part.event].block)
            case TimeThreshold() | BlockThreshold() | ResultDelivered():
                return None
            case _:
                assert_never(part)
    return time if block == view.started_block else max(time, (await fetch_block(block, chain)).time)


async def first_block_at_or_after(
    when: ChainTime, early: ReadBlock, late: ReadBlock, chain: Chain
) -> ReadBlock | None:
    """Return the first block from `early` to `late` whose timestamp is at least `when`, or None if there is none."""
    if when <= early.time:
        return early
    if when > late.time:
        return None
    guesses = 0
    while late.block - early.block > 1:
        # Invariant: early.time < when <= late.time.
        blocks = late.block - early.block
        seconds = late.time - early.time
        step = blocks // 2 if guesses >= MAX_INTERPOLATION_STEPS else (when - early.time) * blocks // seconds
        guesses += 1
        middle = await fetch_block(BlockNumber(early.block + min(max(step, 1), blocks - 1)), chain)
        if middle.time < when:
            early = middle
        else:
            late = middle
    return late


async def fetch_block(number: BlockNumber, chain: Chain) -> ReadBlock:
    """Return a block's number and time. Raises ChainError."""
    block = await chain.block(number)
    if block is None:
        raise ChainError(Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {number} yet.")
    return ReadBlock(block.number, block.timestamp)


class TickReads:
    """Waits for the block of each tick with a `depth`, and records the block before the handler reads it."""

    def __init__(self, chain: Chain, log: BlockLog) -> None:
        self._chain = chain
        self._finder = TickBlockFinder(chain)
        self._log = log
        self._head = CachedRead(self._read_head, POLL_S)

    async def _read_head(self) -> Block:
        return await self._chain.head()

    async def pin(self, tick: Tick, snapshot: ChainSnapshot, chain: Chain) -> tuple[ReadPoint, ChainSnapshot]:
        """Return the tick's read point on the handler's connection, and the snapshot with the time after the wait.

        Raises ChainError if the block is not known in time.
        """
        began = loop_time()
        pinned = await self._wait_for_block(tick, snapshot)
        await self._log.record(pinned)
        point = ReadPoint(
            chain, ReadBlock(pinned.header.number, pinned.header.timestamp), known_header=pinned.header
        )
        return point, replace(snapshot, clock=snapshot.tick_time + loop_time() - began)

    async def _wait_for_block(self, tick: Tick, snapshot: ChainSnapshot) -> TickBlock:
        view = snapshot.view
        schedule = snapshot.schedule
        start = DatedBlock(view.started_block, view.started_at)
        head = DatedBlock(view.block, view.as_of)
        until = loop_time() + min(MAX_WAIT_S, WAIT_SHARE * (schedule.close_time(tick) - snapshot.tick_time))
        has_polled = False
        while True:
            try:
                return await self._finder.find(start, head, schedule.due_time(tick), depth_of(snapshot.phase))
            except ChainError as error:
                is_temporary = error.reason in (Reason.ENDPOINT_LAGS, Reason.BLOCK_REPLACED)
                if not is_temporary or (has_polled and loop_time() + POLL_S > until):
                    raise
            if has_polled:  # the first head comes from the snapshot, which may be old
                await asyncio.sleep(POLL_S)
            latest = await self._head.read()
            has_polled = True
            head = DatedBlock(latest.number, latest.timestamp)
