"""Converts the results of the `Schedules` contract's overview functions to `ScheduleOverview` objects."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from hourglass.chain.calls import FeeQuote
from hourglass.chain.encoding.decoding import DECODING_ERRORS
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.transactions.pricing import cap_tip_to_refund, reimbursable_price
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.budget import (
    Demand,
    Funding,
    Usage,
    estimate_demand,
    forecast_balance,
    forecast_depletion,
    own_start_gas,
)
from hourglass.extensions.schedules.contracts.calls import decode_terms
from hourglass.extensions.schedules.contracts.event_names import describe_trigger
from hourglass.extensions.schedules.contracts.port import EventSchedule, ScheduleOverview, SpendingLimits
from hourglass.workflow.encoding.topics import from_stored_filter
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import DAY_S, RecentSpending

NEVER = 2**40 - 1
MIN_START_GAS = 100_000
"""The minimum gas that a schedule needs to start an execution."""
FORECAST_ERRORS = (ChainError, *DECODING_ERRORS)
"""The failures that an author's definition or terms can cause. They must cost only that author's forecast."""


def decode_timed_overview(fields: tuple[Any, ...], now: int, fees: FeeQuote) -> ScheduleOverview:
    """Decode the state of a time-based schedule.

    The field `due_at` is left unset, and needs a separate contract call.
    """
    schedule, owner, terms, limits, spending, next_at, balance = fields
    (per_day, max_gas_price, runs), spent = limits, decode_spending(spending)
    creator, workflow, found = decode_terms(terms, runs)
    price = min(reimbursable_price(fees), max_gas_price)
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
        usage=Usage(now, found, spent, per_day, price, cap_tip_to_refund(fees).priority_fee_wei),
        can_pay=balance >= MIN_START_GAS * price,
    )


def decode_event_overview(fields: tuple[Any, ...], now: int, fees: FeeQuote) -> ScheduleOverview:
    """Decode an event schedule's overview."""
    schedule, owner, terms, limits, spending, since, balance = fields
    creator, workflow, emitter, topics = terms
    spent, wanted = decode_spending(spending), from_stored_filter(topics)
    price = min(reimbursable_price(fees), limits[1])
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
        usage=Usage(now, None, spent, limits[0], price, cap_tip_to_refund(fees).priority_fee_wei),
        can_pay=balance >= MIN_START_GAS * price,
    )


def apply_sponsor(overview: ScheduleOverview, sponsor: PayerAccount) -> ScheduleOverview:
    """Mark a schedule as paid from its owner's balance."""
    least_wei = max(1, 0 if overview.usage is None else MIN_START_GAS * overview.usage.gas_price_wei)
    return replace(overview, sponsor=sponsor, can_pay=min(sponsor.balance, sponsor.budget) >= least_wei)


def apply_funding(overview: ScheduleOverview, funding: Funding | None) -> ScheduleOverview:
    """Add the fields that depend on the workflow's fee and the schedule's refunds."""
    usage = overview.usage
    if usage is None or funding is None:
        return overview
    if overview.sponsor is not None and funding.terms is not None:
        return _apply_sponsored_funding(overview, usage, overview.sponsor, funding)
    start_wei = funding.fee_wei + own_start_gas(usage, funding) * usage.gas_price_wei
    runway = forecast_depletion(overview.balance_wei, overview.next_at, usage, funding)
    return replace(
        overview,
        lasts_until=runway.until,
        is_too_early=runway.is_too_early,
        credit_wei=funding.credit_wei,
        start_wei=start_wei,
        starts_per_day=usage.per_day_wei // start_wei if start_wei else None,
        can_pay=overview.balance_wei + funding.credit_wei >= MIN_START_GAS * usage.gas_price_wei,
    )


def _apply_sponsored_funding(
    overview: ScheduleOverview, usage: Usage, sponsor: PayerAccount, funding: Funding
) -> ScheduleOverview:
    # A running execution releases its lock before the next start, and each day has a new budget.
    is_current = funding.sponsor == sponsor and not sponsor.running
    is_later = (overview.next_at or 0) // DAY_S > usage.now // DAY_S
    has_ended = is_later and sponsor.spent_today and funding.obstacle.startswith("BudgetSpent")
    demand = estimate_demand(usage, funding)
    start_wei, counted_wei = (
        demand.start_wei,
        funding.tariff.start_gas(usage.timing is None) * usage.gas_price_wei,
    )
    starts = usage.per_day_wei // max(1, counted_wei)
    overview = replace(
        overview,
        demand=demand,
        counted_wei=counted_wei,
        obstacle=funding.obstacle if is_current and not has_ended else "",
        credit_wei=funding.credit_wei,
        start_wei=start_wei,
        starts_per_day=min(starts, sponsor.budget // start_wei) if start_wei else None,
    )
    return _apply_demands(overview, [demand])


def share_balances(overviews: Iterable[ScheduleOverview]) -> list[ScheduleOverview]:
    """Correct the forecasts of sponsored schedules for the other schedules that spend the same balance."""
    found, demands = list(overviews), dict[Address, list[Demand]]()
    for overview in found:
        if overview.demand is not None and overview.is_active:
            demands.setdefault(overview.owner, []).append(overview.demand)
    return [
        _apply_demands(overview, shared)
        if overview.demand is not None and len(shared := demands.get(overview.owner, [])) > 1
        else overview
        for overview in found
    ]


def _apply_demands(overview: ScheduleOverview, demands: list[Demand]) -> ScheduleOverview:
    assert overview.sponsor is not None
    assert overview.usage is not None
    runway = forecast_balance(overview.sponsor, demands, overview.usage.now)
    until = runway.until and max(runway.until, overview.next_at or 0)
    return replace(overview, lasts_until=until, is_too_early=runway.is_too_early)


def decode_spending(spending: tuple[Any, ...]) -> RecentSpending:
    """Convert the contract's `Spending` struct to a `RecentSpending`."""
    day, wei, _, day_before, wei_before = spending
    return RecentSpending(day, wei, day_before, wei_before)
