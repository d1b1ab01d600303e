"""Chooses the block as of which a handler reads the chain.

Operators work at different moments, and where they have to agree, all must read as of one block. So it is the one in
which the phase's attempt started; of a CONDITIONAL phase, the one with the time, event or trigger that it waited for.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from agent.checks import Evidence
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.block_ranges import in_ranges
from hourglass.chain.port import Chain, ChainLog, PhaseView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.identifiers import WORD_BYTES, BlockNumber, ChainTime
from hourglass.workflow.phases import PLANS
from hourglass.workflow.trigger_conditions import (
    AllOf,
    AnyOf,
    BlockThreshold,
    ChainEvent,
    Condition,
    ResultDelivered,
    TimeThreshold,
)

GUESSES = 8
"""Blocks come at a nearly even pace: after so many guesses by it, the rest is halved."""


@dataclass(frozen=True, slots=True)
class ReadBlock:
    """One block."""

    block: BlockNumber
    time: ChainTime


@dataclass(frozen=True, slots=True)
class ReadPoint:
    """A block and the chain on which a handler reads as of it."""

    chain: Chain
    at: ReadBlock
    confirmations: int = 0
    """So many blocks must stand on it before anything is read: a reorg would have others read something else."""


def newest(chain: Chain, view: PhaseView) -> ReadPoint:
    """The block in which the phase was last looked at, for whoever observes."""
    return ReadPoint(chain, ReadBlock(view.block, view.as_of))


def attempt_start(chain: Chain, view: PhaseView, confirmations: int) -> ReadPoint:
    """The block in which the attempt started, for whatever every operator has to compute alike."""
    return ReadPoint(chain, ReadBlock(view.started_block, view.started_at), confirmations)


async def read_point_of(
    slot: ObservationSlot, evidence: Evidence, chain: Chain, held_since: ReadBlock | None, confirmations: int
) -> ReadPoint | None:
    """The block for a phase's handler; None for a plain task, of which the mailbox tells no block. Raises ChainError.

    `held_since`: of a condition that operators watch, what `first_held` says.
    """
    view = evidence.view
    if slot.kind is ContractKind.TASK:
        return None
    if PLANS[view.phase_type].observes:
        return newest(chain, view)
    if evidence.phase.options.trigger_mode is TriggerMode.SOURCE:
        held_since = await _triggered(slot, chain)
    started = attempt_start(chain, view, confirmations)
    return started if held_since is None else replace(started, at=held_since)


async def _triggered(slot: ObservationSlot, chain: Chain) -> ReadBlock:
    """The block in which a source opened the gate, or the attempt's first if that found it open."""
    view = await chain.phase(slot.execution_id, slot.phase_index)
    if view is None:
        raise ChainError(Reason.UNKNOWN_EXECUTION)
    machine = load_contract("WorkflowStateMachine")
    topics = (
        machine.topic("ConditionalTriggerActivated"),
        slot.execution_id,
        slot.phase_index.to_bytes(WORD_BYTES, "big"),
    )

    async def read(first: BlockNumber, last: BlockNumber) -> tuple[ChainLog, ...]:
        return await chain.logs_matching(chain.state_machine, topics, first, last)

    async for _, logs in in_ranges(read, view.started_block, view.block, newest_first=True):
        if logs:
            return await _moment(logs[-1].block, chain)
    return ReadBlock(view.started_block, view.started_at)


async def first_held(
    condition: Condition, found: Mapping[ChainEvent, ChainLog], view: PhaseView, chain: Chain
) -> ReadBlock:
    """Since when a condition that holds may have held, the same whenever an operator looks. Raises ChainError.

    What operators see differently, as a watched price, counts from the attempt's start: nobody can tell its moment.
    `found`: the first log of each event that the condition waits for.
    """
    started, now = ReadBlock(view.started_block, view.started_at), ReadBlock(view.block, view.as_of)

    async def since(one: Condition) -> BlockNumber | None:
        """None: not yet."""
        match one:
            case AllOf(conditions):
                all_of = [await since(part) for part in conditions]
                known = [part for part in all_of if part is not None]
                return max(known) if len(known) == len(all_of) else None
            case AnyOf(conditions):
                any_of = [await since(part) for part in conditions]
                return min((part for part in any_of if part is not None), default=None)
            case TimeThreshold(when):
                found_at = await first_from(ChainTime(when), started, now, chain)
                return None if found_at is None else found_at.block
            case BlockThreshold(number):
                return BlockNumber(number) if number <= now.block else None
            case ChainEvent() | ResultDelivered(chain_id=None):
                log = found.get(one if isinstance(one, ChainEvent) else one.event)
                return None if log is None else log.block
            case _:
                return started.block

    block = await since(condition)
    return started if block is None or block <= started.block else await _moment(block, chain)


async def first_from(when: ChainTime, early: ReadBlock, late: ReadBlock, chain: Chain) -> ReadBlock | None:
    """The first block with this timestamp or a later one, from `early` to `late`; None: there is none yet."""
    if when <= early.time:
        return early
    if when > late.time:
        return None
    guesses = 0
    while late.block - early.block > 1:
        # `early` is before it, `late` is it or after it.
        blocks, seconds = late.block - early.block, late.time - early.time
        step = blocks // 2 if guesses >= GUESSES else (when - early.time) * blocks // seconds
        guesses += 1
        middle = await _moment(BlockNumber(early.block + min(max(step, 1), blocks - 1)), chain)
        if middle.time < when:
            early = middle
        else:
            late = middle
    return late


async def _moment(number: BlockNumber, chain: Chain) -> ReadBlock:
    block = await chain.block(number)
    if block is None:
        raise ChainError(Reason.ENDPOINT_LAGS, f"It does not have block {number} yet.")
    return ReadBlock(block.number, block.timestamp)
