"""The immutable parameters of a phase attempt."""

from collections.abc import Hashable
from dataclasses import dataclass

from aggregator.leader_rotation import TimingConfig
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.events import PhaseStarted
from hourglass.workflow.identifiers import Address, ChainTime, InputsHash, OperatorSetId, PhaseIndex, Round
from hourglass.workflow.phases import PLANS, PhasePlan
from hourglass.workflow.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.trigger_conditions import DynamicCondition
from hourglass.workflow.trigger_encoding import decode
from hourglass.workflow.trigger_rules import awaited_deliveries, evaluate_from_results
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
    """Gas estimate cache key: attempts with equal keys cost the same gas to complete. None if that is unknown."""
    delay_s: float = 0.0
    """The number of seconds that this node, as a backup aggregator, waited before it opened the attempt.

    If operators sent signatures to another aggregator during the wait, the time is counted from the last signature.
    """
    absent_before: frozenset[Address] = frozenset()
    """Operators that missed the grace period of an earlier phase of the execution, and have not signed since."""

    is_declined: bool = False
    """True if this node declines the attempt because the phase is a stream in an unsponsored execution.

    Such a stream could keep the operators busy for days.
    """
    certified: tuple[PhaseCertificate, ...] | None = None
    """For a speculative attempt, the certificates that will start this phase once they are mined. Otherwise None."""
    speculative_round: Round = FIRST_SPECULATIVE_ROUND
    """The round in which a handler's result is signed speculatively."""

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
        """True if the phase has a condition that its dependencies' results do not already satisfy."""
        if not self.phase.trigger_condition:
            return False
        condition = decode(self.phase.trigger_condition, self.phase.dependencies)
        return evaluate_from_results(condition, self.dependency_results) is not True

    @property
    def awaits_delivery(self) -> bool:
        """True if the phase's condition may depend on the delivery of one of the execution's results."""
        if not self.phase.trigger_condition:
            return False
        condition = decode(self.phase.trigger_condition, self.phase.dependencies)
        return isinstance(condition, DynamicCondition) or bool(awaited_deliveries(condition))

    @property
    def duration_s(self) -> int:
        """Seconds from the attempt's start to its deadline: the phase timeout, capped by the execution's deadline."""
        return self.started.deadline - self.started_at

    def leader_turn_s(self, pace: TimingConfig, left_s: float) -> float:
        """Return the length of one aggregator's submission turn, with `left_s` seconds until the deadline.

        A turn is long enough to mine a transaction, provided that the deadline leaves time for every aggregator's turn.
        """
        return pace.turn_length_s(len(self.aggregators), left_s)

    def build_request(self, slot: ObservationSlot, wanted: tuple[Address, ...] = ()) -> PhaseRequest:
        """Build the request for the attempt's slot or one of its ticks, addressed to `wanted`, or to all if empty."""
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
        )
