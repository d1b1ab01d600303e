"""Each party's earnings in a template's month under the default fees."""

from hourglass.devtools.bench.monthly_gas import BASE_FEES_GWEI, Month
from hourglass.devtools.bench.template_service import GWEI, GasMarket, Step

CHEAPEST, MOST_EXPENSIVE = (
    GasMarket(round(gwei * GWEI)) for gwei in (min(BASE_FEES_GWEI), max(BASE_FEES_GWEI))
)
"""Gains are linear in the base fee and the tip, so gains at both ends show gains in between."""
DESTINATION_PRICE_DIVISOR = 10
"""A destination chain's feed is assumed to get the same updates, at a tenth of the gas price."""


def assert_everybody_gains_but_not_by_sending(month: Month) -> None:
    """Require a gain for each operator, each aggregator and the AVS, and a loss on each call before the payout.

    A forwarder's action is the exception. Its sender keeps the storage refund that the template's upkeep earns.
    """
    gains = month.balances
    updates_wei = month.weights[Step.FEED_UPDATE] * sum(sent.net_wei for sent in month.sent[Step.FEED_UPDATE])
    assert min(gains.aggregators) + updates_wei // DESTINATION_PRICE_DIVISOR > 0
    assert min(gains.operators) > 0
    assert gains.protocol > 0
    for step in set(Step) - {Step.PAYOUT, Step.FORWARDED_CALL}:
        assert all(sent.net_wei < 0 for sent in month.sent[step]), step
    assert all(0 <= sent.net_wei < sent.cost_wei / 10 for sent in month.sent[Step.FORWARDED_CALL])
    balances = month.as_balances()
    parties = "author", "operators", "aggregators", "AVS", "gas", "unpaid"
    assert abs(sum(balances[party] for party in parties)) < 0.0001, "the author pays for everything"
