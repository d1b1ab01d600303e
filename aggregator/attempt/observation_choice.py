"""Chooses the observations of a proposal, so that a quorum of agents can verify it. Performs no I/O.

Agents up to release 0.6.0 reject a proposal that contains an observation signed with an operator set's key. While such
an agent takes part, a proposal therefore omits those observations if the rest still reach the threshold.
"""

from collections.abc import Mapping, Set

from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.ecdsa import SIGNATURE_BYTES
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.observation_limits import ENTRY_BYTES, room_for_observations
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of


def choose_observers(
    terms: AttemptContext,
    observations: Mapping[Address, SignedObservation],
    with_set_key: Set[Address],
    outdated: Set[Address],
) -> Set[Address]:
    """Return the operators whose observations to propose. They may lack a quorum.

    Args:
        terms: The attempt.
        observations: The valid observations, by operator.
        with_set_key: The operators that signed with their keys for the operator set.
        outdated: The operators whose agents cannot verify such signatures.
    """

    def is_quorum(operators: Set[Address]) -> bool:
        table = terms.table
        return quorum_reached(
            table.weight_of(operators), table.total_weights, terms.phase.consensus_threshold
        )

    observers = observations.keys()
    # A key may need any observation, and outdated agents cannot sign under a keyed tolerance anyway.
    if not with_set_key or key_tolerance_of(terms.phase) is not None:
        return observers
    with_account = observers - with_set_key
    if outdated:
        # Under a low threshold, one operator could otherwise have all other observations omitted by posing as outdated.
        is_majority = terms.table.weight_of(with_account)[0] >= terms.table.weight_of(with_set_key)[0]
        if (is_quorum(with_account) and is_majority) or not is_quorum(observers - outdated):
            return with_account
    return _fit_in_message(terms, observations)


def _fit_in_message(terms: AttemptContext, observations: Mapping[Address, SignedObservation]) -> Set[Address]:
    """Omit the operators with the least stake until the proposal fits in a message.

    The limit on an observation assumes a 65-byte signature, and nodes of all releases must apply the same limit. Longer
    signatures overflow a message only if nearly all observations are within 64 bytes of that limit.
    """
    sizes = {
        operator: len(signed.value) + len(signed.signature) + ENTRY_BYTES - SIGNATURE_BYTES
        for operator, signed in observations.items()
    }
    certificates = (len(phase.result) + len(phase.certificate) for phase in terms.certified or ())
    excess = sum(sizes.values()) - room_for_observations(certificates)
    if excess > 0:
        for operator in sorted(sizes, key=lambda member: (terms.table.operator(member).weights, member)):
            excess -= sizes.pop(operator)
            if excess <= 0:
                break
    return sizes.keys()
