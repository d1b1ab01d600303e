"""Faults to plant, which show that a life finds each. The first four are those of release 0.7.0."""

from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock, patch

from agent.rules.signing_times import earliest_slot_time
from aggregator.extensions.fees.payouts import PayoutWork
from hourglass.certificate.table_rule import TableLimits
from hourglass.chain.tables.refreshing import OwnVerifier, RefreshCause
from hourglass.monitoring.alerts.rules import RULES
from hourglass.operations.declared.split import split_funding
from hourglass.operations.feeds.stream_feeds import choose_limits
from hourglass.testing.life.avs import FEES
from life.launch import DAY, GWEI

ACTION_WEI = 1_500_000 * 2 * GWEI


@contextmanager
def signatures_dated_from_the_start():
    def slot_time(slot, snapshot):
        time = earliest_slot_time(slot, snapshot)
        return time if slot.tick else min(time, snapshot.view.started_at)

    with (
        patch("agent.verification.pipeline.earliest_slot_time", slot_time),
        patch("agent.verification.pipeline.earliest_inputs_time", lambda *_: 0),
        patch("agent.signer.signer.Signer.defer", lambda *_: None),
    ):
        yield


def limit_of_eight_starts():
    def split(*arguments):
        shipped = split_funding(*arguments)
        return replace(shipped, balance=shipped.balance.model_copy(update={"per_day": 8 * ACTION_WEI}))

    return patch("hourglass.operations.declared.project.split_funding", split)


@contextmanager
def feed_limits_that_no_node_reads():
    def choose(*arguments):
        return replace(choose_limits(*arguments), overlap_s=8 * DAY, max_age_s=10 * DAY)

    unread = AsyncMock(return_value=TableLimits())
    with (
        patch("hourglass.operations.feeds.stream_feeds.choose_limits", choose),
        patch("aggregator.extensions.delivery.jobs.feed_client.read_table_limits", unread),
    ):
        yield


def deposit_without_a_reserve():
    return patch("hourglass.operations.gas_reserves.default_reserve_wei", lambda *_: 0)


def without_alert(name):
    return patch("life.alerts.RULES", [rule for rule in RULES if rule.name != name])


OLD_FAULTS = {
    "reboots": signatures_dated_from_the_start,
    "daily-limit": limit_of_eight_starts,
    "feed-limits": feed_limits_that_no_node_reads,
    "no-reserve": deposit_without_a_reserve,
    "no-payout": partial(patch.object, PayoutWork, "add_pool"),
    "no-refresh": partial(
        patch.object, OwnVerifier, "refresh_cause", AsyncMock(return_value=RefreshCause.NONE)
    ),
    "no-alert": partial(without_alert, "HourglassNodeNotReady"),
    "double-fee": partial(
        patch, "hourglass.testing.life.avs.FEES", FEES.model_copy(update={"phase_fee": 2 * FEES.phase_fee})
    ),
}
