"""Lets replayed handlers read the chain at the same block as in the original run.

Recordings do not include the state of other contracts, so the RPC endpoint must still have the state of that block.
"""

from contextlib import suppress
from dataclasses import dataclass, field, replace

from agent.conditions.condition import ConditionMet, reconstruct_condition_met
from agent.conditions.event_search import SearchCache
from agent.conditions.remote_deliveries import AlwaysDelivered
from agent.conditions.timed_waits import TimedWaits
from agent.handlers import Handlers, Invocation
from agent.reading.other_chains import OtherChains
from agent.reading.read_point import ReadBlock, first_block_at_or_after, read_point_of
from agent.rules.checks import Identity
from hourglass.chain.executions.starting_event import find_starting_event, locate_starting_event
from hourglass.chain.port import Chain
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime
from hourglass.workflow.phases import PLANS
from hourglass.workflow.starting_event import decode_event_payload, encode_full_event_payload


@dataclass(frozen=True, slots=True)
class HistoricalChain:
    """Access to the historical state of the chain on which an execution was recorded."""

    chain: Chain
    deliveries: Address | None = None
    """The address of the `Deliveries` contract, needed for phases that wait for a delivery."""
    others: OtherChains = field(default_factory=dict)

    async def add_chain_context(
        self, code: Invocation, ended_at: ChainTime, me: Identity, handlers: Handlers
    ) -> Invocation:
        """Return a copy of `code` that sees the same chain data as in the original run. Raises `ChainError` or
        `HandlerError`.

        The copy gets the data that the phase waited for, and the block at which the handler reads the chain. A
        recording stores only timestamps, so the block numbers are looked up on the chain.
        """
        event = decode_event_payload(code.request.payload)
        located = None
        # An endpoint may have pruned the event's receipt. Only a handler that reads its position then fails.
        with suppress(ChainError):
            located = None if event is None else await locate_starting_event(self.chain, event)
        snapshot = replace(code.snapshot, event_position=None if located is None else located[1])
        code = replace(code, snapshot=snapshot, other_chains=self.others)
        evidence = code.snapshot
        phase = code.snapshot.phase
        began = await self._find_block_at_time(evidence.view.started_at)
        ended = await self._find_block_at_time(ended_at)
        view = replace(evidence.view, started_block=began.block, block=ended.block, as_of=ended.time)
        past_evidence = replace(evidence, view=view)
        met = ConditionMet()
        if PLANS[phase.phase_type].gated and phase.options.trigger_mode is TriggerMode.OPERATORS:
            identity = replace(me, deliveries=self.deliveries)
            past_code = replace(code, snapshot=past_evidence)
            waits = TimedWaits(
                self.chain, handlers, replace(identity, confirmations=0), SearchCache(AlwaysDelivered())
            )
            if isinstance(outcome := await waits.evaluate(past_code), ConditionMet):
                met = outcome
            else:
                met = await reconstruct_condition_met(past_code, self.chain, handlers, identity)
        point = await read_point_of(code.request.slot, past_evidence, self.chain, met.held_since, 0)
        return replace(code, read_point=point, awaited=met.awaited)

    async def _find_block_at_time(self, timestamp: ChainTime) -> ReadBlock:
        """Return the first block at or after the timestamp, or the head block if there is none."""
        number = await self.chain.start_block()
        head = await self.chain.head()
        first = await self.chain.block(BlockNumber(number))
        if first is None:
            raise ChainError(Reason.STATE_UNAVAILABLE, f"The endpoint has no block {number}.")
        early = ReadBlock(first.number, first.timestamp)
        late = ReadBlock(head.number, head.timestamp)
        return await first_block_at_or_after(timestamp, early, late, self.chain) or late


async def resolve_hashed_payload(payload: bytes, past: HistoricalChain | None) -> bytes | None:
    """Return the full payload of an execution that was started with only the hash of an event's data, or as a retry.

    The event's data is read from the chain. Raises `ChainError` if that fails. Returns None for any other kind of
    payload.
    """
    event = decode_event_payload(payload)
    if event is None or not (event.is_by_hash or event.is_retry):
        return None
    starting_event = None if past is None else await find_starting_event(past.chain, event)
    if starting_event is None:
        detail = "The recording has only the hash of the event, or of the retried execution, in its payload"
        raise ChainError(
            Reason.STATE_UNAVAILABLE, f"{detail}: pass --network to read the event from the chain."
        )
    return encode_full_event_payload(starting_event[0])
