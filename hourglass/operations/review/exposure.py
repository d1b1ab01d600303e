"""The most that the AVS's owner could take from a balance in the fee vault, by upgrading the state machine."""

from dataclasses import dataclass

from hourglass.chain.fees.terms import MAX_BUDGETS_PER_DAY
from hourglass.operations.review.funding_review import format_wei


@dataclass(frozen=True, slots=True)
class Exposure:
    """An account's balance and daily budget, in wei. The locks of running executions are exposed too."""

    balance: int
    budget: int
    is_capped: bool
    """True if the vault is known to let at most `MAX_BUDGETS_PER_DAY` budgets leave a balance in a UTC day."""
    prepared: "Exposure | None" = None
    """The account's balance in the next vault, which obeys the state machine before the switch too."""

    @property
    def total_balance(self) -> int:
        """The balance with that in the next vault."""
        return self.balance + (0 if self.prepared is None else self.prepared.balance)

    @property
    def total_per_day(self) -> int:
        """The most that both balances can lose in one UTC day."""
        return self.per_day + (0 if self.prepared is None else self.prepared.per_day)

    @property
    def per_day(self) -> int:
        """The most that the balance can lose in one UTC day."""
        return min(self.balance, MAX_BUDGETS_PER_DAY * self.budget) if self.is_capped else self.balance

    def describe(self) -> str:
        """Return the amount and its reason in sentences."""
        if self.prepared is None:
            return self._describe_own()
        return (
            f"{self._describe_own()} The owner could also take {format_wei(self.prepared.per_day)} a day of the "
            f"{format_wei(self.prepared.balance)} in the next vault."
        )

    def _describe_own(self) -> str:
        subject = "By an upgrade, the AVS's owner could take"
        balance = format_wei(self.balance)
        locks = "and what running executions have locked"
        if self.per_day < self.balance:
            return (
                f"{subject} {format_wei(self.per_day)} of the balance of {balance} each day (UTC), which is three "
                f"daily budgets, {locks}."
            )
        reason = (
            f"The vault's limit of three daily budgets a day, {format_wei(MAX_BUDGETS_PER_DAY * self.budget)}, "
            "protects none of it."
            if self.is_capped
            else "This vault is not this release's build, so no budget is known to limit that."
        )
        return f"{subject} the whole balance of {balance} at once, {locks}. {reason}"
