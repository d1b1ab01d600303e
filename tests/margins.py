"""What aggregators earn in a template's month under the default fees."""

from hourglass.devtools.bench.monthly_gas import Month
from hourglass.devtools.bench.template_service import GWEI, Step

HIGHEST_GAS_PRICE_WEI = 20 * GWEI
"""A margin only falls as the gas price rises, so a margin at this price shows one at every lower price."""
DESTINATION_PRICE_DIVISOR = 10
"""A destination chain's feed is assumed to get the same updates, at a tenth of the gas price."""


def assert_aggregators_earn_only_from_results(month: Month) -> None:
    """Require a positive margin, and a loss on each call that an aggregator could send more often than needed."""
    assert month.aggregators_wei + month.net_wei(Step.FEED_UPDATE) // DESTINATION_PRICE_DIVISOR > 0
    for step in (Step.FEED_UPDATE, Step.SETTLEMENT, Step.REFUND):
        assert all(sent.net_wei < 0 for sent in month.sent[step]), step
    # One bounty pays for a whole execution of a plain phase.
    start, delivery = (
        min([0, *(s.net_wei for s in month.sent[step])]) for step in (Step.START, Step.DELIVERY)
    )
    for result in month.sent[Step.STREAM_RESULT] + month.sent[Step.ACTION_RESULT]:
        assert result.net_wei + start + delivery > 0
    balances = month.as_balances()
    assert abs(sum(balances.values())) < 0.001, "the author pays for everything"
