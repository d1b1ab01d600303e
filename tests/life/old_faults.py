"""Puts four faults of release 0.7.0 back, to show that a seeded life finds each."""

from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import AsyncMock, patch

from agent.rules.signing_times import earliest_slot_time
from hourglass.certificate.table_rule import TableLimits
from hourglass.operations.declared.split import split_funding
from life.feed import Feed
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
        found = split_funding(*arguments)
        return replace(found, balance=found.balance.model_copy(update={"per_day": 8 * ACTION_WEI}))

    return patch("life.author.split_funding", split)


@contextmanager
def feed_limits_that_no_node_reads():
    def feed(*arguments):
        return replace(Feed(*arguments), table_overlap_s=8 * DAY, max_table_age_s=10 * DAY)

    unread = AsyncMock(return_value=TableLimits())
    with (
        patch("life.services.Feed", feed),
        patch("aggregator.extensions.delivery.jobs.stream_feeds.read_table_limits", unread),
    ):
        yield


def deposit_without_a_reserve():
    return patch("life.author.default_reserve_wei", lambda *_: 0)


OLD_FAULTS = {
    "reboots": signatures_dated_from_the_start,
    "daily-limit": limit_of_eight_starts,
    "feed-limits": feed_limits_that_no_node_reads,
    "no-reserve": deposit_without_a_reserve,
}
