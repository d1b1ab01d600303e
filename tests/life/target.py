"""The contract that a service calls, as its owner and its other users treat it."""

from math import inf, log2

from life import oracle
from life.chain import now
from life.launch import HOUR, MINUTE

FAST_REPEATS = 8
"""The calls in a row that may be taken for a backlog, before the waits must double."""
SHOWN_S = 12 * HOUR
"""The time for which a failed call must be shown if no other follows. That of an event is shown for a day."""


def most_repeats(seconds):
    """Return how often something may be repeated in this time, if its waits soon double up to an hour."""
    return min(1 + seconds / MINUTE, FAST_REPEATS) + log2(1 + min(seconds, HOUR) / MINUTE) + seconds / HOUR


class Target:
    """It does not check the need again, like a payment, unless `checks_need` is set."""

    def __init__(self, service):
        self.service = service
        self.is_paused = self.is_ineffective = self.checks_need = False
        self.stuck = None
        """The only work that it rejects."""
        self.called_at = []
        """The time of each call that it accepted."""
        self._missed = 0
        self._futile_at, self._stale, self._refused_since, self._failed_at = [], [], inf, -inf

    def rejects(self, what) -> bool:
        return self.is_paused or what == self.stuck or (self.checks_need and not self.service.outstanding)

    @property
    def is_reverting(self) -> bool:
        return bool(self.stuck) or self.rejects("")

    def give_up(self):
        """End the needs whose calls have expired."""
        self._failed_at = now()
        self.let_pass()
        self._stale = []

    def let_pass(self):
        """End needs without the service. One call that was decided before may still arrive."""
        for work in self.service.outstanding:
            work.done_at, work.has_passed = self.service.chain.next_slot - 1, True
            self.service.world.log(f"passed: {work.what}")
            self._stale.append(work)
            self._missed += self._failed_at > now() - MINUTE

    def record_call(self, what, time):
        service = self.service
        self.called_at.append(time)
        if self.stuck is None:
            self._failed_at, self._refused_since, self._missed = -inf, inf, 0
        # A later payout of the same amount is not the one that a missed table has lost.
        fitting = (work for work in service.outstanding if work.what == what)
        work = min(fitting, key=lambda work: oracle.has_expired(work, service.world.periods), default=None)
        if work and self.is_ineffective:
            self._record_futile(time)
        elif work:
            service.finish(work, time)
        elif not any(
            each.what == what and time <= each.done_at + service.call_life_s for each in self._stale
        ):
            service.unwanted.append((time, what))
        self._stale = [each for each in self._stale if each.what != what]
        if not self.is_ineffective:
            self.forget_futile_calls()

    def forget_futile_calls(self):
        self._futile_at = []

    def _record_futile(self, time):
        self._futile_at.append(time)
        if len(self._futile_at) > most_repeats(time - self._futile_at[0]):
            self.service.unwanted.append((time, f"call {len(self._futile_at)} in a row without an effect"))

    def causes(self):
        service = self.service
        has_nodes = not any(cause.is_obstacle and cause.named_by for cause in service.world.current)
        if has_nodes and any(self.rejects(work.what) for work in service.outstanding):
            self._refused_since = min(self._refused_since, now())
            if now() >= self._refused_since + service.tried_within_s:
                self._failed_at = now()
        else:
            self._refused_since = inf
        if self.is_reverting:
            yield oracle.TARGET_REVERTS
        if now() < self._failed_at + SHOWN_S:
            yield from (oracle.CALL_FAILED, oracle.CALLS_FAIL)[: 1 + (self._missed > 1)]
        if self.is_ineffective:
            yield oracle.NEED_REMAINS
