"""Deterministic leader rotation among aggregators. Agents and aggregators each compute it, so there is no election."""

from collections.abc import Sequence

from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, Round, Tick

WHOLE_PHASE_TICK = Tick(0)
MIN_ROUND_TIMEOUT_S = 3
MAX_ROUND_TIMEOUT_S = 15
ROUND_TIMEOUT_DIVISOR = 20
ROUND_LOOK_AHEAD = 1
"""The number of rounds by which a proposal may be ahead of the agent's current round. This margin tolerates a leader
with a fast clock. An attestation beyond the margin is invalid.
"""
KEY_WAIT_SHARE = 0.8
"""The share of an interval in which a tick may wait for its keys. The rest is for signing."""
MAX_KEY_WAIT_S = 10.0
"""The longest wait for a tick's keys. A gas deposit pays for a feed's update only within 30 s of the tick."""
SIGNING_S = 1.0
"""The time allowed for a proposal to reach the agents, and for their signatures to return."""


def submission_order(
    aggregators: Sequence[Address], execution_id: ExecutionId, phase_index: PhaseIndex
) -> tuple[Address, ...]:
    """Return the order in which aggregators take turns to submit this phase's result.

    The execution ID and the phase index determine the order. Each aggregator takes over from the previous one after a
    grace period. The contract ignores the order and accepts the first valid certificate.
    """
    if len(aggregators) < 2:
        return tuple(aggregators)
    return tuple(
        sorted(
            aggregators,
            key=lambda aggregator: keccak(execution_id + phase_index.to_bytes(4, "big") + aggregator),
        )
    )


def preceding_aggregators(
    me: Address, aggregators: Sequence[Address], execution_id: ExecutionId, phase_index: PhaseIndex
) -> tuple[Address, ...]:
    """Return the aggregators that precede `me` in the submission order, or all aggregators if `me` is not listed."""
    order = submission_order(aggregators, execution_id, phase_index)
    return order[: order.index(me)] if me in order else order


def round_leader(
    aggregators: Sequence[Address],
    execution_id: ExecutionId,
    phase_index: PhaseIndex,
    round: Round,
    tick: Tick = WHOLE_PHASE_TICK,
) -> Address:
    """Return the aggregator that leads this round. Only the leader may send a proposal.

    The first leader changes with each tick. A short tick may leave no time for a second round. Even then, an offline
    aggregator causes only the ticks that it leads to be missed.

    Raises ValueError if there are no aggregators.
    """
    if not aggregators:
        raise ValueError("the contract lists no aggregator")
    order = submission_order(aggregators, execution_id, phase_index)
    return order[(round + tick) % len(order)]


def round_timeout_s(timeout_s: int) -> int:
    """Return the length of one round in seconds.

    A round lasts a twentieth of the phase timeout, so that many rounds can fail before the deadline. A minimum length
    gives messages time to arrive. A maximum length limits the wait for an offline leader.
    """
    return max(MIN_ROUND_TIMEOUT_S, min(MAX_ROUND_TIMEOUT_S, timeout_s // ROUND_TIMEOUT_DIVISOR))


def round_at(elapsed_s: float, timeout_s: int) -> Round:
    """Return the round that is current `elapsed_s` seconds after the phase started."""
    return Round(int(max(0.0, elapsed_s) // round_timeout_s(timeout_s)))


def fallback_timeout_s(interval_s: int) -> float:
    """Return how long a backup aggregator waits for a tick's leader, once it has the observations.

    Ticks need this separate timeout because a tick can end before a round would time out.
    """
    return min(interval_s, round_timeout_s(interval_s)) / 3


def key_wait_s(elapsed_s: float, interval_s: int) -> float:
    """Return how long a keyed tick with a tolerance may wait for observations, from `elapsed_s` after its due time."""
    return max(0.0, min(KEY_WAIT_SHARE * interval_s - elapsed_s, MAX_KEY_WAIT_S))


def fallback_hold_s(round: Round, aggregators: int, interval_s: int) -> float:
    """Return how long an agent holds a valid proposal for a tick before it signs. A tick's leader is never held.

    An operator signs one value per tick, so the first proposal decides the tick or splits the operators for good. A
    backup's proposal proves that a quorum has observed, and the aggregators before that backup get this long to
    propose too. The hold exceeds an honest leader's waits for late observations and keys, and `fallback_timeout_s`.
    Agents add `key_wait_s` where that longer wait applies.
    """
    return (round % aggregators) * min(interval_s, round_timeout_s(interval_s)) / 2


def fallback_overrun_s(aggregators: int, interval_s: int) -> float:
    """Return how long after a tick's end agents may sign the proposal of a backup that waited for the tick's keys."""
    if aggregators < 2:
        return 0.0
    hold_s = fallback_hold_s(Round(aggregators - 1), aggregators, interval_s)
    return max(0.0, fallback_timeout_s(interval_s) + hold_s + SIGNING_S - (1 - KEY_WAIT_SHARE) * interval_s)
