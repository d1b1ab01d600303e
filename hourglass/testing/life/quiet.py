"""Decides which stretches of a life can be skipped, because nothing happens in them. This module does no I/O.

Nodes are not restarted, and all their clocks advance. They wake before everything that is known to be due. While work
is unfinished, they also wake at growing intervals, because their own backoffs are not known.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from hourglass.testing.life.history import Execution, OpenAttempt
from hourglass.testing.life.units import BLOCK_S, DAY, EPOCH, MINUTE
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import TickSchedule, tick_schedule_of

WAKE_S = 2 * BLOCK_S
"""The time that nodes get to catch up after a skip."""
SETTLE_S = 5 * BLOCK_S
"""The time for which nodes keep running after a change, or after something was due."""
PATIENCE_S = 3 * MINUTE
"""The same time while work is unfinished. A backup aggregator's turn comes within it."""
FAST_TICK_S = 2 * MINUTE
"""The longest interval of a stream for whose next tick nodes can simply stay awake."""
CERTIFYING_S = 5 * MINUTE
"""The end of a wait's attempt, in which operators certify that its window has passed."""
MAX_SKIP_S = DAY


@dataclass(frozen=True, slots=True)
class Situation:
    """The facts of one moment. Times are those of the life."""

    now: float
    woke_at: float
    changed_at: float
    """The time of the latest transaction, or of the latest step of a story or a fault."""
    moments: Sequence[float]
    """The times at which a story, a fault or a timer is due."""
    running: Sequence[Execution]
    is_awaited: bool
    """True while a story waits for an effect."""


def count_skippable_blocks(situation: Situation) -> int:
    """Return the length of the quiet stretch that begins now."""
    now = situation.now
    calm_s = situation.now - situation.changed_at
    attempts = [attempt for execution in situation.running for attempt in execution.attempts.values()]
    streams = [
        read_ticks(attempt) for attempt in attempts if attempt.phase.phase_type is PhaseType.CONTINUOUS
    ]
    lead_s = WAKE_S + max(
        (2 * BLOCK_S + ticks.interval_s for ticks in streams if ticks.interval_s <= FAST_TICK_S), default=0
    )
    is_unfinished = situation.is_awaited or any(not attempt.phase.is_stream for attempt in attempts)
    if now < situation.woke_at + lead_s or calm_s < (PATIENCE_S if is_unfinished else SETTLE_S):
        return 0
    moments = [
        now + (min(calm_s / 2 + lead_s, MAX_SKIP_S) if is_unfinished else MAX_SKIP_S),
        *situation.moments,
        *(time for execution in situation.running for time in execution.awaited_times),
        *(time for attempt in attempts for time in _find_due_times(attempt, now, situation.is_awaited)),
    ]
    wake_at = (
        _align_with_slow_ticks(min(time for time in moments if time > now - SETTLE_S), now, streams) - lead_s
    )
    blocks = int(wake_at - now) // BLOCK_S
    return blocks if blocks * BLOCK_S > WAKE_S else 0


def read_ticks(attempt: OpenAttempt) -> TickSchedule:
    """Return the ticks of an attempt of a continuous phase."""
    return tick_schedule_of(attempt.phase.metadata, EPOCH + attempt.started_at, EPOCH + attempt.deadline)


def _find_due_times(attempt: OpenAttempt, now: float, is_awaited: bool) -> Iterator[float]:
    yield attempt.deadline
    if attempt.phase.phase_type is not PhaseType.CONTINUOUS:
        yield attempt.deadline - CERTIFYING_S
        return
    ticks = read_ticks(attempt)
    # The result of a stream needs its last ticks, and that of a series all of them.
    yield from (ticks.due_time(ticks.tick_count - back) - EPOCH for back in range(2))
    if not attempt.phase.is_stream or (is_awaited and ticks.interval_s > FAST_TICK_S):
        current = ticks.tick_at(EPOCH + now)
        yield from (ticks.due_time(tick) - EPOCH for tick in (current, current + 1))


def _align_with_slow_ticks(moment: float, now: float, streams: Iterable[TickSchedule]) -> float:
    """Return the start of a slow stream's tick instead of a moment within it, because endpoints prune its block."""
    starts = [
        ticks.due_time(ticks.tick_at(EPOCH + moment)) - EPOCH
        for ticks in streams
        if ticks.interval_s > FAST_TICK_S
    ]
    return min([moment, *(start for start in starts if start > now - SETTLE_S)])
