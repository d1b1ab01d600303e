"""Compares a gas deposit with the costs of its forwarders' actions, for `workflow validate` and `release publish`."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from hourglass.common.amounts import format_gwei
from hourglass.extensions.costs.executions import MONTH_DAYS
from hourglass.operations.review.action_costs import RELAYER_SHARES, ActionCosts
from hourglass.operations.review.figures import format_count, format_wei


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
