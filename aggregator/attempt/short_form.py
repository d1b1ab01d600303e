"""Decides whether a tick's proposal can be short, so that its size does not grow with the set. Performs no I/O.

An agent signs a short proposal only if it made the same observation. The short form is therefore chosen only if that
costs no signature that a full proposal would get.
"""

from collections import defaultdict

from aggregator.attempt.responses import SlotResponses
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.unanimity import allows_short_proposal, ignores_minority, is_exact, with_count
from hourglass.workflow.identifiers import Address


def find_common_observations(responses: SlotResponses) -> tuple[SignedObservation, ...]:
    """Return a quorum's equal observations, sorted by operator, or none if the proposal must be full."""
    phase, table = responses.terms.phase, responses.terms.table
    if not allows_short_proposal(phase) or _could_lose_signer(responses):
        return ()
    observers: dict[bytes, list[Address]] = defaultdict(list)
    for observation in responses.chosen_observations:
        observers[observation.value].append(observation.operator)
    if not ignores_minority(phase) and len({with_count(phase, value, 0) for value in observers}) > 1:
        return ()
    common = max(observers.values(), key=table.weight_of)
    weights = table.weight_of(common)
    # With more than half of the stake, omitting the others changes neither the value nor the median count.
    if not responses.is_quorum(weights) or 2 * weights[0] <= responses.observed_weight[0]:
        return ()
    return tuple(responses.observations[operator] for operator in common)


def _could_lose_signer(responses: SlotResponses) -> bool:
    """Return True if a running operator is known or likely to need the full proposal."""
    presence, tick = responses.presence, responses.slot.tick
    absent = set[Address]()
    if presence is not None:
        absent = presence.observers.absent_at(tick) & presence.signers.absent_at(tick)
    if responses.is_full_proposal_needed or (presence is not None and presence.needing_full - absent):
        return True
    if is_exact(responses.terms.phase):
        return False
    # Without an exact comparison, an operator that is late or whose source is down can sign the others' value.
    missing = responses.terms.table.members - responses.observations.keys()
    return not missing <= absent - responses.rejections.keys()
