"""What is fixed when a phase attempt opens."""

from collections.abc import Hashable
from dataclasses import dataclass

from aggregator.leader_rotation import Pace
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.events import PhaseStarted
from hourglass.workflow.identifiers import Address, ChainTime, InputsHash, OperatorSetId, PhaseIndex, Round
from hourglass.workflow.phases import PLANS, PhasePlan
from hourglass.workflow.speculation import FIRST_ROUND_AHEAD
from hourglass.workflow.trigger_conditions import DecidedByCode
from hourglass.workflow.trigger_encoding import decode
from hourglass.workflow.trigger_rules import awaited_deliveries, decided
from messages.types import PhaseRequest


@dataclass(frozen=True, slots=True)
class AttemptTerms:
    """Everything about the phase attempt that is fixed when it opens, all of it from the chain."""

    me: Address
    slot: ObservationSlot
    started: PhaseStarted
    started_at: ChainTime
    """When the attempt opened, by the chain's clock."""
    phase: PhaseDefinition
    payload: bytes
    dependency_results: tuple[tuple[PhaseIndex, bytes | None], ...]
    trigger_data: bytes | None
    table: AnyTable
    aggregators: tuple[Address, ...]
    like: Hashable = None
    """Attempts of which this is equal are completed alike, so that their results take the same gas; None: nobody
    knows."""
    delay_s: float = 0.0
    """How long this node left the attempt to the aggregators whose turn comes first; since an operator last signed for
    them, if any did."""
    absent_before: frozenset[Address] = frozenset()
    """Operators that missed the grace period of an earlier phase of the execution, and have not signed since."""

    is_declined: bool = False
    """Is it a stream that a stranger has started? It would take everybody's work for days."""
    certified: tuple[PhaseCertificate, ...] | None = None
    """The certificates that will start the phase; None: the chain has started it."""
    round_ahead: Round = FIRST_ROUND_AHEAD
    """The round in which a handler's result is signed speculatively."""

    @property
    def is_ahead(self) -> bool:
        """Is it worked before the chain has started it?"""
        return self.certified is not None

    @property
    def operator_set(self) -> OperatorSetId:
        """Who works the phase."""
        return self.started.operator_set

    @property
    def inputs_hash(self) -> InputsHash:
        """What every signature over the phase commits to."""
        return self.started.inputs_hash

    @property
    def plan(self) -> PhasePlan:
        """How its type is worked."""
        return PLANS[self.phase.phase_type]

    @property
    def awaits_condition(self) -> bool:
        """May its operators wait for its condition? Not if the results before it meet that already."""
        if not self.phase.trigger_condition:
            return False
        condition = decode(self.phase.trigger_condition, self.phase.dependencies)
        return decided(condition, self.dependency_results) is not True

    @property
    def awaits_delivery(self) -> bool:
        """Do its operators look whether a result of the execution has been delivered, or may they?"""
        if not self.phase.trigger_condition:
            return False
        condition = decode(self.phase.trigger_condition, self.phase.dependencies)
        return isinstance(condition, DecidedByCode) or bool(awaited_deliveries(condition))

    @property
    def length_s(self) -> int:
        """From the attempt's start to its deadline: its timeout, unless the execution's own deadline comes first."""
        return self.started.deadline - self.started_at

    def turn_s(self, pace: Pace, left_s: float) -> float:
        """One aggregator's turn to submit, `left_s` before the deadline.

        It lasts until a transaction is mined, if the deadline leaves enough time for every aggregator's turn.
        """
        return pace.turn_of(len(self.aggregators), left_s)

    def request(self, slot: ObservationSlot, wanted: tuple[Address, ...] = ()) -> PhaseRequest:
        """Ask for this slot, which is the attempt's own or one of its ticks'. `wanted`: whom; empty: everybody."""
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
            round=None if self.round_ahead == FIRST_ROUND_AHEAD else self.round_ahead,
        )
