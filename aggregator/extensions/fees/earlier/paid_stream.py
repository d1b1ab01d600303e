"""One stream's account on an aggregator, and the rules for when to settle it. Does no I/O."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptContext
from aggregator.extensions.fees.late_signatures import LATE_S, RecentSignatures
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.port import PhaseView
from hourglass.extensions.fees.earlier.meter import Period, SettledPart, StreamRate
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.latest import FINAL_MARGIN_S, StreamValue
from hourglass.workflow.streams.series import TickSchedule, tick_schedule_of

MAX_QUIET_S = 30
"""Seconds without a certified tick after which a stream may have ended, if its interval is longer than that."""
TOLERANCE_DIVISOR = 100
"""A period is corrected only if an operator is short by more than 1/100 of its ticks. Honest aggregators can differ
slightly, and a correction costs the payer gas.
"""


@dataclass(slots=True)
class SeenAbsences(RecentSignatures):
    """The absences that this node has seen. They are kept only in memory, and only until they are settled."""

    _first: int = 0
    """The tick that the lowest bit of each bitmap stands for."""
    _recorded: int = 0
    """A bitmap of the recorded ticks. A period has thousands of ticks, and a node may serve hundreds of streams."""
    _absent: dict[int, int] = field(default_factory=dict)
    """For each table index, a bitmap of the recorded ticks that it did not sign."""

    def record(self, tick: int, signers: Iterable[Address]) -> None:
        """Record a certified tick and all operators with a valid signature."""
        if tick < self._first:
            return
        bit = 1 << (tick - self._first)
        if self._recorded & bit:
            self._absent = {index: ticks & ~bit for index, ticks in self._absent.items()}
        self._recorded |= bit
        for index in map(self.table.index_of, self.table.members.difference(signers)):
            if index is not None:
                self._absent[index] = self._absent.get(index, 0) | bit

    def missed(self, first: int, last: int, ticks: int) -> dict[int, int] | None:
        """Return how many of a period's `ticks` each table index missed, or None if this node saw none of them.

        A node that saw only some ticks, as after a restart, assumes that the others were alike.
        """
        low = max(first - self._first, 0)
        high = min(last + 1 - self._first, self._recorded.bit_length())
        period = (1 << high) - (1 << low) if low < high else 0
        seen = (self._recorded & period).bit_count()
        if not seen:
            return None
        scaled = {
            index: (absent & period).bit_count() * ticks // seen for index, absent in self._absent.items()
        }
        return {index: count for index, count in scaled.items() if count}

    def correction(self, period: Period) -> Mapping[int, int] | None:
        """Return this node's counts if a settled period overstates an absence, and otherwise None."""
        own = self.missed(period.first_tick, period.last_tick, period.ticks)
        if own is None:
            return None
        excess = max((ticks - own.get(index, 0) for index, ticks in period.absences), default=0)
        return own if excess > period.ticks // TOLERANCE_DIVISOR else None

    def forget_before(self, tick: int) -> None:
        """Drop the record of earlier ticks."""
        dropped = max(tick - self._first, 0)
        self._first = self._first + dropped
        self._recorded = self._recorded >> dropped
        self._absent = {index: ticks >> dropped for index, ticks in self._absent.items() if ticks >> dropped}


@dataclass(slots=True)
class PaidStream:
    """The ticks that this node has seen of one attempt of a stream."""

    terms: AttemptContext
    active_at: float
    """The event loop time of the latest certified tick, or of the first attestation."""
    attendance: SeenAbsences = field(init=False)
    latest: Decision | None = None
    """The latest tick whose signers are recorded."""

    def __post_init__(self) -> None:
        self.attendance = SeenAbsences(self.terms.table)

    @property
    def id(self) -> StreamId:
        """The stream's ID in the meter."""
        slot = self.terms.slot
        return StreamId(slot.execution_id, slot.phase_index, slot.attempt)

    @property
    def schedule(self) -> TickSchedule:
        """The timetable of the stream's ticks."""
        return tick_schedule_of(self.terms.phase.metadata, self.terms.started_at, self.terms.started.deadline)

    def is_quiet(self, now: float) -> bool:
        """Return True if ticks have stopped, so the stream may have ended."""
        return now - self.active_at > min(self.schedule.interval_s, MAX_QUIET_S) + LATE_S

    def is_over(self, view: PhaseView, chain_time: int) -> bool:
        """Return True if no more ticks can come, and the meter accepts a short period."""
        if view.execution_status is not ExecutionStatus.RUNNING or view.status is not PhaseStatus.ACTIVE:
            return True
        return chain_time >= max(self.schedule.last_window_end, view.deadline - FINAL_MARGIN_S)

    def has_full_period(self, settled_tick: int, rate: StreamRate, chain_time: int) -> bool:
        """Return True if the ticks after `settled_tick` fill a period, by the meter's clock."""
        if self.latest is None:
            return False
        last = min(self.latest.slot.tick, self.schedule.tick_at(chain_time))
        return last - settled_tick >= rate.period_ticks(self.schedule.interval_s)

    def has_unsettled_ticks(self, settled: SettledPart) -> bool:
        """Return True if the latest tick would change the meter's count."""
        latest = self.latest
        return (
            latest is not None
            and latest.slot.tick > settled.last_tick
            and StreamValue.decode(latest.result).count != settled.count
        )

    def missed_since(self, settled: SettledPart) -> dict[int, int]:
        """Return the absences for a settlement with the latest tick."""
        assert self.latest is not None
        last = self.latest.slot.tick
        count = StreamValue.decode(self.latest.result).count
        ticks = max(0, min(count - settled.count, last - settled.last_tick))
        return self.attendance.missed(settled.last_tick + 1, last, ticks) or {}
