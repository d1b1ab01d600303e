"""Shows an arbiter which block a tick read, and checks a signer's defence that it read an orphaned block."""

from dataclasses import replace

from hourglass.avs.slashing.signed_values import Signable, SignedValue
from hourglass.chain.block_time import DatedBlock, require_block
from hourglass.chain.events.execution_events import events_of_execution
from hourglass.chain.port import Block, Chain
from hourglass.chain.reading.tick_blocks import TickBlock, TickBlockFinder
from hourglass.errors import ChainError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.identifiers import ChainTime
from hourglass.workflow.streams.series import decode_continuous_metadata, depth_of
from hourglass.workflow.streams.tick_clock import LEAD_S
from hourglass.workflow.streams.tick_depth import read_delay_s

OUTSIDE_ATTEMPTS = "The tick's time is outside the phase's attempts on this chain."


async def find_tick_block(chain: Chain, claim: Signable) -> TickBlock | str | None:
    """Return a tick's canonical block, or the reason why it is unknown. Return None if the value is not a tick.

    Forgers choose the tick's time, so a failed search must not prevent a ruling.
    """
    if claim.time is None or claim.phase is None:
        return None
    if not (depth := depth_of(claim.phase)):
        return (
            "The phase has no depth, so each signer read its own head block, which a reorg may have removed."
        )
    try:
        view = await chain.phase(claim.execution_id, claim.phase_index)
        if view is None or claim.time > view.deadline:
            return OUTSIDE_ATTEMPTS
        start: DatedBlock | None = DatedBlock(view.started_block, view.started_at)
        if claim.time < view.started_at:
            start = await _find_earlier_start(chain, claim, claim.time)
        if start is None:
            return OUTSIDE_ATTEMPTS
        return await TickBlockFinder(chain).find(start, DatedBlock(view.block, view.as_of), claim.time, depth)
    except ChainError as error:
        return str(error)


async def _find_earlier_start(chain: Chain, claim: Signable, time: ChainTime) -> DatedBlock | None:
    """Return the start of the attempt that was open at `time`."""
    for logged in reversed(await events_of_execution(chain, claim.execution_id)):
        event = logged.event
        if isinstance(event, PhaseStarted) and event.phase_index == claim.phase_index:
            header = await require_block(chain, logged.block)
            if header.timestamp <= time <= event.deadline:
                return DatedBlock(header.number, header.timestamp)
    return None


async def with_orphaned_block(
    chain: Chain, signed: SignedValue, cited: Block, child: Block | None = None
) -> SignedValue:
    """Return the value with the orphaned block that its signers cite, which excuses them.

    Raises ChainError, or RefusedError unless the tick could have read the block, and it or its child is orphaned.
    """
    claim = signed.claim
    if claim.time is None or claim.phase is None:
        raise RefusedError(
            Reason.EVIDENCE_VOID, f"Only a tick or an alarm has such a block, not this {claim.kind}."
        )
    plan = decode_continuous_metadata(claim.phase.metadata)
    tick_block = await find_tick_block(chain, claim)
    if isinstance(tick_block, TickBlock) and tick_block.header.hash == cited.hash:
        raise RefusedError(
            Reason.EVIDENCE_VOID, f"Block {cited.number} is canonical: judge the value by its state."
        )
    earliest = claim.time - read_delay_s(plan.depth) - LEAD_S
    latest = (
        tick_block.read_time
        if isinstance(tick_block, TickBlock)
        else claim.time + (0 if plan.depth else plan.interval_s)
    )
    if not earliest <= cited.timestamp <= latest:
        raise RefusedError(
            Reason.EVIDENCE_VOID,
            f"The cited block has the timestamp {cited.timestamp}, but the tick read a block from {earliest} to "
            f"{latest}.",
        )
    relied_on = [cited]
    if isinstance(tick_block, TickBlock):
        if tick_block.child_hash:
            relied_on.append(_require_child(cited, child, tick_block.read_time))
    elif plan.depth:
        relied_on.append(_require_child(cited, child, claim.time - read_delay_s(plan.depth)))
    for block in relied_on:
        if (await require_block(chain, block.number)).hash != block.hash:
            return replace(signed, orphaned_block=block.hash)
    raise RefusedError(
        Reason.EVIDENCE_VOID,
        f"Block {cited.number} is canonical, and no orphaned child made the tick read it.",
    )


def _require_child(cited: Block, child: Block | None, read_time: int) -> Block:
    if child is None or child.parent_hash != cited.hash or child.timestamp <= read_time:
        raise RefusedError(
            Reason.EVIDENCE_VOID,
            f"An honest agent reads block {cited.number} only if it has a child with a timestamp after {read_time}. "
            "Pass that child as --orphaned-child: the signers find it with `hourglass journal show --read-time`.",
        )
    return child
