"""Metrics of deliveries, stream feeds and their audit."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from prometheus_client.metrics_core import Metric as Family

from aggregator.extensions.delivery.audit.findings import Finding
from aggregator.extensions.delivery.audit.job import FeedAuditWork
from aggregator.extensions.delivery.jobs.deliveries import DeliveryWork
from aggregator.extensions.delivery.jobs.reports import ReportWork
from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.extensions.delivery.jobs.tracked_feed import STATES, TrackedFeed
from aggregator.metrics import COUNTER, GAUGE, define_metric
from aggregator.streams.latest import MAX_STREAMS
from aggregator.work.retries import WorkState
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.amounts import WEI_PER_ETHER
from hourglass.common.bounded_cache import BoundedCache
from hourglass.extensions.costs.gas_deposits import forecast_gas_deposit, spent_today_wei
from hourglass.monitoring.metrics import bounded_label
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.runway import SpendingRate, measure_spending
from hourglass.workflow.schedules.terms import DAY_S, RecentSpending

TAKEOVER_S = 60
"""The time for which a feed stays served after a backup's update. A moving price makes the next one due at once."""

DELIVERIES = define_metric(
    "deliveries",
    GAUGE,
    "Number of deliveries to consumer contracts, by state. Completed deliveries are counted for 256 blocks or 512 "
    "s.",
    "state",
)
GIVEN_UP = define_metric(
    "deliveries_given_up_total",
    COUNTER,
    "Deliveries abandoned because the consumer contract rejected the result.",
)
UNPAID = define_metric(
    "deliveries_unpaid",
    GAUGE,
    "Number of results of creators' own executions that are held back, because nobody would reimburse their delivery.",
)
SUBSIDIZED = define_metric(
    "deliveries_subsidized_total",
    COUNTER,
    "Unpaid deliveries made for creators that have not moved their funds to a new fee vault yet.",
)
UNDERPAID = define_metric(
    "underpaid_transactions_total",
    COUNTER,
    "Results, timeouts, starts, deliveries, feed updates and actions that repaid less than 70 % of their cost, "
    "although a contract had promised to repay them.",
    "chain",
)
UNDERPAID_ETHER = define_metric(
    "underpaid_ether_total",
    COUNTER,
    "Ether that underpaid transactions cost, less what they repaid.",
    "chain",
)
REMOTE_DELIVERIES = define_metric(
    "remote_deliveries",
    GAUGE,
    "Number of deliveries to consumer contracts on destination chains, by chain and state.",
    "chain",
    "state",
)
REMOTE_WAIT = define_metric(
    "remote_delivery_wait_seconds",
    GAUGE,
    "Time that the oldest pending delivery to a destination chain has been waiting.",
    "chain",
)
FEEDS = define_metric(
    "feeds", GAUGE, "Number of feeds that running streams update, by chain and state.", "chain", "state"
)
UNPAID_FEEDS = define_metric(
    "feeds_unpaid",
    GAUGE,
    "Number of feeds whose due update is declined because of their gas deposit's balance or limits.",
    "chain",
    "creator",
)
LOW_RESERVES = define_metric(
    "feed_reserves_low",
    GAUGE,
    "Number of guarded feeds whose gas deposit has no reserve that could pay for a halt during a gas spike.",
    "chain",
    "creator",
)
UNAFFORDABLE_HALTS = define_metric(
    "feed_halts_unaffordable",
    GAUGE,
    "Number of feeds with a reserve whose halt the aggregator's balance or limits would keep out during a gas spike.",
    "chain",
)
GAS_DEPOSIT_DAYS = define_metric(
    "gas_deposit_limit_ratio",
    GAUGE,
    "Balance of a gas deposit that pays for a running feed, less its reserves, divided by its daily limit.",
    "chain",
    "creator",
)
GAS_DEPOSIT_END = define_metric(
    "gas_deposit_dry_timestamp_seconds",
    GAUGE,
    "Estimated time at which a gas deposit that pays for a running feed has only its reserves left.",
    "chain",
    "creator",
)
SUSPECT_VALUES = define_metric(
    "feed_suspect_values",
    GAUGE,
    "1 for a recent feed value that this node did not see certified. The verdict is `uncertified` or `unverified`.",
    *Finding._fields,
)
UNCHECKED = define_metric(
    "feed_unchecked_updates_total",
    COUNTER,
    "Feed updates that this node could not verify, and only logged.",
    "chain",
)
GAPS = define_metric(
    "feed_audit_gaps",
    GAUGE,
    "1 while a cause keeps this node from checking some feed values.",
    "chain",
    "cause",
)
METRICS = (
    DELIVERIES,
    GIVEN_UP,
    UNPAID,
    SUBSIDIZED,
    UNDERPAID,
    UNDERPAID_ETHER,
    REMOTE_DELIVERIES,
    REMOTE_WAIT,
    FEEDS,
    UNPAID_FEEDS,
    LOW_RESERVES,
    UNAFFORDABLE_HALTS,
    GAS_DEPOSIT_DAYS,
    GAS_DEPOSIT_END,
    *(SUSPECT_VALUES, UNCHECKED, GAPS),
)
MAX_CREATOR_LABELS = 100
DELIVERY_STATES = (*(state.value for state in WorkState), "delivered")


