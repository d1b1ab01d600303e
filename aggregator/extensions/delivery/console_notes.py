"""Describes an execution's deliveries, feeds and forwarders for the console and `GET /progress`."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from aggregator.console.delivery_notes import DeliveryNote, Receipt
from aggregator.console.formats import DisplayState, Icon
from aggregator.extensions.delivery.jobs.deliveries import DeliveryWork
from aggregator.extensions.delivery.jobs.pending_results import STREAM_RESULT_NOT_DELIVERED, PendingDelivery
from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.extensions.delivery.jobs.tracked_feed import FEED_REFRESH_INTERVAL_S, TrackedFeed
from aggregator.extensions.delivery.jobs.tracked_forwarder import TrackedForwarder
from aggregator.work.retries import WorkState
from hourglass.extensions.delivery.contracts.port import (
    Delivered,
)
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ExecutionId

NOT_DELIVERED = DisplayState(Icon.FAILED, "Not delivered")
FAILING = DisplayState(Icon.FAILED, "Delivery failing")
UNFINISHED = {
    WorkState.DUE: DisplayState(Icon.RUNNING, "Delivering"),
    WorkState.FAILING: FAILING,
    WorkState.GIVEN_UP: NOT_DELIVERED,
    WorkState.DECLINED: DisplayState(Icon.WARNING, "Delivery declined"),
}
FEED_PROBLEMS = {
    "failing": DisplayState(Icon.FAILED, "Feed failing"),
    "halted": DisplayState(Icon.FAILED, "Feed halted"),
    "declined": DisplayState(Icon.WARNING, "Feed not updated"),
}
FORWARDER_PROBLEMS = {
    "failing": DisplayState(Icon.FAILED, "Calls failing"),
    "declined": DisplayState(Icon.WARNING, "Calls not sent"),
}
UNPAID_NOTICE_S = 1.5 * FEED_REFRESH_INTERVAL_S
"""The time after which a node has read its feed again, and so knows whether a backup has sent a declined update."""


def describe_deliveries(
    job: DeliveryWork, executions: Collection[ExecutionId], chain_id: int | None = None
) -> Iterator[DeliveryNote]:
    """Describe the deliveries of these executions. `chain_id` is None for the source chain."""
    subject = "Delivery to the consumer contract" + ("" if chain_id is None else f" on chain {chain_id}")
    for key, logged in job.receipts.items():
        if key[0] in executions and isinstance(logged.event, Delivered):
            receipt = Receipt(logged.event.consumer, logged.block, logged.tx_hash)
            yield DeliveryNote(*key, f"{subject}: delivered", receipt=receipt)
    for key, delivery in job.pending.deliveries.items():
        if key[0] in executions and key not in job.receipts and delivery.error != STREAM_RESULT_NOT_DELIVERED:
            tries = f" after {delivery.progress.tries} tries" if delivery.progress.tries > 1 else ""
            error = f"{tries}: {delivery.error}" if delivery.error else ""
            yield DeliveryNote(*key, f"{subject}: {delivery.state}{error}", _classify(delivery))
    for key in job.pending.dropped:
        if key[0] in executions:
            yield DeliveryNote(
                *key, f"{subject}: abandoned. The cause is no longer in memory.", NOT_DELIVERED
            )


def _classify(delivery: PendingDelivery) -> DisplayState | None:
    progress = delivery.progress
    if delivery.delivered is not None:
        return None
    # A delivery that is unpaid, or whose chain is unreachable, stays due.
    return FAILING if progress.state is WorkState.DUE and delivery.error else UNFINISHED.get(progress.state)


def describe_feeds(job: StreamFeedWork, executions: Collection[ExecutionId]) -> Iterator[DeliveryNote]:
    """Describe the feeds whose latest values came from these executions."""
    sources = dict.fromkeys(tracked.value.execution_id for tracked in job.feeds.values())
    unpaid = {
        (tracked.value.execution_id, tracked.key[1])
        for tracked in job.feeds.values()
        if job.now - tracked.unpaid_since > UNPAID_NOTICE_S
    }
    feeds = {(tracked.value.execution_id, tracked.key[1]): tracked for tracked in job.feeds.values()}
    for execution_id in (source for source in sources if source in executions):
        for status in job.status(execution_id):
            phase = execution_id, status["phase"]
            obstacle = Reason.FEED_UNPAID if phase in unpaid else None
            yield _describe_contract(feeds[phase], status, obstacle)


def _describe_contract(
    tracked: TrackedFeed, status: Mapping[str, Any], obstacle: Reason | None
) -> DeliveryNote:
    phase = tracked.value.execution_id, tracked.key[1]
    error = f": {status['error']}" if status["error"] else ""
    state = status["state"]
    text = f"{status['feed']} on chain {status['chain_id']}: {state}{error}"
    if isinstance(tracked, TrackedForwarder):
        problem = FORWARDER_PROBLEMS.get(state)
        attempts = tracked.report_attempts()
        return DeliveryNote(*phase, f"Forwarder {text}", problem, obstacle, tracked.revert_data, attempts)
    return DeliveryNote(*phase, f"Feed {text}", FEED_PROBLEMS.get(state), obstacle)
