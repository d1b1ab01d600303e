"""One stream's account on an aggregator, and the rules for when to settle it. Does no I/O."""

from dataclasses import dataclass, field

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptContext
from aggregator.extensions.fees.earlier.attendance import Attendance
from aggregator.extensions.fees.late_signatures import LATE_S
from hourglass.chain.port import PhaseView
from hourglass.extensions.fees.earlier.meter import Progress, StreamId, StreamRate
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.streams.latest import FINAL_MARGIN_S, StreamValue
from hourglass.workflow.streams.series import TickSchedule, tick_schedule_of

MAX_QUIET_S = 30
"""Seconds without a certified tick after which a stream may have ended, if its interval is longer than that."""


@dataclass(slots=True)
class PaidStream:
    """The ticks that this node has seen of one attempt of a stream."""

    terms: AttemptContext
    active_at: float
    """The event loop time of the latest certified tick, or of the first attestation."""
    attendance: Attendance = field(init=False)
    latest: Decision | None = None
    """The latest tick whose signers are recorded."""

    def __post_init__(self) -> None:
        self.attendance = Attendance(self.terms.table)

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

    def has_unsettled_ticks(self, settled: Progress) -> bool:
        """Return True if the latest tick would change the meter's count."""
        latest = self.latest
        return (
            latest is not None
            and latest.slot.tick > settled.last_tick
            and StreamValue.decode(latest.result).count != settled.count
        )

    def missed_since(self, settled: Progress) -> dict[int, int]:
        """Return the absences for a settlement with the latest tick."""
        assert self.latest is not None
        last, count = self.latest.slot.tick, StreamValue.decode(self.latest.result).count
        ticks = max(0, min(count - settled.count, last - settled.last_tick))
        return self.attendance.missed(settled.last_tick + 1, last, ticks) or {}
