"""Detects the streams in which this operator keeps missing ticks, from the agent's own work. Performs no I/O.

Aggregators belong to other companies, so an operator cannot rely on their alerts. Times are event loop time, which
keeps running when the tick clock stops because the agent cannot see the chain.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Literal, TypedDict

from agent.rules.checks import ChainSnapshot
from hourglass.certificate.slots import ObservationSlot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import HourglassError
from hourglass.monitoring.metrics import bounded_label
from hourglass.reasons import UNINFORMATIVE_REASONS, Fault, Reason, reason_by_code
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.streams.series import TickSchedule
from messages.types import Attestation, Observation, Refusal

MAX_STREAMS = 4_096
MAX_WARNINGS = 20
MAX_WORKFLOW_LABELS = 32
GRACE_S = 10
"""Seconds' worth of ticks that must be missing for a warning. Twice as many ticks are examined."""
MIN_MISSES = 2
"""The minimum number of missed ticks for a warning. A single miss may be incidental."""
FORGET_S = 600
"""Seconds without any work on a stream, beyond two intervals, after which it may have ended unnoticed."""
HANDLER_REASONS = frozenset(
    {
        Reason.HANDLER_FAILED,
        Reason.HANDLER_TIMED_OUT,
        Reason.HANDLER_WRONG_TYPE,
        Reason.PERFORMER_CRASHED,
        Reason.PERMANENT_ERROR,
        Reason.RESULT_TOO_LARGE,
        Reason.SECRET_IN_RESULT,
        Reason.SECRET_MISSING,
        Reason.ENDPOINT_MISSING,
        Reason.HOST_NOT_ALLOWED,
    }
)
"""Failures that show that the operator means to serve the workflow."""
EXCUSED_REASONS = frozenset({Reason.BELOW_WATERMARK, Reason.RELEASE_REJECTED})
"""Refusals that need no action: a new journal waits before it signs, and a rejection is the operator's choice."""


class AgentStream(TypedDict):
    """The operator's part in one running stream."""

    execution: str
    workflow: str
    phase: int
    name: str
    """The phase's name."""
    ticks: int
    """The number of recent ticks that were examined."""
    missed: int
    """The number of those ticks that the operator did not observe, or that were certified without its signature."""
    missing: Literal["observations", "signatures"] | None
    """The response that is most often missing, or None if too few ticks were missed for a warning."""
    reason: str | None
    """The reason code of the latest failure, if `missing` is set."""


