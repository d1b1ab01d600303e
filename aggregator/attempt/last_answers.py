"""Tells from the operators' last answers why an attempt has missed its deadline. Performs no I/O.

A miss is a failure only if the answers alone rule out a quorum. If the silent operators could have completed one, it is
an outage, and costs the event none of its executions. So is a handler's failure while its API is down.
"""

from collections import Counter
from collections.abc import Callable, Set
from dataclasses import dataclass, field
from math import inf

from aggregator.attempt.refusal_record import RefusalRecord
from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.reasons import Reason
from hourglass.workflow.conditions.stored_waits import wait_of
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.identifiers import Address
from messages.types import Attestation, Observation, Refusal

UNSUBMITTABLE = frozenset({Reason.CERTIFICATE_REJECTED, Reason.TOO_MUCH_GAS})
"""The errors of a submission that another attempt's result would meet too."""
MIN_FRESH_S = 60.0
"""The age in seconds up to which an answer always describes its operator."""
FRESH_REQUESTS = 4
"""An older answer still describes its operator if it followed one of this many last requests."""


@dataclass(slots=True)
class LastAnswers:
    """The members' answers in one attempt. Times are on the event loop's clock."""

    terms: AttemptContext
    submission_error: Reason | None = None
    _refused: dict[Address, RefusalRecord] = field(default_factory=dict)
    _signed: dict[Address, bytes] = field(default_factory=dict)
    _observed: dict[Address, Observation] = field(default_factory=dict)
    _requested_at: tuple[float, ...] = ()

    def record_request(self, now: float) -> None:
        """Record that the operators were asked."""
        self._requested_at = (*self._requested_at, now)[-FRESH_REQUESTS:]

    def record(self, message: Observation | Attestation | Refusal, now: float) -> None:
        """Record a response. Anyone can send one, so only the table's members count."""
        operator = message.operator
        if operator not in self.terms.table.members:
            return
        match message:
            case Attestation():
                self._refused.pop(operator, None)
                if not message.slot.tick:
                    self._signed[operator] = message.result
            case Observation() if self._observed.get(operator) != message:
                # An agent resends its observation with every request, also after its reducer has failed.
                self._observed[operator] = message
                if operator in self._refused and not self._refused[operator].has_disagreed:
                    del self._refused[operator]
            case Refusal():
                record = self._refused.setdefault(operator, RefusalRecord())
                record.add(message, now, self._find_fresh_since(now))

    def find_cause(self, now: float, is_certified: bool) -> MissCause:
        """Return why the attempt has no result on-chain, given the time at which its deadline passed."""
        if self.terms.started.waiting:
            return MissCause.UNMET
        if is_certified:
            return MissCause.FAILURE if self.submission_error in UNSUBMITTABLE else MissCause.OUTAGE
        if self._rules_out_quorum(self._select(lambda record: record.has_given_up)):
            return MissCause.PERMANENT
        fresh_since = self._find_fresh_since(now)
        failed = self._find_outvoted() | self._select(
            lambda record: record.is_failure(now, self.terms.duration_s, fresh_since)
        )
        if self._rules_out_quorum(failed):
            return MissCause.FAILURE
        if wait_of(self.terms.phase) is not None:
            return MissCause.OUTAGE  # Such a wait ends only with a certified result.
        unmet = self._select(lambda record: record.finds_condition_false(fresh_since))
        return MissCause.UNMET if unmet and self._rules_out_quorum(failed | unmet) else MissCause.OUTAGE

    @property
    def is_condition_unmet(self) -> bool:
        """True if the operators that last found the condition false rule out a quorum."""
        return self._rules_out_quorum(self._select(lambda record: record.finds_condition_false(-inf)))

    def _find_fresh_since(self, now: float) -> float:
        return min((now - MIN_FRESH_S, *self._requested_at))

    def _select(self, matches: Callable[[RefusalRecord], bool]) -> set[Address]:
        return {operator for operator, record in self._refused.items() if matches(record)}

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
