"""Tells from the operators' last answers why an attempt has missed its deadline. Performs no I/O.

A miss is a failure only if the answers alone rule out a quorum. If the silent operators could have completed one, it is
an outage, and costs the event none of its executions. So is a handler's failure while its API is down.
"""

from collections import Counter
from collections.abc import Callable, Set
from dataclasses import dataclass, field
from typing import NamedTuple

from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.reasons import HANDLER_FAILURE_REASONS, Reason, reason_by_code
from hourglass.workflow.conditions.stored_waits import wait_of
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.identifiers import Address
from messages.types import Attestation, Observation, Refusal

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
UNANSWERED_CODES = frozenset({Reason.HTTP_TIMED_OUT.code, Reason.CHAIN_UNREACHABLE.code})
"""The outages that a run also names if its time has ended during a request to a working server."""
UNSUBMITTABLE = frozenset({Reason.CERTIFICATE_REJECTED, Reason.TOO_MUCH_GAS})
"""The errors of a submission that another attempt's result would meet too."""
MIN_FRESH_S, FRESH_REQUESTS = 60.0, 4
"""An answer describes the deadline if it is at most this old, or followed one of this many last requests."""


class _Refused(NamedTuple):
    reason: Reason
    since: float
    """The time of the first of the operator's consecutive refusals with this reason, or for a timeout of its run."""
    at: float
    is_in_outage: bool
    """True if the handler has failed, or is still running, after an API or an endpoint was unavailable."""


@dataclass(slots=True)
class LastAnswers:
    """Each member's latest answer in one attempt. Times are on the event loop's clock."""

    terms: AttemptContext
    submission_error: Reason | None = None
    _refused: dict[Address, _Refused] = field(default_factory=dict)
    _failed_by_itself: set[Address] = field(default_factory=set)
    """The operators that have reported a failure without an outage."""
    _signed: dict[Address, bytes] = field(default_factory=dict)
    _requested_at: tuple[float, ...] = ()

    def record_request(self, now: float) -> None:
        """Record that the operators were asked."""
        self._requested_at = (*self._requested_at, now)[-FRESH_REQUESTS:]

    def record(self, message: Observation | Attestation | Refusal, now: float) -> None:
        """Record a response. Anyone can send one, so only the table's members count."""
        operator = message.operator
        if operator not in self.terms.table.members:
            return
        before = self._refused.get(operator)
        match message:
            case Attestation():
                self._refused.pop(operator, None)
                if not message.slot.tick:
                    self._signed[operator] = message.result
            case Observation() if before is not None and before.reason not in AGREEMENT_FAILURES:
                del self._refused[operator]
            case Refusal():
                self._record_refusal(message, now)

    def _record_refusal(self, message: Refusal, now: float) -> None:
        reason = reason_by_code(message.reason_code) or Reason.UNKNOWN_MESSAGE
        operator, is_in_outage = message.operator, message.outage is not None
        before = self._refused.get(operator)
        if reason in LATE:
            return
        if before is not None and before.reason in FAILURES:
            # An agent that runs a failed handler again says that it is working, and the deadline cuts the last
            # such run short. Neither says more about the cause than the run that has ended by itself.
            is_cut_short = reason is Reason.HANDLER_TIMED_OUT or message.outage in UNANSWERED_CODES
            # Only a `watch` or a waiting function has met the outage, or the agent would still name it.
            has_recovered = reason in UNMET and not is_in_outage and operator not in self._failed_by_itself
            if (reason not in FAILURES or is_cut_short) and not has_recovered:
                return
        if reason in FAILURES and not is_in_outage:
            self._failed_by_itself.add(operator)
        continued = Reason.STILL_WORKING if reason is Reason.HANDLER_TIMED_OUT else reason
        since = before.since if before is not None and before.reason is continued else now
        self._refused[operator] = _Refused(reason, since, now, is_in_outage)

    def find_cause(self, now: float, is_certified: bool) -> MissCause:
        """Return why the attempt has no result on-chain, given the time at which its deadline passed."""
        if self.terms.started.waiting:
            return MissCause.UNMET
        if is_certified:
            return MissCause.FAILURE if self.submission_error in UNSUBMITTABLE else MissCause.OUTAGE
        if self._rules_out_quorum(self._select(lambda last: last.reason is Reason.PERMANENT_ERROR)):
            return MissCause.PERMANENT
        fresh_since = min((now - MIN_FRESH_S, *self._requested_at))
        slow_since = now - self.terms.duration_s / 2

        def is_failure(last: _Refused) -> bool:
            # A run that began late, as after a reboot or an endpoint's error, has not been too slow.
            if last.reason is Reason.STILL_WORKING:
                return last.since <= slow_since and last.at >= fresh_since
            if last.reason is Reason.HANDLER_TIMED_OUT:
                return last.since <= slow_since or last.at < now - MIN_FRESH_S
            return last.reason in FAILURES

        failed = self._find_outvoted() | self._select(lambda last: not last.is_in_outage and is_failure(last))
        if self._rules_out_quorum(failed):
            return MissCause.FAILURE
        if wait_of(self.terms.phase) is not None:
            return MissCause.OUTAGE  # Such a wait ends only with a certified result.
        unmet = self._select(
            lambda last: last.reason in UNMET and last.at >= fresh_since and not last.is_in_outage
        )
        return MissCause.UNMET if unmet and self._rules_out_quorum(failed | unmet) else MissCause.OUTAGE

    @property
    def is_condition_unmet(self) -> bool:
        """True if the operators that last found the condition false rule out a quorum."""
        return self._rules_out_quorum(self._select(lambda last: last.reason in UNMET))

    def _select(self, matches: Callable[[_Refused], bool]) -> set[Address]:
        return {operator for operator, last in self._refused.items() if matches(last)}

    def _find_outvoted(self) -> set[Address]:
        """Return the signers of all results but the one with the most stake."""
        if self.terms.plan.observes:
            return set()  # The proposals of two rounds may rightly give different results.
        stakes = Counter[bytes]()
        for operator, result in self._signed.items():
            stakes[result] += self.terms.table.weight_of({operator})[0]
        best = [result for result, _ in stakes.most_common(1)]
        return {operator for operator, result in self._signed.items() if result not in best}

    def _rules_out_quorum(self, operators: Set[Address]) -> bool:
        table = self.terms.table
        others = table.weight_of(table.members - operators)
        return bool(operators) and not quorum_reached(
            others, table.total_weights, self.terms.phase.consensus_threshold
        )
