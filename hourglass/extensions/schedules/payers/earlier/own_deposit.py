"""A schedule that pays from a deposit of its own.

A start pays every phase's fee and its streams' whole deposit. All of that counts against the daily limit, although the
unused part returns later as credit in the fee vault, which the schedule collects when it needs to.
"""

from dataclasses import replace

from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.costs.executions import Cost, Tariff, estimate_execution
from hourglass.extensions.schedules.contracts.budget import (
    MIN_START_GAS,
    Funding,
    Usage,
    find_idle_s,
    starts_on_demand,
)
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.payers.base import SchedulePayer, format_ether
from hourglass.reasons import Reason
from hourglass.workflow.review.critical_path import max_duration_s
from hourglass.workflow.schedules.runway import (
    SPARE_ACTIONS,
    Runway,
    SpendingRate,
    forecast_runway,
    measure_spending,
)
from hourglass.workflow.schedules.terms import estimate_starts_per_day, least_starts_per_day


class OwnDepositPayer(SchedulePayer):
    """The schedule's own ether and its refunds, within its daily limit."""

    paid_from = ""
    limit_name = "daily limit"

    def forecast(self, usage: Usage, funding: Funding) -> ScheduleOverview:
        """Forecast the deposit together with its refunds."""
        schedule = self.schedule
        price_wei = usage.gas_price_wei
        start_wei = funding.fee_wei + _start_gas(usage, funding) * price_wei
        runway = forecast_depletion(schedule.balance_wei, schedule.next_at, usage, funding)
        return replace(
            schedule,
            lasts_until=runway.until,
            is_too_early=runway.is_too_early,
            credit_wei=funding.credit_wei,
            start_wei=start_wei,
            starts_per_day=usage.per_day_wei // start_wei if start_wei else None,
            can_pay=schedule.balance_wei + funding.credit_wei >= MIN_START_GAS * price_wei,
        )

    def foresee_obstacle(self, usage: Usage) -> str:
        """Check the deposit and the limit against a start's whole payment."""
        start_wei = self.schedule.start_wei or 0
        funds_wei = self.schedule.balance_wei + self.schedule.credit_wei
        if 0 < funds_wei < start_wei:
            return f"DepositTooSmall({start_wei}, {funds_wei})"
        return self._check_daily_limit(usage, start_wei)

    def explain_lack_of_funds(self) -> tuple[str, Reason, str] | None:
        """Name an empty or insufficient deposit."""
        if not (wei := self.schedule.balance_wei):
            problem = "has no deposit, so it cannot start executions"
        elif not self.schedule.can_pay:
            problem = f"cannot start executions: its deposit of {format_ether(wei)} does not cover the cost of a start"
        else:
            return None
        return problem, Reason.SCHEDULE_UNPAID, self.describe_top_up()

    def describe_funds(self) -> str:
        """Name the deposit with its refunds."""
        return f"Its deposit of {format_ether(self.schedule.balance_wei + self.schedule.credit_wei)}"

    def describe_spending(self) -> dict[str, str]:
        """Show the spending with the daily limit."""
        if (limits := self.schedule.limits) is None:
            return {}
        spent, limit = map(ETHER.format_amount, (self.schedule.spent_today_wei, limits.per_day_wei))
        return {"spent today": f"{spent} of {limit}"}

    def describe_top_up(self) -> str:
        """Name `hourglass schedule deposit`."""
        return f"Add funds with `hourglass schedule deposit {self.schedule.schedule} ETHER`."

    def describe_closing(self) -> str:
        """Say that the deposit returns."""
        return f", and return its deposit to {self.schedule.owner}"

    def cap_daily_limit(self, limit_wei: int) -> int:
        """Return the limit, which is the only one."""
        return limit_wei


def _start_gas(usage: Usage, funding: Funding) -> int:
    """Return the gas of a start that a schedule's own deposit pays for."""
    return Tariff(funding.storage, bool(funding.fee_wei)).start_gas(usage.timing is None)


def forecast_depletion(balance_wei: int, next_at: int | None, usage: Usage, funding: Funding) -> Runway:
    """Return the time from which a start may fail for lack of ether.

    The estimate errs early: it assumes that every phase runs, and ignores refunds that are still locked.
    """
    timing = usage.timing
    spent = usage.spent
    definition = funding.definition
    gas_wei = _start_gas(usage, funding) * usage.gas_price_wei
    if not (start_wei := funding.fee_wei + gas_wei):
        return Runway()
    # Settling and refunding a stream take about as much gas as its start.
    kept_wei = start_wei - max(0, _find_allowance_wei(funding) - gas_wei)
    if funding.terms is not None:
        cost = estimate_execution(definition, funding.tariff)
        cost += Cost(_start_gas(usage, funding) - funding.tariff.start_gas())
        kept_wei = min(start_wei, usage.pricing(funding.tariff).charge(funding.load(timing), cost))
    reserve_wei = start_wei
    is_on_demand = starts_on_demand(definition, timing)
    if is_on_demand:
        reserve_wei = max(start_wei, min((1 + SPARE_ACTIONS) * start_wei, usage.per_day_wei))
    starts = 0 if timing is None else estimate_starts_per_day(timing, find_idle_s(definition))
    if timing is not None and spent.day_before:
        # A record is overruled only by the starts that no execution can hold off.
        starts = least_starts_per_day(timing, max_duration_s(definition))
    further = measure_spending(spent, usage.now, start_wei, starts)
    # The recorded spending and the limit include refundable amounts, which the deposit gets back.
    daily_wei = min(starts * start_wei + further.daily_wei, usage.per_day_wei) * kept_wei / start_wei
    rate = SpendingRate(daily_wei, is_on_demand and further.is_too_early)
    return forecast_runway(balance_wei + funding.credit_wei - reserve_wei, rate, max(usage.now, next_at or 0))


def _find_allowance_wei(funding: Funding) -> int:
    """Return the part of the fee that is set aside for the gas of settlements. Nearly all of it is refunded."""
    if (rate := funding.rate) is None:
        return 0
    ticks_wei = replace(rate, gas_allowance=0).deposit_for(funding.definition)
    return min(funding.fee_wei, rate.deposit_for(funding.definition) - ticks_wei)