@dataclass(slots=True)
class _Stream:
    workflow: str
    phase_name: str
    schedule: TickSchedule
    first_tick: int
    """The first tick for which the agent is responsible."""
    clock_offset: float = 0.0
    """The tick clock minus the event loop's time, when the handler last ran."""
    active_at: float = 0.0
    is_expected: bool = False
    """True if the operator or a quorum serves the stream. Anyone can start a stream that nobody serves."""
    problem: tuple[Reason, float] | None = None
    begun: set[int] = field(default_factory=set)
    """The ticks that the agent has worked on. It is never asked for those that the aggregators shed."""
    observed: set[int] = field(default_factory=set)
    signed: set[int] = field(default_factory=set)
    certified: set[int] = field(default_factory=set)
    empty: set[int] = field(default_factory=set)
    """The ticks for which the handler had no values. They count as missed only if a quorum had values."""

    @property
    def window(self) -> int:
        """The number of ticks to examine."""
        return 2 * max(MIN_MISSES, GRACE_S // self.schedule.interval_s)

    def add(self, ticks: set[int], tick: int, now: float) -> None:
        ticks.add(tick)
        self.is_expected |= ticks is not self.begun
        self.active_at = now
        if len(ticks) > 3 * self.window:
            ticks.difference_update(sorted(ticks)[: self.window])

    def report(self, slot: ObservationSlot, paced_at: float, now: float) -> AgentStream | None:
        schedule = self.schedule
        current = int((now + self.clock_offset - schedule.started_at) // schedule.interval_s) + 1
        is_over = current > schedule.tick_count or now - self.active_at > FORGET_S + 2 * schedule.interval_s
        if is_over or not self.is_expected:
            return None
        closed = set(range(max(self.first_tick, current - self.window), current))
        if now < paced_at + self.window * schedule.interval_s:
            asked = sorted(tick for tick in self.begun | self.certified if self.first_tick <= tick < current)
            closed = set(asked[-self.window :])
        unobserved = closed - self.observed - (self.empty - self.certified)
        unsigned = (closed & self.observed & self.certified) - self.signed
        missed = len(unobserved) + len(unsigned)
        report: AgentStream = {
            "execution": "0x" + slot.execution_id.hex(),
            "workflow": self.workflow,
            "phase": slot.phase_index,
            "name": self.phase_name,
            "ticks": len(closed),
            "missed": missed,
            "missing": None,
            "reason": None,
        }
        if 2 * missed >= self.window:
            reason, at = self.problem or (Reason.TICK_MISSED, now)
            is_recent = now - at <= self.window * schedule.interval_s
            report["missing"] = "signatures" if len(unsigned) > len(unobserved) else "observations"
            report["reason"] = (reason if is_recent else Reason.TICK_MISSED).code
        return report


@dataclass(slots=True)
class MissedTicks:
    """Tracks the recent ticks of each stream whose handler the agent has been asked to run."""

    is_running: Callable[[ObservationSlot], bool]
    """Returns False once the chain has shown that a stream has ended."""
    clock: Callable[[], float]
    paced_at: float = float("-inf")
    """The time of the latest request from an aggregator that sheds ticks."""
    _streams: BoundedCache[ObservationSlot, _Stream] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )

    def record_start(self, slot: ObservationSlot, snapshot: ChainSnapshot) -> None:
        """Record that a verified tick of a stream is about to run its handler."""
        now = self.clock()
        series = slot.at_tick(Tick(0))
        stream = self._find(slot)
        if stream is None or stream.schedule.started_at != snapshot.view.started_at:
            workflow = "0x" + snapshot.view.workflow_id.hex()
            stream = _Stream(workflow, snapshot.phase.name, snapshot.schedule, slot.tick)
        stream.clock_offset = snapshot.tick_time - now
        stream.add(stream.begun, slot.tick, now)
        self._streams.put_most_recent(series, stream)

    def record_response(self, response: Observation | Attestation | Refusal) -> None:
        """Record a response that the bus has accepted."""
        if not response.slot.tick or isinstance(response, Refusal):
            return
        slot = response.slot.observation_slot
        if (stream := self._find(slot)) is not None:
            ticks = stream.signed if isinstance(response, Attestation) else stream.observed
            stream.add(ticks, slot.tick, self.clock())

    def record_certificate(self, series: ObservationSlot, tick: int) -> None:
        """Record a verified tick certificate."""
        if (stream := self._find(series)) is not None:
            stream.add(stream.certified, tick, self.clock())

    def record_failure(self, slot: ObservationSlot, reason: Reason) -> None:
        """Record why a step of a tick failed. Invalid messages from others explain nothing, and are ignored."""
        stream = self._find(slot) if slot.tick else None
        if stream is None or reason in UNINFORMATIVE_REASONS or reason.fault is Fault.PEER:
            return
        now = self.clock()
        stream.problem = reason, now
        stream.add(stream.begun, slot.tick, now)
        stream.is_expected |= reason in HANDLER_REASONS
        if reason is Reason.NO_VALUES:
            stream.add(stream.empty, slot.tick, now)
        if reason in EXCUSED_REASONS:
            stream.first_tick = max(stream.first_tick, slot.tick + 1)

    def streams(self) -> list[AgentStream]:
        """Return the operator's part in each running stream, those with a warning first."""
        now = self.clock()
        reports = (
            stream.report(slot, self.paced_at, now)
            for slot, stream in self._streams.items()
            if self.is_running(slot)
        )
        return sorted(filter(None, reports), key=lambda report: report["missing"] is None)

    def warnings(self) -> list[HourglassError]:
        """Return the first `MAX_WARNINGS` problems."""
        return describe_missed_ticks(self.streams())

    def alert_cause(self, label: str, value: str) -> HourglassError | None:
        """Return the first problem of the workflow that an alert names."""
        if label != "workflow":
            return None
        return next(iter(describe_missed_ticks([s for s in self.streams() if s["workflow"] == value])), None)

    def _find(self, slot: ObservationSlot) -> _Stream | None:
        return self._streams.get(slot.at_tick(Tick(0)))


def describe_missed_ticks(streams: Sequence[AgentStream]) -> list[HourglassError]:
    """Return the first `MAX_WARNINGS` problems. They quote no text from handlers, because the routes are open."""
    warnings = []
    for stream in [stream for stream in streams if stream["missing"]][:MAX_WARNINGS]:
        reason = reason_by_code(stream["reason"] or "") or Reason.TICK_MISSED
        detail = (
            f"Execution {stream['execution']}: {stream['missed']} of the latest {stream['ticks']} ticks lack its "
            f"{stream['missing']} ({reason.code})."
        )
        warning = HourglassError(Reason.MISSING_TICKS, detail)
        if reason is not Reason.TICK_MISSED:
            warning = HourglassError(Reason.MISSING_TICKS, f"{detail} {reason.summary}")
            warning.advice = reason.advice
        warnings.append(warning)
    return warnings


def count_by_workflow(streams: Sequence[AgentStream]) -> Counter[tuple[str, ...]]:
    """Count the streams with a warning. Workflows beyond `MAX_WORKFLOW_LABELS` share the label `other`."""
    used = set[str]()
    workflows = (stream["workflow"] for stream in streams if stream["missing"])
    return Counter((bounded_label(workflow, used, MAX_WORKFLOW_LABELS),) for workflow in workflows)
