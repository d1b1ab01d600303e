"""Does this agent sign? It is not ready once it has missed several phases in a row.

A phase is missed if it was refused for a reason that its operator, the author or the network has to mend. What nobody
has to mend does not count: an unmet condition, or a phase that was over when the agent came back.

A phase is also missed if others have completed it and its request never came: a bus that lets nothing through looks
just like a quiet day. A phase that nobody completed says nothing about this operator: perhaps no aggregator asked.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from functools import partial

from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.block_ranges import in_ranges
from hourglass.chain.port import Chain, ChainLog
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import HourglassError
from hourglass.reasons import NO_NEWS, Fault, Reason, reason_by_code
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

IN_A_ROW = 3
"""Phases or ticks without a signature: one alone may be an accident."""
MAX_ANSWERED = 1_024
"""More than are open at once, as a rule: an open phase is asked for again, and must not seem new."""
MAX_REMEMBERED = 8_192
"""Phase attempts: those between two looks, at more than 100 a second."""
MAX_BLOCKS = 10_000
"""What an agent reads at most after its endpoint was away: it is about the latest phases."""

COUNTS = frozenset({Fault.OPERATOR, Fault.AUTHOR, Fault.WORLD})
PASSES_BY_ITSELF = NO_NEWS | {Reason.BELOW_WATERMARK}

MACHINE = load_contract("WorkflowStateMachine")
STARTED = frozenset(map(MACHINE.topic, ("PhaseStarted", "ConditionalTriggerSet")))
COMPLETED = MACHINE.topic("PhaseCompleted")

PhaseAttempt = tuple[ExecutionId, PhaseIndex, Attempt]


@dataclass(slots=True)
class MissedPhases:
    """One agent's latest phases: by its answers, and by what was completed on-chain since its first look."""

    chain: Chain
    _unsigned: BoundedCache[ObservationSlot, Reason | None] = field(
        default_factory=lambda: BoundedCache(MAX_ANSWERED)
    )
    """Why each was not signed; None: it was. In the order in which they first had an answer."""
    _heard: BoundedCache[PhaseAttempt, None] = field(default_factory=lambda: BoundedCache(MAX_REMEMBERED))
    _started: BoundedCache[PhaseAttempt, None] = field(default_factory=lambda: BoundedCache(MAX_REMEMBERED))
    """In its sets, not heard of and not completed."""
    _completed: tuple[PhaseAttempt, ...] = ()
    """What the latest look found completed: a request may still be on its way."""
    _next: BlockNumber | None = None

    def heard(self, slot: ObservationSlot | Slot) -> None:
        """A message about it has come."""
        self._heard[slot.execution_id, slot.phase_index, slot.attempt] = None

    def answered(self, answer: Observation | Attestation | Refusal) -> None:
        """It has given this answer to the bus."""
        match answer:
            case Attestation():
                self._unsigned[answer.slot.observation_slot] = None
            case Observation():
                # It works again, but whether it signs depends on others, too.
                if self._unsigned.get(answer.slot) is not None:
                    del self._unsigned[answer.slot]
            case Refusal():
                reason = reason_by_code(answer.reason_code)
                if reason is not None and _counts(reason):
                    self._missed(answer.slot, reason)

    def _missed(self, slot: ObservationSlot, reason: Reason) -> None:
        """It has not signed there, so far."""
        if self._unsigned.get(slot, reason) is not None:
            self._unsigned[slot] = reason

    async def ask(self) -> None:
        """Raises HourglassError if it has signed none of its latest phases."""
        latest = list(self._unsigned.values())[-IN_A_ROW:]
        reasons = [one for one in latest if one is not None]
        if len(reasons) == IN_A_ROW:
            raise HourglassError(reasons[-1], f"It has signed none of its latest {IN_A_ROW} phases.")

    async def look(self, sets: Collection[OperatorSetId]) -> None:
        """Read what has happened since the last look, and note what was missed. Raises ChainError."""
        head = (await self.chain.head()).number
        first = BlockNumber(max(head + 1 if self._next is None else self._next, head - MAX_BLOCKS))
        completed: list[PhaseAttempt] = []
        read = partial(self.chain.logs_matching, self.chain.state_machine, ())
        async for _, logs in in_ranges(read, first, head):
            for log in logs:
                # Decoding every event of a busy chain would cost a tenth of the agent's CPU time.
                if log.topics[0] in STARTED:
                    if (attempt := _attempt_of(log)) not in self._heard and _set_of(log) in sets:
                        self._started[attempt] = None
                elif log.topics[0] == COMPLETED and (attempt := _attempt_of(log)) in self._started:
                    del self._started[attempt]
                    completed.append(attempt)
        self._next = BlockNumber(max(first, head + 1))
        for attempt in self._completed:
            if attempt not in self._heard:
                slot = ObservationSlot(self.chain.chain_id, self.chain.state_machine, *attempt, Tick(0))
                self._missed(slot, Reason.NOT_RECEIVED)
        self._completed = tuple(completed)


def _counts(reason: Reason) -> bool:
    return reason is Reason.NOT_A_MEMBER or (reason.fault in COUNTS and reason not in PASSES_BY_ITSELF)


def _attempt_of(log: ChainLog) -> PhaseAttempt:
    """The first three fields of each event about an attempt; only two of them are indexed."""
    _, execution, phase = log.topics
    attempt = int.from_bytes(log.data[:WORD_BYTES], "big")
    return ExecutionId(execution), PhaseIndex(int.from_bytes(phase, "big")), Attempt(attempt)


def _set_of(log: ChainLog) -> OperatorSetId | None:
    found = MACHINE.event(list(log.topics), log.data)
    return None if found is None else OperatorSetId(found[1]["avs"], found[1]["operatorSetId"])
