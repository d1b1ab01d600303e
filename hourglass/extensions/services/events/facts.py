"""The on-chain facts about one event, before any judgement. This module does no I/O."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

from hourglass.common.keccak import keccak
from hourglass.extensions.schedules.contracts.port import EventSchedule
from hourglass.extensions.services.facts import Obstacle
from hourglass.workflow.call_marks import returns_calls
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted, PhaseStarted
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.execution.recovery import EventRun, Need
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    BlockNumber,
    ChainId,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.starting_event import LOGGED_TOPIC_COUNT, StartingEvent, is_phase_result_log
from hourglass.workflow.streams.actions import holds_calls, split_terms

ACCOUNT_DAYS = 62
"""The days before today that the account covers. An event can be retried for 30 of them."""
AFTER_EVERY_EVENT = 2**63


def digest_log(emitter: bytes, topics: tuple[bytes, ...], data: bytes) -> bytes:
    """Return the digest by which a log is matched with the payloads that stand for it."""
    return keccak(b"".join((emitter, *topics, keccak(data))))


def digest_payload(event: StartingEvent) -> bytes:
    """Return the `digest_log` of the log that a payload names."""
    topics = event.topics[:LOGGED_TOPIC_COUNT] if is_phase_result_log(event.topics) else event.topics
    if not event.is_by_hash:
        return digest_log(event.emitter, topics, event.data)
    emitter = event.data[WORD_BYTES - ADDRESS_BYTES : WORD_BYTES]
    data_hash = event.data[WORD_BYTES:]
    return keccak(b"".join((emitter, *topics, data_hash)))


class TriggerLog(NamedTuple):
    """A log that matches a schedule. It omits the data, whose length a third party may choose."""

    block: BlockNumber
    log_index: int
    transaction: bytes
    digest: bytes
    data_bytes: int


class EventStart(NamedTuple):
    """The start of an execution whose payload names an event."""

    block: BlockNumber
    log_index: int
    execution: ExecutionId
    workflow_id: WorkflowId
    initiator: Address
    transaction: bytes
    position: int
    """With `transaction`, the position that the payload claims. Anyone can claim any position."""
    digest: bytes
    is_retry: bool


@dataclass(frozen=True, slots=True)
class EventExecution:
    """An execution for an event."""

    start: EventStart
    version: RegisteredWorkflow
    state: ExecutionState
    events: tuple[LoggedEvent, ...]
    is_sponsored: bool = True
    """False if a third party made the schedule start it."""
    is_by_owner: bool = False
    """True if the schedule's owner made it start, as with `workflow retry`."""
    causes: Mapping[PhaseIndex, MissCause] = field(default_factory=dict)
    consumers: frozenset[PhaseIndex] = frozenset()
    """The version's phases that had a consumer on any chain while it ran. They are read only if they matter."""

    @property
    def is_manual(self) -> bool:
        """True if the creator started it without a schedule, so no schedule records that it serves the event."""
        return self.start.initiator == self.version.creator

    @property
    def is_running(self) -> bool:
        """True if it has not ended."""
        return self.state.status is ExecutionStatus.RUNNING

    @property
    def is_cancelled(self) -> bool:
        """True if it was cancelled."""
        return self.state.status is ExecutionStatus.CANCELLED

    @property
    def is_strangers_failure(self) -> bool:
        """True if a third party started it, and it has failed without a result, which changes nothing."""
        return not self.is_sponsored and self.state.status is ExecutionStatus.FAILED and not self.run.results

    @property
    def label(self) -> str:
        """The execution's ID as commands take it."""
        return "0x" + self.start.execution.hex()

    @property
    def run(self) -> EventRun:
        """The input of `find_need`. Its start time is unknown, and matters only to the wait before the next."""
        return EventRun(
            self.state,
            self.version.definition,
            AFTER_EVERY_EVENT,
            self.causes,
            self.consumers,
            self.is_sponsored,
        )

    @property
    def payloads(self) -> dict[PhaseIndex, bytes]:
        """The results that give a consumer something to do."""
        return {
            index: result
            for index, result in self.run.results.items()
            if result not in (b"", SKIPPED_RESULT) and not self.version.definition.phases[index].is_stream
        }

    @property
    def empty_values(self) -> list[PhaseIndex]:
        """The phases whose result is empty, except streams and those that are marked as returning calls."""
        phases = self.version.definition.phases
        return [
            index
            for index, result in self.run.results.items()
            if not (result or phases[index].is_stream or returns_calls(phases[index]))
        ]

    def earliest_start(self, index: PhaseIndex) -> int:
        """Return the start of a phase's last attempt, or an earlier time if the execution's deadline cut it short."""
        started = self.state.phase(index).started
        assert started is not None
        return started.deadline - self.version.definition.phases[index].timeout_s

    def last_log(self, kind: type[PhaseStarted | PhaseCompleted], index: PhaseIndex) -> LoggedEvent:
        """Return the log of a phase's result, or of its last attempt's start."""
        return next(
            logged
            for logged in reversed(self.events)
            if isinstance(logged.event, kind) and logged.event.phase_index == index
        )

    def name_of(self, index: PhaseIndex) -> str:
        """Return a phase's name."""
        return self.version.definition.phases[index].name


