"""The immutable parameters of a phase attempt."""

from collections.abc import Hashable
from dataclasses import dataclass

from aggregator.admission.claims import Owner
from aggregator.attempt.alarm_backoff import AlarmBackoff
from aggregator.timing import TimingConfig
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.workflow.call_marks import returns_calls
from hourglass.workflow.conditions.stored_waits import decode_whole_condition
from hourglass.workflow.conditions.trigger_conditions import is_dynamic
from hourglass.workflow.conditions.trigger_rules import awaited_deliveries, evaluate_from_results
from hourglass.workflow.definition import PhaseDefinition, read_dependency_of
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    ChainTime,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    Round,
)
from hourglass.workflow.phases import PLANS, PhasePlan
from hourglass.workflow.starting_event import decode_event_payload
from hourglass.workflow.streams.alarms import decode_found
from messages.types import PhaseRequest


@dataclass(frozen=True, slots=True)
class AttemptContext:
    """The fixed parameters of a phase attempt: its inputs, operator table, deadline and aggregators."""

    me: Address
    slot: ObservationSlot
    started: PhaseStarted
    started_at: ChainTime
    """The chain time at which the attempt opened."""
    phase: PhaseDefinition
    payload: bytes
    dependency_results: tuple[tuple[PhaseIndex, bytes | None], ...]
    trigger_data: bytes | None
    table: AnyTable
    aggregators: tuple[Address, ...]
    gas_estimate_key: Hashable = None
    """The key under which this attempt's gas estimate is cached, or None if the estimate cannot be reused.

    Attempts with equal keys cost the same gas to complete.
    """
    delay_s: float = 0.0
    """The seconds that this node waited, as a backup aggregator, before it took over the attempt.

    Each signature that operators sent to another aggregator during the wait restarted the count.
    """
    absent_before: frozenset[Address] = frozenset()
    """Operators that failed to sign an earlier phase of this execution in time, and have not signed since."""

    is_declined: bool = False
    """True if this node refuses to run the attempt.

    The node refuses streams in executions that the workflow's creator does not sponsor. Such a stream could keep the
    operators busy for days.
    """
    certified: tuple[PhaseCertificate, ...] | None = None
    """The unmined certificates that will start this phase on-chain. None unless the attempt is speculative."""
    speculative_round: Round = FIRST_SPECULATIVE_ROUND
    """The round in which operators sign the result if the attempt is speculative and has no proposals."""
    alarm_backoff: AlarmBackoff | None = None
    """Set for a stream with `until` whose previous execution ended at an alarm."""
    creator: Address = ZERO_ADDRESS
    """The workflow's creator. Tasks and speculative attempts have no ticks, and leave it unset."""
    workflow_name: str = ""
    """The workflow's name, which is set together with `creator`."""
    admitted_for: Owner | None = None
    """The party whose share the attempt uses, if admission control has found it."""

    @property
    def owner(self) -> Owner:
        """The party whose share of the nodes' capacity the attempt uses."""
        return self.admitted_for or Owner(self.creator, self.operator_set)

    @property
    def is_speculative(self) -> bool:
        """True if the attempt runs speculatively, before the phase has started on-chain."""
        return self.certified is not None

    @property
    def operator_set(self) -> OperatorSetId:
        """The operator set that executes the phase."""
        return self.started.operator_set

    @property
    def inputs_hash(self) -> InputsHash:
        """The hash of the phase's inputs, which every signature commits to."""
        return self.started.inputs_hash

    @property
    def plan(self) -> PhasePlan:
        """The protocol steps that this phase type uses."""
        return PLANS[self.phase.phase_type]

    @property
    def awaits_condition(self) -> bool:
        """True if the phase must wait for a condition.

        The value is False if the results of the phase's dependencies already satisfy the condition.
        """
        condition = decode_whole_condition(self.phase)
        return evaluate_from_results(condition, self.dependency_results) is not True

    @property
    def awaits_delivery(self) -> bool:
        """True if the phase's condition may be waiting for a consumer contract to receive a result."""
        condition = decode_whole_condition(self.phase)
        return is_dynamic(condition) or bool(awaited_deliveries(condition))

    @property
    def can_decide_again(self) -> bool:
        """True if calls that have expired unsubmitted are decided afresh, by another attempt or another execution.

        Otherwise even an expired result is submitted, because the phases after it may still have work to do.
        """
        phase = self.phase
        if self.slot.kind is ContractKind.TASK:
            return False
        if any(is_alarm_result(result) for _, result in self.dependency_results):
            # Every attempt is dated by the alarm, and only the next execution can raise another.
            return False
        if self.started.attempt < phase.options.effective_max_attempts:
            return True
        is_recovered = decode_event_payload(self.payload) and (returns_calls(phase) or not phase.dependencies)
        return bool(is_recovered) or read_dependency_of(phase.metadata) is not None

    @property
    def duration_s(self) -> int:
        """Seconds from the attempt's start to its deadline.

        This is the phase's timeout, unless the execution's deadline comes first.
        """
        return self.started.deadline - self.started_at

    def leader_turn_s(self, pace: TimingConfig, left_s: float) -> float:
        """Return the seconds that each aggregator has to submit the result before the next aggregator takes over.

        `left_s` is the time until the deadline. A turn is normally long enough to mine a transaction. Close to the
        deadline, turns are shortened so that every aggregator gets one.
        """
        return pace.turn_length_s(len(self.aggregators), left_s)

    def build_request(
        self, slot: ObservationSlot, wanted: tuple[Address, ...] = (), outdated: tuple[Address, ...] = ()
    ) -> PhaseRequest:
        """Build the request that asks operators to respond for `slot`.

        `wanted` lists the operators that should respond. An empty tuple means all operators.
        """
        return PhaseRequest(
            slot=slot,
            operator_set=self.operator_set,
            reference_timestamp=self.started.reference_timestamp,
            inputs_hash=self.inputs_hash,
            payload=self.payload,
            dependency_results=self.dependency_results,
            trigger_data=self.trigger_data,
            wanted=wanted,
            aggregator=self.me,
            certified=self.certified,
            round=None if self.speculative_round == FIRST_SPECULATIVE_ROUND else self.speculative_round,
            outdated=outdated,
        )


def is_alarm_result(result: bytes | None) -> bool:
    """Return True for the result of a stream that has ended at an alarm."""
    try:
        return bool(result and decode_found(result).time)
    except ValueError:
        return False
