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
    prepared: Exposure | None = None
    """The account's balance in the next vault, which obeys the state machine before the switch too."""
    replaced: int = 0
    """The account's balances in replaced vaults, which no budget is known to protect."""

    @property
    def total_balance(self) -> int:
        """The balance with those in the next vault and in replaced vaults."""
        return self.balance + self.replaced + (0 if self.prepared is None else self.prepared.balance)

    @property
    def total_per_day(self) -> int:
        """The most that all balances can lose in one UTC day."""
        return self.per_day + self.replaced + (0 if self.prepared is None else self.prepared.per_day)

    @property
    def per_day(self) -> int:
        """The most that the balance can lose in one UTC day. Without a budget, allowances can still spend it."""
        if self.is_capped and self.budget:
            return min(self.balance, MAX_BUDGETS_PER_DAY * self.budget)
        return self.balance

    def describe(self) -> str:
        """Return the amount and its reason in sentences."""
        sentences = [self._describe_own()]
        if self.prepared is not None:
            sentences.append(
                f"The owner could also take {format_wei(self.prepared.per_day)} a day of the "
                f"{format_wei(self.prepared.balance)} in the next vault."
            )
        if self.replaced:
            sentences.append(f"The owner could also take the {format_wei(self.replaced)} in replaced vaults.")
        return " ".join(sentences)

    def _describe_own(self) -> str:
        subject = "By an upgrade, the AVS's owner could take"
        balance = format_wei(self.balance)
        locks = "and what running executions have locked"
        if self.per_day < self.balance:
            return (
                f"{subject} {format_wei(self.per_day)} of the balance of {balance} each day (UTC), which is three "
                f"daily budgets, {locks}."
            )
        return f"{subject} the whole balance of {balance} at once, {locks}. {self._explain_no_protection()}"

    def _explain_no_protection(self) -> str:
        if not self.is_capped:
            return "This vault is not this release's build, so no budget is known to limit that."
        if not self.budget:
            return "Without a daily budget, only the account's allowances limit that."
        return (
            f"The vault's limit of three daily budgets a day, {format_wei(MAX_BUDGETS_PER_DAY * self.budget)}, "
            "protects none of it."
        )