@dataclass(slots=True)
class DepositForecasts:
    """Remembers each deposit's last two days, because the contract forgets its spending at midnight.

    The feeds' job reads the accounts anyway, so a forecast costs no request.
    """

    _spent: BoundedCache[tuple[int, Address], RecentSpending] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )

    def update(self, work: StreamFeedWork, tracked: TrackedFeed) -> int | None:
        """Record a feed's latest reading of its deposit, and return the time at which the deposit runs out."""
        if (account := tracked.offer.account) is None:
            return None
        key = (work.chain.chain_id, tracked.value.creator)
        now = int(work.chain.clock())
        spent = self._spent.get(key, RecentSpending())
        reserved_wei = tracked.offer.reserve.all_reserves + tracked.offer.action_reserve
        read_at = now - min(work.now - tracked.read_at, now)
        if (day := int(read_at // DAY_S)) >= spent.day:
            today_wei = max(spent.spent_on_day(day * DAY_S), spent_today_wei(account, reserved_wei))
            spent = self._spent[key] = spent.with_day(day, today_wei)
        # An alert needs only the end that the recorded spending already implies, however recent that is.
        rate = SpendingRate(measure_spending(spent, now, payment_wei=0).daily_wei)
        return forecast_gas_deposit(account, reserved_wei, rate, now).until


def delivery_metric_families(work: DeliveryWork | None) -> Iterator[Family]:
    """Yield the source-chain delivery metrics. All values are zero if the node has no delivery job."""
    counted = Counter(
        () if work is None else (delivery.state for delivery in work.pending.deliveries.values())
    )
    yield DELIVERIES.with_samples({(state,): counted[state] for state in DELIVERY_STATES})
    yield GIVEN_UP.with_value(0 if work is None else work.given_up)
    yield UNPAID.with_value(0 if work is None else work.count_unpaid())
    yield SUBSIDIZED.with_value(0 if work is None else work.subsidized)


def repayment_metric_families(senders: Sequence[TransactionSender]) -> Iterator[Family]:
    """Yield the broken promises of repayment on each sender's chain."""
    by_chain = {(str(sender.chain.chain_id),): sender.spending.shortfalls for sender in senders}
    yield UNDERPAID.with_samples({chain: shortfalls.count for chain, shortfalls in by_chain.items()})
    yield UNDERPAID_ETHER.with_samples(
        {chain: shortfalls.lost_wei / WEI_PER_ETHER for chain, shortfalls in by_chain.items()}
    )


def remote_delivery_metric_families(works: Sequence[ReportWork]) -> Iterator[Family]:
    """Yield the delivery metrics of all destination chains."""
    counted = Counter(
        (str(work.chain_id), delivery.state)
        for work in works
        for delivery in work.pending.deliveries.values()
    )
    yield REMOTE_DELIVERIES.with_samples(
        {
            (str(work.chain_id), state): counted[str(work.chain_id), state]
            for work in works
            for state in DELIVERY_STATES
        }
    )
    yield REMOTE_WAIT.with_samples({(str(work.chain_id),): work.longest_wait_s for work in works})


def feed_metric_families(
    works: Sequence[StreamFeedWork], forecasts: DepositForecasts | None = None
) -> Iterator[Family]:
    """Yield the stream feed metrics of all chains."""
    counted = {
        str(work.chain.chain_id): Counter(feed.state for feed in work.running_feeds()) for work in works
    }
    yield FEEDS.with_samples(
        {(chain, state): counts[state] for chain, counts in counted.items() for state in STATES}
    )
    yield from _gas_deposit_families(works, forecasts or DepositForecasts())


def _gas_deposit_families(works: Sequence[StreamFeedWork], forecasts: DepositForecasts) -> Iterator[Family]:
    unpaid: Counter[tuple[str, ...]] = Counter()
    low: Counter[tuple[str, ...]] = Counter()
    unaffordable: Counter[tuple[str, ...]] = Counter()
    days: dict[tuple[str, ...], float] = {}
    ends: dict[tuple[str, ...], float] = {}
    creators = set[str]()
    for work in works:
        for tracked in work.running_feeds():
            if not tracked.offer.is_covered:
                continue
            creator = bounded_label(str(tracked.value.creator), creators, MAX_CREATOR_LABELS)
            labels = str(work.chain.chain_id), creator
            is_served = tracked.is_served_by_others or loop_time() < tracked.served_at + TAKEOVER_S
            unpaid[labels] += tracked.is_unpaid and not is_served
            if (account := tracked.offer.account) is None:
                continue
            low[labels] += tracked.is_reserve_low and tracked.value.creator not in work.creators
            unaffordable[labels[:1]] += bool(tracked.offer.reserve.size) and not tracked.can_afford_halt
            if account.per_day:
                unreserved = max(0, account.balance - tracked.offer.reserve.all_reserves)
                days[labels] = min(unreserved / account.per_day, days.get(labels, float("inf")))
            if until := forecasts.update(work, tracked):
                ends[labels] = min(until, ends.get(labels, until))
    yield UNPAID_FEEDS.with_samples(unpaid)
    yield LOW_RESERVES.with_samples(low)
    yield UNAFFORDABLE_HALTS.with_samples(unaffordable)
    yield GAS_DEPOSIT_DAYS.with_samples(days)
    yield GAS_DEPOSIT_END.with_samples(ends)


def audit_metric_families(works: Sequence[FeedAuditWork]) -> Iterator[Family]:
    """Yield the audit's metrics for all chains."""
    by_chain = {str(work.logs.chain.chain_id): work for work in works}
    yield SUSPECT_VALUES.with_samples(
        {tuple(map(str, finding)): 1 for work in works for finding in work.findings.current(work.now)}
    )
    yield UNCHECKED.with_samples({(chain,): work.unchecked for chain, work in by_chain.items()})
    yield GAPS.with_samples(
        {
            (chain, cause): int(applies)
            for chain, work in by_chain.items()
            for cause, applies in work.gaps().items()
        }
    )
