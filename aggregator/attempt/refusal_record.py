"""Tells from one operator's refusals in one attempt whether the workflow is at fault. Performs no I/O.

An agent runs a failed handler again and again, and the deadline cuts the last run short. No single refusal therefore
shows the cause. Each one only adds facts, so the verdict does not depend on which run came last. A condition's failed
check is the exception: a later check that succeeds replaces it.
"""

from dataclasses import dataclass
from typing import NamedTuple

from hourglass.reasons import HANDLER_FAILURE_REASONS, UNANSWERED_REASONS, Reason, reason_by_code
from messages.types import CONDITION_STEP, Refusal

AGREEMENT_FAILURES = frozenset({Reason.OUTSIDE_TOLERANCE, Reason.REDUCER_FAILED, Reason.REDUCER_UNKNOWN})
"""The failures that follow an observation, which an agent resends with every request."""
FAILURES = (
    HANDLER_FAILURE_REASONS
    | AGREEMENT_FAILURES
    | {
        Reason.ADDRESS_FORBIDDEN,
        Reason.CHAIN_NOT_DECLARED,
        Reason.EVENT_TOO_OLD,
        Reason.HANDLER_TIMED_OUT,
        Reason.HOST_NOT_DECLARED,
        Reason.HTTP_LIMIT_EXCEEDED,
        Reason.HTTP_REQUEST_INVALID,
        Reason.INVALID_DEFINITION,
        Reason.PERFORMER_CRASHED,
        Reason.SANDBOX_VIOLATION,
        Reason.SECRET_NOT_ALLOWED,
        Reason.START_UNAUTHORIZED,
        Reason.STARTED_BEFORE_EVENT,
    }
)
"""The refusals that the workflow's code or the execution itself causes. Waiting does not cure them."""
UNMET = frozenset({Reason.CONDITION_UNMET, Reason.CONDITION_RULED_OUT})
LATE = frozenset({Reason.PHASE_NOT_OPEN, Reason.DEADLINE_PASSED})
UNANSWERED_CODES = frozenset(reason.code for reason in UNANSWERED_REASONS)
CUT_SHORT_S = 60.0
"""A run that times out this close to the deadline may have been ended by the deadline, and not by its own limit."""


class Answer(NamedTuple):
    """One refusal. Times are on the event loop's clock."""

    reason: Reason
    since: float
    """The time of the first of the operator's consecutive refusals with this reason, or for a timeout of its run."""
    at: float
    names_outage: bool


@dataclass(slots=True)
class RefusalRecord:
    """The refusals of one operator since its latest value."""

    latest: Answer | None = None
    has_given_up: bool = False
    """True if the handler has raised `PermanentError`."""
    has_disagreed: bool = False
    _has_failed: bool = False
    """True if a run has failed before its time was up, and while its servers answered."""
    _has_met_outage: bool = False
    """True if a server was certainly unavailable. A request that was merely unanswered leaves that open."""
    _first_timeout: Answer | None = None
    """The first run that has timed out while its servers answered."""
    _is_failure_lasting: bool = False
    """True if a step other than the condition's check has failed or timed out. No later check makes up for that."""

    def add(self, refusal: Refusal, now: float, fresh_since: float) -> None:
        """Record a refusal."""
        reason = reason_by_code(refusal.reason_code) or Reason.UNKNOWN_MESSAGE
        outage = refusal.outage
        if reason in LATE:
            return
        continued = Reason.STILL_WORKING if reason is Reason.HANDLER_TIMED_OUT else reason
        # An operator that has been silent may have rebooted and begun another run.
        before = self.latest if self.latest is not None and self.latest.at >= fresh_since else None
        since = before.since if before is not None and before.reason is continued else now
        self.latest = Answer(reason, since, now, outage is not None)
        self.has_given_up |= reason is Reason.PERMANENT_ERROR
        self.has_disagreed |= reason in AGREEMENT_FAILURES
        if outage is not None:
            self._has_met_outage |= outage not in UNANSWERED_CODES
        elif reason is Reason.HANDLER_TIMED_OUT:
            self._first_timeout = self._first_timeout or self.latest
        else:
            self._has_failed |= reason in FAILURES
        self._is_failure_lasting |= outage is None and reason in FAILURES and refusal.step != CONDITION_STEP
        if reason in UNMET and not self._is_failure_lasting:
            self._has_failed = False
            self._first_timeout = None

    def is_failure(self, deadline: float, duration_s: float, fresh_since: float) -> bool:
        """Return True if the handler has given up, or has failed or was too slow while all servers were available."""
        if self._has_met_outage:
            return self.has_given_up
        # A run that began late, as after a reboot or an endpoint's error, has not been too slow.
        halfway = deadline - duration_s / 2
        timeout = self._first_timeout
        has_timed_out = timeout is not None and (
            timeout.since <= halfway or timeout.at < deadline - CUT_SHORT_S
        )
        latest = self._find_fresh_answer(fresh_since)
        is_too_slow = latest is not None and latest.reason is Reason.STILL_WORKING and latest.since <= halfway
        return self._has_failed or has_timed_out or is_too_slow

    def finds_condition_false(self, fresh_since: float) -> bool:
        """Return True if the operator has watched the condition until now, and it has never held in vain."""
        latest = self._find_fresh_answer(fresh_since)
        has_run_in_vain = self._has_failed or self._first_timeout is not None
        return latest is not None and latest.reason in UNMET and not has_run_in_vain

    def _find_fresh_answer(self, fresh_since: float) -> Answer | None:
        """Return the latest refusal, unless it is too old to describe the deadline, or names an outage."""
        latest = self.latest
        return None if latest is None or latest.names_outage or latest.at < fresh_since else latest
