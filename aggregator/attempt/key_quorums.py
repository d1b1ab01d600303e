"""Decides whether a tick of a keyed stream waits for operators that could complete a key's quorum. Performs no I/O.

An observation counts toward the tick's quorum whatever keys it has, so a quorum of observations may give few keys a
quorum. Waiting has a price too: an operator that a key depends on could delay every tick by always being late. A tick
therefore always waits if it would lose half of its keys, but only every second tick waits for fewer.
"""

from collections.abc import Iterable, Set

from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.keyed_reduction import count_keys_by_reporters, decode_reports
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.identifiers import Address, StakeWeight, Tick


def should_wait_for_keys(
    terms: AttemptContext, tick: Tick, observations: Iterable[SignedObservation], awaited: Set[Address]
) -> bool:
    """Return True if the tick should wait for the observations of `awaited`.

    A key counts only if half of a quorum has reported it, so that invented keys cause no wait.
    """
    table, threshold = terms.table, terms.phase.consensus_threshold

    def has_quorum(operators: Set[Address], factor: int = 1) -> bool:
        weights = [StakeWeight(factor * weight) for weight in table.weight_of(operators)]
        return quorum_reached(weights, table.total_weights, threshold)

    complete = incomplete = 0
    for reporters, count in count_keys_by_reporters(decode_reports(observations, table)).items():
        if has_quorum(reporters):
            complete += count
        elif has_quorum(reporters, factor=2) and has_quorum(reporters | awaited):
            incomplete += count
    return incomplete > 0 and (incomplete >= complete or tick % 2 == 1)
