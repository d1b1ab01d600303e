"""Metrics of deliveries and stream feeds."""

from collections import Counter
from collections.abc import Iterator, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.leader_rotation import WorkState
from aggregator.metrics import COUNTER, GAUGE, define_metric
from hourglass.extensions.delivery.jobs.deliveries import DeliveryWork
from hourglass.extensions.delivery.jobs.reports import ReportWork
from hourglass.extensions.delivery.jobs.stream_feeds import STATES, StreamFeedWork

DELIVERIES = define_metric(
    "deliveries",
    GAUGE,
    "Certified results for consumer contracts, by state. Delivered ones count for 256 blocks or 512 s.",
    "state",
)
GIVEN_UP = define_metric(
    "deliveries_given_up_total", COUNTER, "Deliveries given up because the consumer refused."
)
REMOTE_DELIVERIES = define_metric(
    "remote_deliveries", GAUGE, "Certified results for consumer contracts on other chains.", "chain", "state"
)
REMOTE_WAIT = define_metric(
    "remote_delivery_wait_seconds",
    GAUGE,
    "How long the oldest result has been waiting to take effect on another chain.",
    "chain",
)
FEEDS = define_metric("feeds", GAUGE, "Feeds that running streams deliver to, by state.", "chain", "state")
METRICS = (DELIVERIES, GIVEN_UP, REMOTE_DELIVERIES, REMOTE_WAIT, FEEDS)


def delivery_families(work: DeliveryWork | None) -> Iterator[Family]:
    """Metrics, all zero where nothing is delivered."""
    counted = Counter(() if work is None else (one.state for one in work.owed.owed.values()))
    yield DELIVERIES.counted(
        {(state,): counted[state] for state in (*(one.value for one in WorkState), "delivered")}
    )
    yield GIVEN_UP.one(0 if work is None else work.given_up)


def remote_delivery_families(works: Sequence[ReportWork]) -> Iterator[Family]:
    """Metrics of all other chains."""
    counted = Counter((str(work.chain_id), one.state) for work in works for one in work.owed.owed.values())
    states = (*(one.value for one in WorkState), "delivered")
    yield REMOTE_DELIVERIES.counted(
        {
            (str(work.chain_id), state): counted[str(work.chain_id), state]
            for work in works
            for state in states
        }
    )
    yield REMOTE_WAIT.counted({(str(work.chain_id),): work.longest_wait_s for work in works})


def feed_families(works: Sequence[StreamFeedWork]) -> Iterator[Family]:
    """Metrics of all chains."""
    counted = {str(work.chain.chain_id): work.states() for work in works}
    yield FEEDS.counted(
        {(chain, state): found[state] for chain, found in counted.items() for state in STATES}
    )
