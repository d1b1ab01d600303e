"""Forecasts gas deposits from the accounts that the feeds' job reads anyway, so a forecast costs no request."""

from dataclasses import dataclass, field

from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.extensions.delivery.jobs.tracked_feed import TrackedFeed
from aggregator.streams.latest import MAX_STREAMS
from hourglass.common.bounded_cache import BoundedCache
from hourglass.extensions.costs.gas_deposits import forecast_gas_deposit, spent_today_wei
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.runway import SpendingRate, measure_spending
from hourglass.workflow.schedules.terms import DAY_S, RecentSpending


@dataclass(slots=True)
class DepositForecasts:
    """Remembers each deposit's last two days, because the contract forgets its spending at midnight."""

    _spent: BoundedCache[tuple[int, Address], RecentSpending] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )

    def update(self, work: StreamFeedWork, tracked: TrackedFeed) -> int | None:
        """Record a feed's latest reading of its deposit, and return the time at which the deposit runs out."""
        if (account := tracked.offer.account) is None:
            return None
        key, now = (work.chain.chain_id, tracked.value.creator), int(work.chain.clock())
        spent = self._spent.get(key, RecentSpending())
        reserved_wei = tracked.offer.reserve.all_reserves + tracked.offer.action_reserve
        read_at = now - min(work.now - tracked.read_at, now)
        if (day := int(read_at // DAY_S)) >= spent.day:
            today_wei = max(spent.spent_on_day(day * DAY_S), spent_today_wei(account, reserved_wei))
            spent = self._spent[key] = spent.with_day(day, today_wei)
        # An alert needs only the end that the recorded spending already implies, however recent that is.
        rate = SpendingRate(measure_spending(spent, now, payment_wei=0).daily_wei)
        return forecast_gas_deposit(account, reserved_wei, rate, now).until
