"""Decides whether a tick of a keyed stream waits for operators that could complete a key's quorum. Performs no I/O.

An observation counts toward the tick's quorum whatever keys it has, so a quorum of observations may give few keys a
quorum. Waiting has a price too: an operator that a key depends on can delay every tick by always being late. That delay
is bounded, whereas a key that is dropped from a tick is lost. Every tick therefore waits, even for a single key.
"""

from collections.abc import Iterable, Set

from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.keyed_reduction import could_gain_key, decode_reports, reporter_sets
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.identifiers import Address, StakeWeight
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of


def should_wait_for_keys(
    terms: AttemptContext, observations: Iterable[SignedObservation], awaited: Set[Address]
) -> bool:
    """Return True if the tick should wait for the observations of `awaited`.

    Without a tolerance, a key counts only if half of a quorum has reported it, so that invented keys cause no wait.
    """
    table, threshold = terms.table, terms.phase.consensus_threshold
    reports = decode_reports(observations, table)
    if (tolerance := key_tolerance_of(terms.phase)) is not None:
        return could_gain_key(reports, table, threshold, tolerance, awaited)

    def has_quorum(operators: Set[Address], factor: int = 1) -> bool:
        weights = [StakeWeight(factor * weight) for weight in table.weight_of(operators)]
        return quorum_reached(weights, table.total_weights, threshold)

    return any(
        not has_quorum(reporters) and has_quorum(reporters, factor=2) and has_quorum(reporters | awaited)
        for reporters in reporter_sets(reports)
    )
