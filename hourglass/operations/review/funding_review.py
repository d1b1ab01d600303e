"""Compares deposits and daily budgets with forecasts, for `workflow validate` and `release publish`."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from math import ceil
from typing import Any

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.gas_reserves import default_reserve_wei
from hourglass.chain.transactions.storage_costs import read_storage_prices_or_default
from hourglass.common.amounts import ETHER_DECIMALS, format_gwei, format_units
from hourglass.extensions.costs.executions import MONTH_DAYS, Tariff
from hourglass.extensions.costs.loads import Service
from hourglass.operations.project.funding_settings import GasBudget
from hourglass.operations.review.forecast import (
    ADVICE_MARGIN,
    RELAYER_SHARES,
    SPIKE_BASE_FEE_WEI,
    ActionCosts,
    Forecast,
    forecast,
    round_up,
)
from hourglass.operations.review.network_checks import read_absences_gas
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.schedules.runway import estimate_days

BUDGET_RULE = "low_budget"
DEPOSIT_RULE = "low_deposit"


@dataclass(frozen=True, slots=True)
class ActionReview:
    """The forwarders on one chain, with the amounts of its gas deposit in wei. An unknown value is None."""

    costs: ActionCosts
    chain_id: int | None
    """The destination chain, or None for the source chain."""
    price_wei: int | None = None
    deposit: int | None = None
    per_day: int | None = None
    spike_price_wei: int | None = None
    """The gas price at which the deposit must still pay for one action."""

    @property
    def _subject(self) -> str:
        return "gas deposit" if self.chain_id is None else f"gas deposit on chain {self.chain_id}"

    @property
    def _actions(self) -> int | None:
        if self.price_wei is None or self.deposit is None:
            return None
        return self.costs.actions(self.deposit, self.price_wei)

    def _actions_per_day(self, shares: int = 1) -> int | None:
        if self.price_wei is None or self.per_day is None:
            return None
        day_wei = self.per_day if self.deposit is None else min(self.per_day, self.deposit)
        return self.costs.actions(day_wei // shares, self.price_wei)

    def lines(self) -> Iterator[str]:
        """Yield the forecast in sentences."""
        if self.price_wei is None:
            yield f"Each action costs the {self._subject} ≈ {self.costs.gas:,} gas."
            return
        line = f"Each action costs the {self._subject} ≈ {format_wei(self.costs.gas * self.price_wei)}"
        line += (
            "." if self.chain_id is None else f" at {format_gwei(self.price_wei, 2)}, without any data fee."
        )
        if (actions := self._actions) is not None and self.deposit is not None:
            line += (
                f" A deposit of {format_wei(self.deposit)} pays for about {format_count(actions, 'action')}."
            )
        yield line
        if (daily := self._actions_per_day()) is not None:
            yield (
                f"The {self._subject} allows about {format_count(daily, 'action')} a day, or "
                f"{self._actions_per_day(RELAYER_SHARES):,} while only one of several aggregators is running."
            )

    def explain_low_limit(self) -> str:
        """Return why the daily limit is too small, or ""."""
        if self.per_day is None or self.price_wei is None:
            return ""
        if not (problem := self._explain_unpaid_action(self.per_day)):
            if self.per_day >= self.costs.busy_day_wei(self.price_wei):
                return ""
            problem = "may stop actions until midnight UTC on a busy day"
        return f"The daily limit of {format_wei(self.per_day)} of the {self._subject} {problem}."

    def explain_low_deposit(self) -> str:
        """Return why the deposit is too small, or ""."""
        if self.deposit is None or (actions := self._actions) is None:
            return ""
        problem = f"pays for only about {format_count(actions, 'action')}" if actions < MONTH_DAYS else ""
        if problem := problem or self._explain_unpaid_action(self.deposit):
            return f"The {self._subject} has {format_wei(self.deposit)}, which {problem}."
        return ""

    def _explain_unpaid_action(self, wei: int) -> str:
        for price_wei in filter(None, (self.price_wei, self.spike_price_wei)):
            if wei < (least_wei := self.costs.least_wei(price_wei)):
                return f"may not pay for an action at {format_gwei(price_wei, 3)}: that needs {format_wei(least_wei)}"
        return ""

    def as_json(self) -> dict[str, Any]:
        """Return the forecast for JSON output. The amount is a decimal string in wei."""
        return {
            "chain id": self.chain_id,
            "gas": self.costs.gas,
            "action": None if self.price_wei is None else str(self.costs.gas * self.price_wei),
            "actions": self._actions,
            "actions per day": self._actions_per_day(),
            "actions per day and aggregator": self._actions_per_day(RELAYER_SHARES),
        }


@dataclass(frozen=True, slots=True)
class FundingReview:
    """A forecast with the amounts that pay for it, in wei."""

    forecast: Forecast
    balance: int | None = None
    """The balance in the fee vault, or None if the author has stated no deposit."""
    budget: int | None = None
    """The balance's daily budget, or None if it will be the advised one."""
    gas_share: Fraction = Fraction(0)
    """The part of `funding.per_day` that the source chain's gas deposit gets."""
    gas: GasBudget | None = None
    """The stated amounts of the source chain's gas deposit."""
    is_capped: bool = True
    """False if the vault is not this release's build, and so may admit a lock of more than three budgets."""

    @property
    def advised_per_day(self) -> int:
        """The advised value of `funding.per_day`."""
        outlook = self.forecast
        share = self.gas_share
        if not share:
            return outlook.advised_budget
        return round_up(
            ceil(max(outlook.advised_budget / (1 - share), outlook.feed_advised_budget / share)), 3
        )

    @property
    def advised_gas_per_day(self) -> int:
        """The gas deposit's part of `advised_per_day`."""
        return int(self.advised_per_day * self.gas_share)

    @property
    def _forwarders(self) -> Iterator[ActionReview]:
        outlook = self.forecast
        gas = self.gas
        for chain_id, costs in outlook.forwarders.items():
            if chain_id is not None:
                yield ActionReview(costs, chain_id)
                continue
            deposit, per_day = (None, None) if gas is None else (gas.deposit, gas.per_day)
            yield ActionReview(costs, None, outlook.gas_price_wei, deposit, per_day, outlook.spike_price_wei)

    @property
    def _budget(self) -> int:
        return self.forecast.advised_budget if self.budget is None else self.budget

    @property
    def _feed_days(self) -> int | None:
        """The days for which the gas deposit pays for heartbeats, if it keeps a reserve for one feed."""
        if self.gas is None or not self.forecast.feed_idle_day:
            return None
        deposit = self.gas.deposit
        reserve = self.gas.reserve
        spendable = deposit - (default_reserve_wei(deposit // 2, 1) if reserve is None else reserve)
        return int(estimate_days(spendable, self.forecast.feed_idle_day) or 0)

    @property
    def _feed_updates_per_day(self) -> int | None:
        if self.gas is None or self.gas.per_day is None or not self.forecast.feed_update:
            return None
        return self.gas.per_day // self.forecast.feed_update

    def lines(self) -> list[str]:
        """Return the forecast in sentences."""
        outlook = self.forecast
        costs = [f"{'an idle' if outlook.action else 'a'} day costs ≈ {format_wei(outlook.idle_day)}"] * bool(
            outlook.idle_day
        )
        costs += [f"an action costs ≈ {format_wei(outlook.action)}"] * bool(outlook.action)
        lines = [f"At a base fee of {format_gwei(outlook.base_fee_wei, 2)}, {' and '.join(costs)}."]
        if outlook.feed_update:
            lines.append(
                f"The gas deposit also pays ≈ {format_wei(outlook.feed_idle_day)} a day for heartbeats, and "
                f"≈ {format_wei(outlook.feed_update)} for each further update of a feed."
            )
        if (days := self._feed_days) is not None and self.gas is not None:
            lines.append(
                f"Beside its reserve, a gas deposit of {format_wei(self.gas.deposit)} pays for about "
                f"{format_count(days, 'day')} of heartbeats."
            )
        if (updates := self._feed_updates_per_day) is not None:
            lines.append(
                f"The gas deposit's daily limit allows about {format_count(updates, 'update')} a day."
            )
        lines += [line for review in self._forwarders for line in review.lines()]
        advice = f"The advised daily budget is {format_wei(self.advised_per_day)}."
        actions = replace(outlook, event_limits=()).actions_per_day(self._budget)
        if actions is not None:
            advice += f" A budget of {format_wei(self._budget)} allows about {format_count(actions, 'action')} a day."
        lines.append(advice)
        if (events := outlook.events_per_day) is not None and actions is not None and events < actions:
            lines.append(
                f"The event schedules' own limits allow only about {format_count(events, 'action')} a day. "
                "To change them, set `funding.schedules.per_day`, or run `hourglass schedule limit`."
            )
        elif events is not None:
            lines.append(
                "The event schedules' own limits let events use the whole budget. To prevent that, set a lower "
                "`funding.schedules.per_day`, or run `hourglass schedule limit`."
            )
        if outlook.others_day:
            lines.append(
                f"The account's other services take ≈ {format_wei(outlook.others_day)} a day from the balance."
            )
        if self.balance is not None:
            idle = outlook.days(self.balance)
            acting = outlook.days(self.balance, 1)
            spans = (
                [] if idle is None else [f"{format_count(idle, 'day')}{' if idle' if outlook.action else ''}"]
            )
            spans += [f"{format_count(acting or 0, 'day')} with one action a day"] * bool(outlook.action)
            lines.append(f"A balance of {format_wei(self.balance)} lasts about {', or '.join(spans)}.")
        return lines

    def findings(self) -> Iterator[Finding]:
        """Yield a warning for each daily limit and each deposit that is too small."""
        raise_budget = (
            f"Raise `funding.per_day` to {format_wei(self.advised_per_day)}, or run `hourglass fees deposit 0 "
            f"--per-day {format_units(self.advised_per_day, ETHER_DECIMALS)}`."
        )
        raise_deposit = "Raise `funding.deposit` before it is paid, or run `hourglass fees deposit ETHER`."
        if problem := self._explain_low_budget():
            text = f"The balance's daily budget of {format_wei(self._budget)} {problem}. {raise_budget}"
            yield Finding(Severity.WARNING, BUDGET_RULE, text)
        if self.balance is not None and (problem := self._explain_low_balance(self.balance)):
            text = f"A balance of {format_wei(self.balance)} {problem}. {raise_deposit}"
            yield Finding(Severity.WARNING, DEPOSIT_RULE, text)
        if (days := self._feed_days) is not None and days < MONTH_DAYS:
            text = f"The stated gas deposit pays for only about {format_count(days, 'day')} of heartbeats."
            yield Finding(Severity.WARNING, DEPOSIT_RULE, f"{text} {raise_deposit}")
        if not self.gas_share:
            raise_budget = (
                f"Raise the gas deposit's `per_day` to {format_wei(self.forecast.feed_advised_budget)}."
            )
            raise_deposit = "Raise its `deposit` before it is paid, or run `hourglass gas deposit ETHER`."
        for review in self._forwarders:
            if problem := review.explain_low_limit():
                yield Finding(Severity.WARNING, BUDGET_RULE, f"{problem} {raise_budget}")
            if problem := review.explain_low_deposit():
                yield Finding(Severity.WARNING, DEPOSIT_RULE, f"{problem} {raise_deposit}")

    def _explain_low_budget(self) -> str:
        outlook = self.forecast
        if self._budget < outlook.least_budget:
            is_met_today = not self.is_capped and self._budget >= outlook.least_uncapped_budget
            verb = "would, after a switch to this release's vault, leave" if is_met_today else "leaves"
            problem = f"{verb} gaps in the service, which needs at least {format_wei(outlook.least_budget)}"
            return ". ".join((problem, *self._explain_rejected_starts()))
        # The advice moves with the gas price, so a budget may use up its margin.
        if self._budget * ADVICE_MARGIN < outlook.advised_budget:
            return f"may stop the service until midnight UTC on a busy day, or at {format_gwei(SPIKE_BASE_FEE_WEI)}"
        return ""

    def _explain_rejected_starts(self) -> Iterator[str]:
        for start in self.forecast.starts:
            if start.is_admitted(self._budget):
                continue
            is_rejected_today = self.is_capped or self._budget < start.least_budget
            subject = "The vault admits" if is_rejected_today else "This release's vault would admit"
            text = f"{subject} no start of {start.workflow} at this gas price"
            if percent := start.fitting_percent(self._budget):
                text += (
                    f", because a start locks {format_wei(start.lock)}, and at most three budgets may leave the "
                    f"balance in a day. Streams with {percent} % of their `timeout` would fit"
                )
            yield text

    def _explain_low_balance(self, balance: int) -> str:
        outlook = self.forecast
        if balance < outlook.least_balance:
            return f"does not cover the {format_wei(outlook.least_balance)} that the starts lock"
        if (days := outlook.days(balance, 1)) is not None and days < MONTH_DAYS:
            return f"lasts only about {format_count(days, 'day')}"
        if balance < outlook.spike_balance:
            spike = format_gwei(SPIKE_BASE_FEE_WEI)
            return f"does not cover the {format_wei(outlook.spike_balance)} that the starts lock at {spike}"
        return ""

    def as_json(self) -> dict[str, Any]:
        """Return the forecast for JSON output. Amounts are decimal strings in wei."""
        outlook = self.forecast
        balance = self.balance
        return {
            "base fee": str(outlook.base_fee_wei),
            "idle day": str(outlook.idle_day),
            "action": str(outlook.action),
            "feeds per idle day": str(outlook.feed_idle_day),
            "feed update": str(outlook.feed_update),
            "feed days": self._feed_days,
            "feed updates per day": self._feed_updates_per_day,
            "forwarders": [review.as_json() for review in self._forwarders],
            "advised per day": str(self.advised_per_day),
            "budget": str(self._budget),
            "actions per day": outlook.actions_per_day(self._budget),
            "balance": None if balance is None else str(balance),
            "idle days": None if balance is None else outlook.days(balance),
            "days with a daily action": None if balance is None else outlook.days(balance, 1),
        }


async def forecast_on_network(vault: AtCostVault, services: Sequence[Service]) -> Forecast:
    """Forecast services at the chain's current prices. Raises ChainError."""
    fees = await vault.chain.fees()
    storage = await read_storage_prices_or_default(vault.chain.rpc)
    tariff = Tariff.at_cost(await vault.terms(), storage)
    absences_gas = await read_absences_gas(vault.chain, *(service.definition for service in services))
    return forecast(services, tariff, fees.base_fee_wei, fees.priority_fee_wei, absences_gas)


def format_wei(wei: int) -> str:
    """Format an amount in ether, with three significant digits."""
    return f"{format_units(wei, ETHER_DECIMALS, 3)} ETH"


def format_count(number: int, noun: str) -> str:
    """Format a number with its noun."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"
