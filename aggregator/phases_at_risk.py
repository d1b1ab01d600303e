"""Finds open phases that may miss their threshold, by how soon operators have signed the latest phases like them."""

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
"""Phases that are worth looking back at."""
LEEWAY = 2.0
"""Times the longest that an operator ever took: beyond it nobody counts on its answer."""

SigningTimes = Mapping[Address, float]
"""Seconds from a phase's opening to each operator's signature. Operators that never signed are missing."""


def longest_of(past: Sequence[SigningTimes]) -> SigningTimes | None:
    """The longest that each operator took in these phases; None if they are too few to tell."""
    if len(past) < ENOUGH:
        return None
    longest: dict[Address, float] = {}
    for times in past:
        for who, took in times.items():
            longest[who] = max(took, longest.get(who, 0.0))
    return longest


def falls_short(
    table: AnyTable,
    threshold: BasisPoints,
    signed: frozenset[Address],
    open_s: float,
    longest: SigningTimes | None,
) -> bool:
    """Is it too little stake, even with all who may still sign? `longest`: of the latest phases like this one."""
    if longest is None:
        return False
    expected = {who for who, took in longest.items() if open_s <= LEEWAY * took}
    return not quorum_reached(table.weight_of(signed | expected), table.total_weights, threshold)


def of_the_moment(running: Iterable[Worked], over: Sequence[Worked]) -> Iterator[Family | None]:
    """How the phases stand that are being worked, by those that are over. None: a pause may follow."""
    drivers = list(running)
    # Of hundreds of open phases most are alike.
    longest = cache(partial(_longest, over))
    yield OPEN.one(len(drivers))
    at_risk = 0
    for one in drivers:
        at_risk += _is_at_risk(one, longest)
        yield None
    yield AT_RISK.one(at_risk)
    yield INBOX.one(sum(one.waiting for one in drivers))


def _is_at_risk(one: Worked, longest: Callable[[PhaseDefinition], SigningTimes | None]) -> bool:
    session, terms = one.session, one.session.terms
    takes_its_time = terms.plan.ticks or terms.awaits_condition
    # What is not signed ahead of its start is signed after it.
    if takes_its_time or terms.is_ahead or session.decision is not None:
        return False
    if session.chain_time - terms.started_at > terms.length_s / 2:
        return True
    threshold = terms.phase.consensus_threshold
    return falls_short(terms.table, threshold, session.signers(), one.open_s, longest(terms.phase))


def _longest(over: Sequence[Worked], phase: PhaseDefinition) -> SigningTimes | None:
    alike = (one for one in reversed(over) if one.session.terms.phase == phase)
    return longest_of(
        [one.answers.signing_times(one.steps.at.get(Step.OPENED, 0.0)) for one in islice(alike, LATEST)]
    )
