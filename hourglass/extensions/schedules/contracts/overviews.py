"""Converts the results of the `Schedules` contract's overview functions to `ScheduleOverview` objects."""

from collections.abc import Callable
from typing import Any

from hourglass.extensions.schedules.contracts.calls import decode_terms
from hourglass.extensions.schedules.contracts.event_names import describe_trigger
from hourglass.extensions.schedules.contracts.port import EventSchedule, ScheduleOverview, SpendingLimits
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import (
    Overlap,
    RecentSpending,
    estimate_depletion_time,
    estimate_starts_per_day,
)

NEVER = 2**40 - 1
START_GAS = 400_000
"""The estimated gas cost of starting an execution. It is used for schedules that have not paid for any start yet."""
MIN_START_GAS = 100_000
"""The minimum gas that a schedule needs to start an execution."""


def decode_timed_overview(
    fields: tuple[Any, ...], now: int, gas_price_wei: int, stream_s_of: Callable[[Address, str], int]
) -> ScheduleOverview:
    """Decode the state of a time-based schedule.

    The field `due_at` is left unset, and needs a separate contract call. `stream_s_of` returns the timeout of the
    longest stream in a creator's workflow, or 0 if it is unknown.
    """
    schedule, owner, terms, limits, spending, next_at, balance = fields
    (per_day, max_gas_price, runs), spent = limits, decode_spending(spending)
    creator, workflow, found = decode_terms(terms, runs)
    price = min(gas_price_wei, max_gas_price)
    stream_s = 0 if found.overlap is Overlap.START else stream_s_of(creator, workflow)
    expected_wei = estimate_starts_per_day(found, stream_s) * START_GAS * price
    return ScheduleOverview(
        schedule=schedule,
        owner=owner,
        creator=creator,
        workflow=workflow,
        next_at=None if next_at == NEVER or runs == 0 else next_at,
        is_paused=spending[2],
        balance_wei=balance,
        starts=found.when,
        limits=SpendingLimits(*limits),
        spent_today_wei=spent.spent_on_day(now),
        lasts_until=estimate_depletion_time(balance, spent, per_day, now, expected_wei, stream_s),
        can_pay=balance >= MIN_START_GAS * price,
    )


def decode_event_overview(fields: tuple[Any, ...], now: int, gas_price_wei: int) -> ScheduleOverview:
    """Decode an event schedule's overview."""
    schedule, owner, terms, limits, spending, since, balance = fields
    creator, workflow, emitter, topics = terms
    spent, wanted = decode_spending(spending), tuple(topic if any(topic) else None for topic in topics)
    return ScheduleOverview(
        schedule=schedule,
        owner=owner,
        creator=creator,
        workflow=workflow,
        next_at=None,
        is_paused=spending[2],
        balance_wei=balance,
        starts=describe_trigger(emitter, wanted),
        awaits=EventSchedule(schedule, workflow, emitter, wanted, since),
        limits=SpendingLimits(*limits),
        spent_today_wei=spent.spent_on_day(now),
        lasts_until=estimate_depletion_time(balance, spent, limits[0], now, 0),
        can_pay=balance >= MIN_START_GAS * min(gas_price_wei, limits[1]),
    )


def decode_spending(spending: tuple[Any, ...]) -> RecentSpending:
    """Convert the contract's `Spending` struct to a `RecentSpending`."""
    day, wei, _, day_before, wei_before = spending
    return RecentSpending(day, wei, day_before, wei_before)
