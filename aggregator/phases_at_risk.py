"""Predicts which open phases may miss their threshold, from operators' latency in recent attempts of the same phase."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import islice

from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.timings import Step
from aggregator.metrics import AT_RISK, ENOUGH, INBOX, OPEN, Worked
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address, BasisPoints

LATEST = 20
"""Number of recent attempts used for the prediction."""
LEEWAY = 2.0
"""An operator is no longer expected to sign after this multiple of its slowest recent response time."""

SigningTimes = Mapping[Address, float]
"""Seconds from a phase's opening to each operator's signature. Operators that never signed are missing."""


def longest_of(past: Sequence[SigningTimes]) -> SigningTimes | None:
    """Return each operator's slowest signing time in these attempts, or None if there are too few."""
    if len(past) < ENOUGH:
        return None
    longest: dict[Address, float] = {}
    for times in past:
        for operator, took in times.items():
            longest[operator] = max(took, longest.get(operator, 0.0))
    return longest


def falls_short(
    table: AnyTable,
    threshold: BasisPoints,
    signed: frozenset[Address],
    open_s: float,
    longest: SigningTimes | None,
) -> bool:
    """Return True if the signers plus the operators still expected to sign are below the threshold.

    `longest` holds each operator's slowest recent signing time for this phase.
    """
    if longest is None:
        return False
    expected = {operator for operator, took in longest.items() if open_s <= LEEWAY * took}
    return not quorum_reached(table.weight_of(signed | expected), table.total_weights, threshold)


def of_the_moment(running: Iterable[Worked], closed: Sequence[Worked]) -> Iterator[Family | None]:
    """Yield the open, at-risk and inbox gauges. A yielded None lets the caller return control to the event loop."""
    drivers = list(running)
    # Cache per phase definition, since hundreds of open attempts usually share a few definitions.
    longest = cache(partial(_longest, closed))
    yield OPEN.one(len(drivers))
    at_risk = 0
    for attempt in drivers:
        at_risk += _is_at_risk(attempt, longest)
        yield None
    yield AT_RISK.one(at_risk)
    yield INBOX.one(sum(attempt.waiting for attempt in drivers))


def _is_at_risk(attempt: Worked, longest: Callable[[PhaseDefinition], SigningTimes | None]) -> bool:
    session, terms = attempt.session, attempt.session.terms
    is_long_running = terms.plan.ticks or terms.awaits_condition
    # A speculative phase is not at risk: if speculation fails, it is signed after its on-chain start.
    if is_long_running or terms.is_ahead or session.decision is not None:
        return False
    if session.chain_time - terms.started_at > terms.length_s / 2:
        return True
    threshold = terms.phase.consensus_threshold
    return falls_short(terms.table, threshold, session.signers(), attempt.open_s, longest(terms.phase))


def _longest(closed: Sequence[Worked], phase: PhaseDefinition) -> SigningTimes | None:
    alike = (attempt for attempt in reversed(closed) if attempt.session.terms.phase == phase)
    return longest_of(
        [
            attempt.answers.signing_times(attempt.steps.at.get(Step.OPENED, 0.0))
            for attempt in islice(alike, LATEST)
        ]
    )
