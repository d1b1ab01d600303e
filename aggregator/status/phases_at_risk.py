"""Predicts which open phases may fail to reach quorum, based on how fast operators signed in recent attempts."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import islice

from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.pacing import START_BLOCKS
from aggregator.attempt.quorum_health import has_no_cause, lacks_waiting_quorum
from aggregator.attempt.timings import Step
from aggregator.metrics import AT_RISK, INBOX, MIN_PHASE_SAMPLES, OPEN
from aggregator.session_driver import SessionDriver
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address, BasisPoints

HISTORY_WINDOW = 20
"""Number of recent attempts used for the prediction."""
LATENCY_TOLERANCE_FACTOR = 2.0
"""Multiplier for an operator's slowest recent response time. The product is how long a signature is still expected."""

SigningTimes = Mapping[Address, float]
"""Seconds from a phase's opening to each operator's signature. Operators that never signed are missing."""


def slowest_signing_times(past: Sequence[SigningTimes]) -> SigningTimes | None:
    """Return each operator's slowest signing time in the `past` attempts.

    The result is None if there are fewer than `MIN_PHASE_SAMPLES` attempts.
    """
    if len(past) < MIN_PHASE_SAMPLES:
        return None
    longest: dict[Address, float] = {}
    for times in past:
        for operator, took in times.items():
            longest[operator] = max(took, longest.get(operator, 0.0))
    return longest


def is_quorum_unlikely(
    table: AnyTable,
    threshold: BasisPoints,
    signed: frozenset[Address],
    open_s: float,
    longest: SigningTimes | None,
) -> bool:
    """Return True if the phase will probably not reach its stake threshold.

    The prediction counts the operators that have signed, and those that are still expected to sign. `longest` holds
    each operator's slowest recent signing time for this phase.
    """
    if longest is None:
        return False
    expected = {operator for operator, took in longest.items() if open_s <= LATENCY_TOLERANCE_FACTOR * took}
    return not quorum_reached(table.weight_of(signed | expected), table.total_weights, threshold)


def open_phase_metrics(
    running: Iterable[SessionDriver], closed: Sequence[SessionDriver]
) -> Iterator[Family | None]:
    """Yield metrics for the open phases, the phases that may miss quorum, and the sessions' unprocessed events.

    The generator also yields None at times, so that the caller can let other tasks run.
    """
    drivers = list(running)
    # Cache per phase definition, since hundreds of open attempts usually share a few definitions.
    longest = cache(partial(_slowest_times_for_phase, closed))
    yield OPEN.with_value(len(drivers))
    at_risk = 0
    for attempt in drivers:
        at_risk += _is_at_risk(attempt, longest)
        yield None
    yield AT_RISK.with_value(at_risk)
    yield INBOX.with_value(sum(attempt.inbox_size for attempt in drivers))


def _is_at_risk(attempt: SessionDriver, longest: Callable[[PhaseDefinition], SigningTimes | None]) -> bool:
    session = attempt.session
    terms = attempt.session.terms
    # A speculative phase is not at risk: if speculation fails, it is signed after its on-chain start.
    if terms.plan.ticks or terms.is_speculative or session.decision is not None:
        return False
    if has_no_cause(session, attempt.answers):
        return False
    if terms.awaits_condition:
        return lacks_waiting_quorum(session, attempt.answers, attempt.steps.at.get(Step.OPENED, 0.0))
    if session.chain_time - terms.started_at > terms.duration_s / 2:
        return True
    # Operators wait for confirmations. Earlier times may omit that wait, because a backup opens its session late.
    if attempt.open_duration_s < START_BLOCKS * session.pace.block_s:
        return False
    threshold = terms.phase.consensus_threshold
    return is_quorum_unlikely(
        terms.table, threshold, session.signers(), attempt.open_duration_s, longest(terms.phase)
    )


def _slowest_times_for_phase(closed: Sequence[SessionDriver], phase: PhaseDefinition) -> SigningTimes | None:
    alike = (attempt for attempt in reversed(closed) if attempt.session.terms.phase == phase)
    return slowest_signing_times(
        [
            attempt.answers.signing_times(attempt.steps.at.get(Step.OPENED, 0.0))
            for attempt in islice(alike, HISTORY_WINDOW)
        ]
    )
