"""A schedule that its owner's balance in an `AtCostVault` pays for. The owner's other schedules share the balance."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import assert_never

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.schedules.contracts.budget import Demand, Funding, Usage, starts_on_demand
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.payers.base import SchedulePayer, format_ether
from hourglass.reasons import Reason
from hourglass.workflow.schedules.runway import (
    ROUTINE_TOLERANCE,
    SURGE_FACTOR,
    SURGE_PAYMENTS,
    Runway,
    SpendingRate,
    forecast_runway,
    measure_spending,
)
from hourglass.workflow.schedules.terms import DAY_S, ScheduleKind

BALANCE_ADVICE = "The schedule's owner can add funds with `hourglass fees deposit ETHER`."
BUDGET_ADVICE = "The schedule's owner can raise the budget with `hourglass fees deposit 0 --per-day ETHER`."


@dataclass(frozen=True)
class BalancePayer(SchedulePayer):
    """The owner's balance, within its daily budget."""

    account: PayerAccount

    paid_from = "owner's balance"
    limit_name = "own daily limit for the gas of its starts"

    def forecast(self, usage: Usage, funding: Funding) -> ScheduleOverview:
        """Forecast the schedule as if it had the balance to itself."""
        account = self.account
        demand = estimate_demand(usage, funding)
        # A running execution releases its lock before the next start, and each day has a new budget.
        is_current = funding.sponsor == account and not account.running
        is_later = (self.schedule.next_at or 0) // DAY_S > usage.now // DAY_S
        # No new day admits a lock that exceeds all that may leave the balance in a day.
        fits_a_day = demand.pricing.locking([demand.load]) <= account.budget
        has_ended = (
            is_later and fits_a_day and account.spent_today and funding.obstacle.startswith("BudgetSpent")
        )
        start_wei = demand.start_wei
        counted_wei = funding.tariff.start_gas(usage.timing is None) * usage.gas_price_wei
        starts = usage.per_day_wei // max(1, counted_wei)
        return replace(
            self.share([demand]),
            demand=demand,
            counted_wei=counted_wei,
            obstacle=funding.obstacle if is_current and not has_ended else "",
            credit_wei=funding.credit_wei,
            start_wei=start_wei,
            starts_per_day=min(starts, account.budget // start_wei) if start_wei else None,
        )

    def share(self, demands: Sequence[Demand]) -> ScheduleOverview:
        """Return the schedule with the forecast for all of these demands on the balance."""
        assert self.schedule.usage is not None
        runway = forecast_balance(self.account, demands, self.schedule.usage.now)
        until = runway.until and max(runway.until, self.schedule.next_at or 0)
        return replace(self.schedule, lasts_until=until, is_too_early=runway.is_too_early)

    def foresee_obstacle(self, usage: Usage) -> str:
        """Check an event schedule's own limit. The vault has checked the balance."""
        match self.schedule.kind:
            case ScheduleKind.TIMED:
                counted_wei = 0
            case ScheduleKind.EVENT:
                counted_wei = self.schedule.counted_wei
            case _:
                assert_never(self.schedule.kind)
        return self._check_daily_limit(usage, counted_wei)

    def explain_lack_of_funds(self) -> tuple[str, Reason, str] | None:
        """Name the balance and the budget, and advise raising the smaller one."""
        if self.schedule.can_pay:
            return None
        balance = self.account.balance
        budget = self.account.budget
        funds = (
            f"its owner has a balance of {format_ether(balance)} and a daily budget of {format_ether(budget)}"
        )
        return (
            f"cannot start executions: {funds}",
            Reason.BALANCE_SPENT,
            BUDGET_ADVICE if budget < balance else BALANCE_ADVICE,
        )

    def describe_funds(self) -> str:
        """Name the balance."""
        return f"Its owner's balance of {format_ether(self.account.balance)}"

    def describe_spending(self) -> dict[str, str]:
        """Show the schedule's own limit only if it is below the budget."""
        fields = {}
        account = self.account
        if (limits := self.schedule.limits) is not None:
            limit = f" of {format_ether(limits.per_day_wei)}" if limits.per_day_wei < account.budget else ""
            fields["spent today"] = ETHER.format_amount(self.schedule.spent_today_wei) + limit
        spent, budget = map(ETHER.format_amount, (account.spent_today, account.budget))
        return fields | {"owner spent today": f"{spent} of {budget}"}

    def describe_top_up(self) -> str:
        """Name `hourglass fees deposit`."""
        return BALANCE_ADVICE

    def describe_closing(self) -> str:
        """Return "", because the balance stays."""
        return ""

    def cap_daily_limit(self, limit_wei: int) -> int:
        """Cap the limit at the budget."""
        return min(limit_wei, self.account.budget)


def estimate_demand(usage: Usage, funding: Funding) -> Demand:
    """Return a sponsored schedule's demand: that of its timing, and of the recent starts beyond it."""
    timing = usage.timing
    tariff = funding.tariff
    pricing = usage.pricing(tariff)
    load = funding.load(timing)
    # The schedule records only the gas of its starts, to which an execution's other costs are proportional.
    recorded_wei = max(1, tariff.start_gas(timing is None) * pricing.gas_price)
    recorded = measure_spending(usage.spent, usage.now, recorded_wei, load.idle_starts)
    # A timer's further start ends the previous stream, so it adds no ticks.
    further_wei = pricing.charge(load, load.action if timing is None else load.whole_execution)
    further = SpendingRate(
        recorded.daily_wei * further_wei / recorded_wei,
        recorded.is_too_early and starts_on_demand(funding.definition, timing),
    )
    return Demand(pricing, load, further, pricing.charge(load, load.execution))


def forecast_balance(sponsor: PayerAccount, demands: Sequence[Demand], start: int) -> Runway:
    """Return the time from which a balance may fail to pay for a start of these schedules."""
    idle_wei = sum(demand.idle_wei for demand in demands)
    daily_wei = sum(demand.daily_wei for demand in demands)
    # Today's spending also shows what no schedule's record does, such as the owner's own starts. A long stream pays for
    # all of its ticks on one day.
    busiest_wei = sum(demand.idle_wei * max(1, 1 / (demand.load.idle_starts or 1)) for demand in demands)
    further_wei = max(0, sponsor.spent_today - busiest_wei * ROUTINE_TOLERANCE)
    is_surge = (
        further_wei - SURGE_PAYMENTS * max(demand.start_wei for demand in demands) > SURGE_FACTOR * daily_wei
    )
    rate = SpendingRate(
        max(min(daily_wei, sponsor.budget), further_wei and idle_wei + further_wei),
        is_surge or any(demand.further.is_too_early for demand in demands),
    )
    reserve_wei = max(demand.pricing.reserve([demand.load]) for demand in demands)
    return forecast_runway(sponsor.balance - reserve_wei, rate, start)
