"""Converts the results of the `Schedules` contract's overview functions to `ScheduleOverview` objects."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from hourglass.chain.calls import FeeQuote
from hourglass.chain.encoding.decoding import DECODING_ERRORS
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.transactions.pricing import cap_tip_to_refund, reimbursable_price
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.budget import MIN_START_GAS, Demand, Funding, Usage
from hourglass.extensions.schedules.contracts.calls import decode_terms
from hourglass.extensions.schedules.contracts.event_names import describe_trigger
from hourglass.extensions.schedules.contracts.port import EventSchedule, ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.payers.balance import BalancePayer
from hourglass.extensions.schedules.payers.factory import payer_of
from hourglass.workflow.encoding.topics import from_stored_filter
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import RecentSpending

NEVER = 2**40 - 1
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
    return payer_of(overview, funding).forecast(usage, funding)


def share_balances(overviews: Iterable[ScheduleOverview]) -> list[ScheduleOverview]:
    """Correct the forecasts of sponsored schedules for the other schedules that spend the same balance."""
    found, demands = list(overviews), dict[Address, list[Demand]]()
    for overview in found:
        if overview.demand is not None and overview.is_active:
            demands.setdefault(overview.owner, []).append(overview.demand)
    return [
        BalancePayer(overview, overview.sponsor).share(shared)
        if overview.sponsor and overview.demand and len(shared := demands.get(overview.owner, [])) > 1
        else overview
        for overview in found
    ]


def decode_spending(spending: tuple[Any, ...]) -> RecentSpending:
    """Convert the contract's `Spending` struct to a `RecentSpending`."""
    day, wei, _, day_before, wei_before = spending
    return RecentSpending(day, wei, day_before, wei_before)
