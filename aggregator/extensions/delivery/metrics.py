"""Metrics of deliveries and stream feeds."""

from collections import Counter
from collections.abc import Iterator, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.extensions.delivery.jobs.deliveries import DeliveryWork
from aggregator.extensions.delivery.jobs.deposit_forecasts import DepositForecasts
from aggregator.extensions.delivery.jobs.reports import ReportWork
from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.extensions.delivery.jobs.tracked_feed import STATES
from aggregator.leader_rotation import WorkState
from aggregator.metrics import COUNTER, GAUGE, define_metric
from hourglass.monitoring.metrics import bounded_label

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
METRICS = (
    DELIVERIES,
    GIVEN_UP,
    UNPAID,
    SUBSIDIZED,
    REMOTE_DELIVERIES,
    REMOTE_WAIT,
    FEEDS,
    UNPAID_FEEDS,
    LOW_RESERVES,
    UNAFFORDABLE_HALTS,
    GAS_DEPOSIT_DAYS,
    GAS_DEPOSIT_END,
)
MAX_CREATOR_LABELS = 100


def delivery_metric_families(work: DeliveryWork | None) -> Iterator[Family]:
    """Yield the source-chain delivery metrics. All values are zero if the node has no delivery job."""
    counted = Counter(
        () if work is None else (delivery.state for delivery in work.pending.deliveries.values())
    )
    yield DELIVERIES.with_samples(
        {(state,): counted[state] for state in (*(work_state.value for work_state in WorkState), "delivered")}
    )
    yield GIVEN_UP.with_value(0 if work is None else work.given_up)
    yield UNPAID.with_value(0 if work is None else work.count_unpaid())
    yield SUBSIDIZED.with_value(0 if work is None else work.subsidized)


def remote_delivery_metric_families(works: Sequence[ReportWork]) -> Iterator[Family]:
    """Yield the delivery metrics of all destination chains."""
    counted = Counter(
        (str(work.chain_id), delivery.state)
        for work in works
        for delivery in work.pending.deliveries.values()
    )
    states = (*(work_state.value for work_state in WorkState), "delivered")
    yield REMOTE_DELIVERIES.with_samples(
        {
            (str(work.chain_id), state): counted[str(work.chain_id), state]
            for work in works
            for state in states
        }
    )
    yield REMOTE_WAIT.with_samples({(str(work.chain_id),): work.longest_wait_s for work in works})


def feed_metric_families(
    works: Sequence[StreamFeedWork], forecasts: DepositForecasts | None = None
) -> Iterator[Family]:
    """Yield the stream feed metrics of all chains."""
    counted = {str(work.chain.chain_id): work.count_by_state() for work in works}
    yield FEEDS.with_samples(
        {(chain, state): found[state] for chain, found in counted.items() for state in STATES}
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
            unpaid[labels] += tracked.is_unpaid and not tracked.is_served_by_others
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