class DeliveryState(Enum):
    """The state of a result's delivery to one consumer."""

    DELIVERED = "the consumer has accepted it"
    VOID = "another result has served its need, or it had none"
    PENDING = "it can still be delivered"
    STRANDED = "it can be delivered once its consumer is connected, or its schedule is trusted"
    LOST = "the consumer will never accept it"


@dataclass(frozen=True, slots=True)
class Delivery:
    """A result that is meant for a consumer on one chain."""

    execution: EventExecution
    phase: PhaseIndex
    chain_id: ChainId
    consumer: Address | None
    """The present consumer, or else the last. None for calls that have had none."""
    original: Address | None = None
    """The consumer for which the execution produced the result."""
    is_connected: bool = True
    is_expected: bool = True
    """False if the phase had no consumer on that chain then. The result can act there, but need not."""
    confirmations: int | None = 0
    state: DeliveryState = DeliveryState.PENDING
    block: BlockNumber | None = None
    """The block of the delivery on the consumer's chain, if a log shows it."""
    obstacle: Obstacle | None = None
    is_on_source: bool = True

    @property
    def result(self) -> bytes:
        """The certified result."""
        return self.execution.run.results[self.phase]

    @property
    def name(self) -> str:
        """The phase's name."""
        return self.execution.name_of(self.phase)

    @property
    def can_act(self) -> bool:
        """True if the result has not been delivered, and nothing shows that it never will be."""
        return self.state in (DeliveryState.PENDING, DeliveryState.STRANDED)

    @property
    def is_open_call(self) -> bool:
        """True if the result is calls that can still act. Anyone can deliver them, so no dismissal stops them."""
        return self.can_act and holds_calls(self.result)

    @property
    def key(self) -> str:
        """The delivery's name in caches."""
        return f"delivery of {self.execution.label} {self.phase} to {self.chain_id} {self.consumer}"

    @property
    def expires_at(self) -> int | None:
        """The end of the lifetime that calls state, or None if the result states none."""
        terms = split_terms(self.result)[0]
        if terms is None or terms.is_owed:
            return None
        return (terms.read_at or self.execution.earliest_start(self.phase)) + terms.lifetime_s


class FollowedResult(NamedTuple):
    """A phase with a result that a schedule awaits."""

    phase: str
    workflow: str | None
    """The workflow that the creator's schedule starts, or None for the schedules of other accounts."""


@dataclass(frozen=True, slots=True)
class EventHistory:
    """The input of `judge_event`."""

    workflow: str
    log: TriggerLog
    schedule: EventSchedule
    need: Need
    """The result of `find_need` for the schedules' executions."""
    index: int | None = None
    """The log's position in its transaction, if it is known."""
    executions: tuple[EventExecution, ...] = ()
    """The executions that count, oldest first."""
    deliveries: tuple[Delivery, ...] = ()
    followed: tuple[FollowedResult, ...] = ()
    late_waits: frozenset[tuple[ExecutionId, PhaseIndex]] = frozenset()
    """The phases that were skipped at their deadlines while a delivery that they awaited was outstanding."""
    is_watched: bool = True
    is_retryable: bool = True
    """False if it is too old for a retry, or the schedule of its last execution allows none. A pause allows one."""
    dismissed_at: tuple[int, int] | None = None
    """The block and the log index of its dismissal."""
    is_alone: bool = True
    """False if its transaction has further events of the service."""
    is_unread: bool = False
    """True if the reading's limits left some of this unread."""
    payload: bytes | None = None
    """The payload with which the creator can serve it by hand, if that is possible and has been read."""

    @property
    def is_dismissed(self) -> bool:
        """True if the creator has dismissed the event."""
        return self.dismissed_at is not None

    def is_refused(self, execution: EventExecution) -> bool:
        """Return True for a third party's execution of a dismissed event, if it has no result."""
        return self.is_dismissed and not (execution.is_sponsored or execution.run.results)

    @property
    def streams(self) -> list[str]:
        """The names of the streams that have started. The account does not follow their ticks."""
        return sorted(
            {
                execution.name_of(index)
                for execution in self.executions
                for index, phase in execution.state.phases.items()
                if phase.started and execution.version.definition.phases[index].is_stream
            }
        )

    @property
    def indirect_effects(self) -> list[str]:
        """A phrase for each way in which the event may have acted without a delivery of its own results.

        Anyone can create a schedule that awaits a result, so only the creator's count.
        """
        streams = [f"the stream {name!r}" for name in self.streams]
        return streams + [
            f"the workflow {followed.workflow!r}, which the result of phase {followed.phase!r} starts"
            for followed in self.followed
            if followed.workflow is not None
        ]
