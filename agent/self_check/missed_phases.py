"""Marks the agent as not ready after it has missed several consecutive phases.

A phase is missed if the agent refused it for a reason that the operator, the workflow author or the infrastructure must
fix. Transient reasons do not count, such as an unmet condition or a phase that ended while the agent was down. In a
phase that a release runs, only what the operator must fix counts, so that a broken release leaves the agent ready.

A phase is also missed if other operators completed it and this agent never received a request. Without this check, a
bus that drops all messages would look like an idle network. Phases that were never completed are ignored, because no
aggregator may have requested them.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from functools import partial

from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.port import Chain, ChainLog
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import HourglassError
from hourglass.reasons import UNINFORMATIVE_REASONS, Fault, Reason, reason_by_code
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Attempt,
    BlockNumber,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    Tick,
)
from messages.types import Attestation, Observation, Refusal

MAX_CONSECUTIVE_MISSES = 3
"""Number of consecutive unsigned phases or ticks that makes the agent not ready. A single miss may be incidental."""
MAX_TRACKED_SLOTS = 1_024
"""Maximum number of slots whose outcome is tracked. It should exceed the number of open slots, so that a resent request
is not counted as a new phase.
"""
MAX_TRACKED_ATTEMPTS = 8_192
"""Maximum number of phase attempts tracked between two polls, enough for more than 100 per second."""
MAX_BLOCKS = 10_000
"""Maximum number of blocks scanned after an RPC outage. Only the most recent phases matter."""

COUNTED_FAULTS = frozenset({Fault.OPERATOR, Fault.AUTHOR, Fault.WORLD})
TRANSIENT_REASONS = UNINFORMATIVE_REASONS | {Reason.BELOW_WATERMARK}

MACHINE = load_contract("WorkflowStateMachine")
STARTED = tuple(map(MACHINE.event_topic, ("PhaseStarted", "ConditionalTriggerSet")))
COMPLETED = MACHINE.event_topic("PhaseCompleted")

PhaseAttempt = tuple[ExecutionId, PhaseIndex, Attempt]


@dataclass(slots=True)
class MissedPhases:
    """Tracks which recent phases the agent signed, from its own responses and from on-chain completions."""

    chain: Chain
    _unsigned: BoundedCache[ObservationSlot, Reason | None] = field(
        default_factory=lambda: BoundedCache(MAX_TRACKED_SLOTS)
    )
    """The reason why each slot was not signed, or None if it was signed. Ordered by first response."""
    _release_slots: BoundedCache[ObservationSlot, None] = field(
        default_factory=lambda: BoundedCache(MAX_TRACKED_SLOTS)
    )
    _received: BoundedCache[PhaseAttempt, None] = field(
        default_factory=lambda: BoundedCache(MAX_TRACKED_ATTEMPTS)
    )
    _started: BoundedCache[PhaseAttempt, BlockNumber] = field(
        default_factory=lambda: BoundedCache(MAX_TRACKED_ATTEMPTS)
    )
    """Open attempts that started on-chain before the agent received any message about them, each with the block of its
    start. Only this operator's sets are tracked.
    """
    _completed: tuple[PhaseAttempt, ...] = ()
    """Attempts that the latest poll found completed by other operators. They count as missed only at the next poll,
    because a request may still be on its way.
    """
    _next_block: BlockNumber | None = None
    _has_signed: bool = False
    """True if the agent has signed since `is_only_ticking` was last called."""
    _has_new_attempt: bool = False
    """True if a message about a new attempt has arrived since the last poll."""

    def record_message(self, slot: ObservationSlot | Slot) -> None:
        """Record that a message about the slot was received."""
        attempt = slot.execution_id, slot.phase_index, slot.attempt
        self._has_new_attempt |= attempt not in self._received
        self._received[attempt] = None

    def is_only_ticking(self) -> bool:
        """Return True if the agent has signed since the last call, and only in attempts that the last poll knew.

        The bus and the endpoint then work, so a poll can wait. The next poll still covers every block.
        """
        has_signed = self._has_signed
        self._has_signed = False
        return has_signed and not (self._has_new_attempt or self._completed)

    def record_release(self, slot: ObservationSlot) -> None:
        """Record that a release runs the slot. Call this before recording the slot's refusal."""
        self._release_slots[slot] = None

    def record_response(self, response: Observation | Attestation | Refusal) -> None:
        """Record a response that the agent published."""
        match response:
            case Attestation():
                self._unsigned[response.slot.observation_slot] = None
                self._has_signed = True
            case Observation():
                # The handler works again. Whether a result gets signed also depends on other operators.
                if self._unsigned.get(response.slot) is not None:
                    del self._unsigned[response.slot]
            case Refusal():
                reason = reason_by_code(response.reason_code)
                if reason is Reason.NOT_A_MEMBER:
                    self._forget_misses(response.slot)
                elif reason is not None and _counts_as_miss(reason, response.slot in self._release_slots):
                    self._record_miss(response.slot, reason)

    def _forget_misses(self, slot: ObservationSlot) -> None:
        """Forget the misses of an attempt whose table lacks the operator. No later tick of it could clear them."""
        attempt = slot.execution_id, slot.phase_index, slot.attempt
        for missed, reason in list(self._unsigned.items()):
            if reason is not None and (missed.execution_id, missed.phase_index, missed.attempt) == attempt:
                del self._unsigned[missed]

    def _record_miss(self, slot: ObservationSlot, reason: Reason) -> None:
        """Record the slot as missed, unless it has already been signed."""
        if self._unsigned.get(slot, reason) is not None:
            self._unsigned[slot] = reason

    async def check_ready(self) -> None:
        """Raise HourglassError if the agent missed all of its most recent phases."""
        latest = list(self._unsigned.values())[-MAX_CONSECUTIVE_MISSES:]
        reasons = [reason for reason in latest if reason is not None]
        if len(reasons) == MAX_CONSECUTIVE_MISSES:
            raise HourglassError(
                reasons[-1], f"The agent has signed none of its latest {MAX_CONSECUTIVE_MISSES} phases."
            )

    async def poll(self, sets: Collection[OperatorSetId]) -> None:
        """Read the events since the last poll and record missed phases. Raises ChainError."""
        head = (await self.chain.head()).number
        first = BlockNumber(
            max(head + 1 if self._next_block is None else self._next_block, head - MAX_BLOCKS)
        )
        for attempt in [attempt for attempt in self._started if attempt in self._received]:
            del self._started[attempt]
        if self._started:
            completed = await self._scan((*STARTED, COMPLETED), first, head, sets)
        else:
            # A healthy agent has received nearly every start, so it can skip most of a busy chain's completions.
            await self._scan(STARTED, first, head, sets)
            earliest_start = min(self._started.values(), default=BlockNumber(head + 1))
            completed = await self._scan((COMPLETED,), earliest_start, head, sets)
        self._next_block = BlockNumber(max(first, head + 1))
        for attempt in self._completed:
            if attempt not in self._received:
                slot = ObservationSlot(self.chain.chain_id, self.chain.state_machine, *attempt, Tick(0))
                self._record_miss(slot, Reason.NOT_RECEIVED)
        self._completed = tuple(completed)
        self._has_new_attempt = False

    async def _scan(
        self, kinds: tuple[bytes, ...], first: BlockNumber, last: BlockNumber, sets: Collection[OperatorSetId]
    ) -> list[PhaseAttempt]:
        """Read these kinds of event. Track the starts that were not received, and return those that have completed."""
        completed = []
        read = partial(self.chain.logs_matching, self.chain.state_machine, (kinds,))
        async for _, logs in read_in_ranges(read, first, last):
            for log in logs:
                # Decoding every event of a busy chain would cost a tenth of the agent's CPU time.
                if log.topics[0] in STARTED:
                    attempt = _decode_attempt(log)
                    if attempt not in self._received and _decode_operator_set(log) in sets:
                        self._started[attempt] = log.block
                elif log.topics[0] == COMPLETED and (attempt := _decode_attempt(log)) in self._started:
                    del self._started[attempt]
                    completed.append(attempt)
        return completed


def _counts_as_miss(reason: Reason, is_release: bool) -> bool:
    # A release can end its own process. The check `workers` finds the crashes that the host causes.
    if is_release and (reason.fault in (Fault.AUTHOR, Fault.WORLD) or reason is Reason.PERFORMER_CRASHED):
        return False
    if reason is Reason.PERMANENT_ERROR:
        return False  # the handler works, and has judged its input
    # NOT_A_MEMBER does not count: streams keep an earlier table for days, and the check `operator sets` has the latest.
    return reason.fault in COUNTED_FAULTS and reason not in TRANSIENT_REASONS


def _decode_attempt(log: ChainLog) -> PhaseAttempt:
    """Decode the attempt from an event's first three fields: two indexed topics and the first data word."""
    _, execution, phase = log.topics
    attempt = int.from_bytes(log.data[:WORD_BYTES], "big")
    return ExecutionId(execution), PhaseIndex(int.from_bytes(phase, "big")), Attempt(attempt)


def _decode_operator_set(log: ChainLog) -> OperatorSetId | None:
    event = MACHINE.event(list(log.topics), log.data)
    return None if event is None else OperatorSetId(event[1]["avs"], event[1]["operatorSetId"])
