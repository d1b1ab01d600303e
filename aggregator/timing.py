"""The aggregator's timeouts and intervals: the `pace` settings, with the measurements that stretch them."""

from dataclasses import dataclass, field

from aggregator.operator_load import OperatorLoad

BLOCKS_PER_TURN = 2
"""Minimum length of a leader's turn, in blocks.

The leader's transaction can narrowly miss the next block, and a backup cannot always see that transaction in the
mempool. A backup that took over sooner could send a duplicate, which would revert and waste gas.
"""
DAY_S = 86_400.0
DEFAULT_REDELIVER_S = 15.0
"""The default of the setting `pace.redeliver_s`."""


@dataclass(frozen=True, slots=True)
class TimingConfig:
    """The aggregator's timeouts and retry intervals, in seconds of event loop time."""

    solicit_s: float = 2.0
    """Interval between repeated requests to operators that have not responded."""
    turn_s: float = 5.0
    """Time that each aggregator has to submit before the next one takes over. Extended to two blocks on slower chains.
    """
    gather_s: float = 0.1
    """Time to wait for further observations after a quorum of them has arrived."""
    gather_any_s: float = 1.0
    """Time to wait for more observations and signatures in a phase whose threshold is `none`. A longer wait includes
    more operators. With a short wait, the fastest operator decides the result.
    """
    grace_s: float | None = None
    """Time to wait for late signatures after quorum. Each extra signature saves gas. The wait is capped at 1/20 of the
    phase's duration. By default, the wait is derived from the gas price and the deadline.
    """
    recall_s: float = 5.0
    """Minimum time to wait for a tick's signatures before the tick counts as missed. The wait gives agents time to
    resend their signatures to a restarted aggregator. Set it higher than `solicit_s`.
    """
    resubmit_s: float = 3.0
    """Delay before a failed submission is retried."""
    redeliver_s: float = DEFAULT_REDELIVER_S
    """Delay before a failed delivery to a consumer contract is retried. It doubles with each failure, up to an hour."""
    block_s: float = 0.0
    """The measured number of seconds per block, or 0 before the first measurement."""
    sends_privately: bool = False
    """True with a private mempool, in which a backup cannot find the leader's pending result."""
    load: OperatorLoad = field(default_factory=OperatorLoad)
    """The measured operator load. Requests are repeated less often while operators are busy."""

    @property
    def inclusion_time_s(self) -> float:
        """The time within which a transaction with a sufficient fee is expected to be mined."""
        return BLOCKS_PER_TURN * self.block_s

    def turn_length_s(self, aggregators: int, left_s: float) -> float:
        """Return each aggregator's turn length, given their number and the seconds left until the deadline."""
        mined_s = self.inclusion_time_s
        if left_s >= 0:
            mined_s = min(mined_s, left_s / 2 / max(1, aggregators))
        return max(self.turn_s, mined_s)
