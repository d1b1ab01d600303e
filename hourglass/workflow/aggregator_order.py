"""Deterministic leader rotation among aggregators. Agents and aggregators each compute it, so there is no election."""

from collections.abc import Sequence

from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, Round, Tick

WHOLE_PHASE_TICK = Tick(0)
MIN_ROUND_TIMEOUT_S = 3
MAX_ROUND_TIMEOUT_S = 15
ROUND_TIMEOUT_DIVISOR = 20
ROUND_LOOK_AHEAD = 1
"""How many rounds beyond the current round an agent accepts in a proposal. The margin tolerates a leader whose clock is
ahead. An attestation for an even later round is invalid.
"""


def submission_order(
    aggregators: Sequence[Address], execution_id: ExecutionId, phase_index: PhaseIndex
) -> tuple[Address, ...]:
    """Return the order in which aggregators submit this phase: a permutation keyed by execution ID and phase index.

    Each aggregator takes over from its predecessor after a grace period. The contract accepts the first valid
    certificate regardless of this order.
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
    """Return the round's leader, which is the only aggregator that may propose. Raises ValueError if the list is empty.

    Each tick starts with a different leader. An offline aggregator therefore causes only some ticks to be missed, even
    if ticks are too short for failover to a second round.
    """
    if not aggregators:
        raise ValueError("the contract lists no aggregator")
    order = submission_order(aggregators, execution_id, phase_index)
    return order[(round + tick) % len(order)]


def round_timeout_s(timeout_s: int) -> int:
    """Return the round timeout: the seconds that a leader has before the next round begins.

    The timeout is a twentieth of the phase timeout, which allows for many failed rounds. The lower bound keeps rounds
    longer than the message latency. The upper bound limits the wait for an offline leader.
    """
    return max(MIN_ROUND_TIMEOUT_S, min(MAX_ROUND_TIMEOUT_S, timeout_s // ROUND_TIMEOUT_DIVISOR))


def round_at(elapsed_s: float, timeout_s: int) -> Round:
    """Return the round that is current `elapsed_s` seconds after the phase started."""
    return Round(int(max(0.0, elapsed_s) // round_timeout_s(timeout_s)))
