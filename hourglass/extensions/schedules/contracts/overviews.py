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
from hourglass.workflow.schedules.terms import RecentSpending, Schedule

NEVER = 2**40 - 1
FORECAST_ERRORS = (ChainError, *DECODING_ERRORS)
"""The failures that an author's definition or terms can cause. They must cost only that author's forecast."""


def decode_timed_overview(fields: tuple[Any, ...], now: int, fees: FeeQuote) -> ScheduleOverview:
    """Decode the state of a time-based schedule.

    The field `due_at` is left unset, and needs a separate contract call.
    """
    _, _, terms, (_, _, runs), _, next_at, _ = fields
    creator, workflow, timing = decode_terms(terms, runs)
    overview = _decode_overview(fields, creator, workflow, timing, now, fees)
    return replace(overview, next_at=None if next_at == NEVER or runs == 0 else next_at, starts=timing.when)


def decode_event_overview(fields: tuple[Any, ...], now: int, fees: FeeQuote) -> ScheduleOverview:
    """Decode an event schedule's overview."""
    schedule, _, (creator, workflow, emitter, topics), _, _, since, _ = fields
    awaits = EventSchedule(schedule, workflow, emitter, from_stored_filter(topics), since)
    overview = _decode_overview(fields, creator, workflow, None, now, fees)
    return replace(overview, starts=describe_trigger(emitter, awaits.topics), awaits=awaits)


def _decode_overview(
    fields: tuple[Any, ...],
    creator: Address,
    workflow: str,
    timing: Schedule | None,
    now: int,
    fees: FeeQuote,
) -> ScheduleOverview:
    schedule, owner, _, limits, spending, _, balance = fields
    spent = decode_spending(spending)
    price = min(reimbursable_price(fees), limits[1])
    return ScheduleOverview(
        schedule=schedule,
        owner=owner,
        creator=creator,
        workflow=workflow,
        next_at=None,
        is_paused=spending[2],
        balance_wei=balance,
        limits=SpendingLimits(*limits),
        spent_today_wei=spent.spent_on_day(now),
        usage=Usage(now, timing, spent, limits[0], price, cap_tip_to_refund(fees).priority_fee_wei),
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
    listed = list(overviews)
    demands = dict[Address, list[Demand]]()
    for overview in listed:
        if overview.demand is not None and overview.is_active:
            demands.setdefault(overview.owner, []).append(overview.demand)
    return [
        BalancePayer(overview, overview.sponsor).share(shared)
        if overview.sponsor and overview.demand and len(shared := demands.get(overview.owner, [])) > 1
        else overview
        for overview in listed
    ]


def decode_spending(spending: tuple[Any, ...]) -> RecentSpending:
    """Convert the contract's `Spending` struct to a `RecentSpending`."""
    day, wei, _, day_before, wei_before = spending
    return RecentSpending(day, wei, day_before, wei_before)
