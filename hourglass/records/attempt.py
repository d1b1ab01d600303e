"""A phase attempt as recorded on-chain: the parameters pinned at its start, and its outcome.

A TaskMailbox task is modelled as a phase with a single attempt. Each tick of a CONTINUOUS phase can also be viewed as
an attempt, through `at_tick`.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import message_hash
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.records.attempt_events import PhaseInputs
from hourglass.workflow.conditions.stored_waits import decode_whole_condition
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import OPEN, PhaseStatus
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    ChainTime,
    Digest,
    MessageHash,
    Round,
    StakeWeight,
    Tick,
)
from hourglass.workflow.phases import PLANS, PhasePlan
from hourglass.workflow.streams.series import Series, TickSchedule, decode_series, tick_schedule_of


@dataclass(frozen=True, slots=True)
class CertifiedResult:
    """The result that the contract accepted."""

    round: Round
    result: bytes
    at: ChainTime
    """Timestamp of the block that included the result."""
    signers: frozenset[Address] | None = None
    """The certificate's signers. None if the certificate has not been read or was not found in the transaction."""


@dataclass(frozen=True, slots=True)
class PhaseAttempt:
    """One attempt at a phase, one tick of an attempt, or a TaskMailbox task."""

    slot: ObservationSlot
    """Identifies the attempt: chain, contract, execution, phase, attempt number and tick (0 for the whole attempt)."""
    phase: PhaseDefinition
    table: AnyTable
    """The operator table: every operator assigned to the attempt, with its stake at the reference timestamp."""
    inputs: PhaseInputs
    started_at: ChainTime
    deadline: ChainTime
    """The last timestamp at which the contract accepts a result."""
    status: PhaseStatus
    """The effective status. It is TIMED_OUT after the deadline, even if the timeout has not been reported on-chain."""
    as_of: ChainTime
    """The chain's time when this attempt was read."""
    waiting: bool = False
    """True if the phase needs a trigger and has not been triggered. This stays True if the attempt ends without a
    trigger.
    """
    reported_at: ChainTime | None = None
    """Time at which the timeout was reported on-chain, or None if it was not reported."""
    certified: CertifiedResult | None = None
    condition_holds: bool | None = None
    """The condition's outcome by the deadline, if the caller knows it from more than the dependencies' results."""

    # ── What it is ────────────────────────────────────────────────────────────────────────────────────

    @property
    def is_task(self) -> bool:
        """True for a TaskMailbox task, which has a single attempt and no on-chain timeout report."""
        return self.slot.kind is ContractKind.TASK

    @property
    def plan(self) -> PhasePlan:
        """The execution plan for this phase type."""
        return PLANS[self.phase.phase_type]

    @property
    def threshold(self) -> BasisPoints:
        """The share of total stake that must sign the same result, in basis points."""
        return self.phase.consensus_threshold

    @property
    def schedule(self) -> TickSchedule | None:
        """The tick schedule. None if the phase has no ticks, or if this object represents a single tick."""
        if not self.plan.ticks or self.slot.tick:
            return None
        return tick_schedule_of(self.phase.metadata, self.started_at, self.deadline)

    def at_tick(self, tick: Tick, status: PhaseStatus) -> PhaseAttempt:
        """Return one tick of this attempt as a separate `PhaseAttempt`."""
        schedule = self.schedule
        assert schedule is not None, "the phase has ticks"
        return replace(
            self,
            slot=self.slot.at_tick(tick),
            started_at=schedule.due_time(tick),
            deadline=ChainTime(schedule.close_time(tick) - 1),
            status=status,
            certified=None,
        )

    def message_hash(self, round: Round, result: bytes) -> MessageHash:
        """Return the message hash that a certificate for this result attests to."""
        return message_hash(self.slot.in_round(round), self.table.operator_set, self.inputs.hash, result)

    def digest(self, round: Round, result: bytes) -> Digest:
        """Return the digest that an operator signs for this result."""
        return self.table.digest(self.message_hash(round, result))

    # ── How it ended ──────────────────────────────────────────────────────────────────────────────────

    @property
    def is_open(self) -> bool:
        """True if the attempt can still accept a result."""
        return self.status in OPEN

    @property
    def ended_at(self) -> ChainTime:
        """The time at which the result was mined, or the deadline if there is no result."""
        return self.deadline if self.certified is None else self.certified.at

    @property
    def certified_digest(self) -> Digest | None:
        """The digest of the certified result, or None if there is no result."""
        return None if self.certified is None else self.digest(self.certified.round, self.certified.result)

    @property
    def is_certified_speculatively(self) -> bool:
        """True if operators signed the result speculatively, before the phase started on-chain."""
        return self.certified is not None and self.certified.round >= FIRST_SPECULATIVE_ROUND

    @property
    def series(self) -> Series[bytes] | None:
        """The tick series decoded from the result. None if there is no result or the result is not a series."""
        if self.certified is None or not self.plan.ticks:
            return None
        try:
            return decode_series(self.certified.result)
        except ValueError:
            return None

    @property
    def is_condition_met(self) -> bool:
        """True if the chain shows that the phase's condition is satisfied."""
        if not self.phase.trigger_condition or self.condition_holds is not None:
            return bool(self.condition_holds)
        condition = decode_whole_condition(self.phase)
        return evaluate_from_results(condition, self.inputs.dependency_results) is True

    @property
    def is_condition_unmet(self) -> bool:
        """True if the contract treats the phase's condition as unmet, and the chain does not show the opposite.

        The operators' responses may still show that a failure caused the skip.
        """
        return self.waiting or (self.status is PhaseStatus.SKIPPED and not self.is_condition_met)

    # ── Stake ─────────────────────────────────────────────────────────────────────────────────────────

    def filter_members(self, operators: Iterable[Address]) -> tuple[Address, ...]:
        """Return those of the given operators that are in the operator table, in table order."""
        addresses = frozenset(operators)
        return tuple(member.address for member in self.table.operators if member.address in addresses)

    def combined_stake(self, operators: Iterable[Address], column: int = 0) -> StakeWeight:
        """Return the total stake of these operators. A table can hold several kinds of stake weight, and `column`
        selects one.
        """
        return self.table.weight_of(operators)[column]

    def has_quorum(self, operators: Iterable[Address]) -> bool:
        """Return True if the operators' combined stake reaches the threshold for every stake weight type."""
        return quorum_reached(self.table.weight_of(operators), self.table.total_weights, self.threshold)
