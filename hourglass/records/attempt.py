"""One phase attempt as the chain has it: what was fixed when it started, and how it ended. Pure.

A plain task is an attempt, too, of a phase with one attempt. So is each tick of a CONTINUOUS phase: `at_tick`.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import message_hash
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.records.attempt_events import Inputs
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution import OPEN, PhaseStatus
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
from hourglass.workflow.series import Series, TickSchedule, decode_series, tick_schedule_of
from hourglass.workflow.speculation import FIRST_ROUND_AHEAD
from hourglass.workflow.trigger_encoding import decode
from hourglass.workflow.trigger_rules import decided


@dataclass(frozen=True, slots=True)
class CertifiedResult:
    """The result that the contract took."""

    round: Round
    result: bytes
    at: ChainTime
    """Timestamp of the block in which it was mined."""
    signers: frozenset[Address] | None = None
    """Who is in the certificate; None if nobody has read it, or it cannot be found in the transaction."""


@dataclass(frozen=True, slots=True)
class PhaseAttempt:
    """One attempt at a phase, one tick of it, or a plain task."""

    slot: ObservationSlot
    """Names it: chain, contract, execution, phase, attempt, and the tick (0: the whole attempt)."""
    phase: PhaseDefinition
    table: AnyTable
    """Every operator that was asked, with its stake at the attempt's reference timestamp."""
    inputs: Inputs
    started_at: ChainTime
    deadline: ChainTime
    """The last second in which a result counts."""
    status: PhaseStatus
    """The status by the clock: TIMED_OUT whether the contract was told or not."""
    as_of: ChainTime
    """The chain's clock when this was read."""
    waiting: bool = False
    """Its gate is shut, or was to the end."""
    reported_at: ChainTime | None = None
    """When the contract was told that it timed out; None: it was not told."""
    certified: CertifiedResult | None = None

    # ── What it is ────────────────────────────────────────────────────────────────────────────────────

    @property
    def is_task(self) -> bool:
        """A plain task: it has one attempt, and nobody reports its timeout."""
        return self.slot.kind is ContractKind.TASK

    @property
    def plan(self) -> PhasePlan:
        """How phases of its type are worked."""
        return PLANS[self.phase.phase_type]

    @property
    def threshold(self) -> BasisPoints:
        """The share of all stake that must sign one result."""
        return self.phase.consensus_threshold

    @property
    def schedule(self) -> TickSchedule | None:
        """When its ticks are due; None if it is not worked tick by tick."""
        if not self.plan.ticks or self.slot.tick:
            return None
        return tick_schedule_of(self.phase.metadata, self.started_at, self.deadline)

    def at_tick(self, tick: Tick, status: PhaseStatus) -> "PhaseAttempt":
        """A tick of this attempt, as an attempt of its own."""
        schedule = self.schedule
        assert schedule is not None, "the phase has ticks"
        return replace(
            self,
            slot=self.slot.at_tick(tick),
            started_at=schedule.due(tick),
            deadline=ChainTime(schedule.closes(tick) - 1),
            status=status,
            certified=None,
        )

    def message_hash(self, round: Round, result: bytes) -> MessageHash:
        """What a certificate of this result is about."""
        return message_hash(self.slot.in_round(round), self.table.operator_set, self.inputs.hash, result)

    def digest(self, round: Round, result: bytes) -> Digest:
        """What an operator signs for this result."""
        return self.table.digest(self.message_hash(round, result))

    # ── How it ended ──────────────────────────────────────────────────────────────────────────────────

    @property
    def is_open(self) -> bool:
        """May it still get a result?"""
        return self.status in OPEN

    @property
    def ended_at(self) -> ChainTime:
        """When its result was mined, else its deadline."""
        return self.deadline if self.certified is None else self.certified.at

    @property
    def certified_digest(self) -> Digest | None:
        """What the signers of its result have signed; None without a result."""
        return None if self.certified is None else self.digest(self.certified.round, self.certified.result)

    @property
    def is_certified_ahead(self) -> bool:
        """Did operators sign its result before the chain had started it?"""
        return self.certified is not None and self.certified.round >= FIRST_ROUND_AHEAD

    @property
    def series(self) -> Series[bytes] | None:
        """The ticks in its result; None if there is no result, or it is not a series."""
        if self.certified is None or not self.plan.ticks:
            return None
        try:
            return decode_series(self.certified.result)
        except ValueError:
            return None

    @property
    def is_condition_met(self) -> bool:
        """Do the results before it meet its condition, so that operators had nothing to wait for?"""
        if not self.phase.trigger_condition:
            return False
        condition = decode(self.phase.trigger_condition, self.phase.dependencies)
        return decided(condition, self.inputs.dependency_results) is True

    @property
    def is_condition_unmet(self) -> bool:
        """Has nobody shown that its condition holds, as far as the chain knows?

        State machines of release 0.3.0 and before also skip a phase that is late and whose condition holds.
        """
        return self.waiting or (self.status is PhaseStatus.SKIPPED and not self.is_condition_met)

    # ── Stake ─────────────────────────────────────────────────────────────────────────────────────────

    def members(self, whom: Iterable[Address]) -> tuple[Address, ...]:
        """The operators among these that were asked, in the table's order."""
        those = frozenset(whom)
        return tuple(one.address for one in self.table.operators if one.address in those)

    def stake(self, whom: Iterable[Address], column: int = 0) -> StakeWeight:
        """Their stake together; a table may have several columns, one for each kind of stake."""
        return self.table.weight_of(whom)[column]

    def has_quorum(self, whom: Iterable[Address]) -> bool:
        """Is their stake enough, in every column?"""
        return quorum_reached(self.table.weight_of(whom), self.table.total_weights, self.threshold)
