"""Compares what an account has in the fee vault with what it has in the vault to which the AVS is about to switch.

The current vault is the authority: the next vault should have the same budget and the same spenders, and enough ether.
Nothing records that a move is done, because any later command can undo that. This module does no I/O.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from hourglass.chain.fees.terms import LOCKED_RESULT_GAS, MAX_BUDGETS_PER_DAY
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.transactions.pricing import LOWEST_REFUNDED_TIP_WEI
from hourglass.workflow.identifiers import Address, format_addresses

SPONSORED = 2**96
"""Stands for a sponsorship among daily limits. It exceeds any allowance, because only the budget limits it."""
START_MARGIN = 2
"""A balance that admits no start is raised to this multiple of the starts' locks, because gas prices change."""
LEAST_PAYING_WEI = LOCKED_RESULT_GAS * LOWEST_REFUNDED_TIP_WEI
"""A smaller balance admits no start at any base fee. It counts as withdrawn, because anyone can add to a balance."""


@dataclass(frozen=True, slots=True)
class Standing:
    """An account's ether and choices in one vault. Amounts are in wei."""

    balance: int = 0
    budget: int = 0
    spenders: Mapping[Address, int] = field(default_factory=dict)
    """The daily limit of each spender for which the account has made a choice: `SPONSORED`, an allowance or 0."""
    locked: int = 0
    """The locks of the account's executions."""

    @property
    def per_day(self) -> int:
        """The amount that the account agrees to pay in a day. Without a budget, only allowances can spend."""
        return self.budget or sum(limit for limit in self.spenders.values() if limit != SPONSORED)

    @property
    def is_paying(self) -> bool:
        """False if the account has stopped its payments, whether by its limits or by withdrawing."""
        return bool(self.per_day) and self.balance >= LEAST_PAYING_WEI


@dataclass(frozen=True, slots=True)
class VaultSwitch:
    """An account's standing on both sides of a pending switch."""

    address: Address
    """The next vault."""
    current: Standing
    prepared: Standing
    start_wei: int
    """The balance that the account's starts need at the present gas price, as far as the caller knows them."""
    deliveries: Address | None = None
    locks_by_workflow: Mapping[str, int] = field(default_factory=dict)
    """The wei that each workflow's starts take from the balance, with their locks, as far as the caller knows them."""
    declared_locks_wei: int = 0
    """The same for the project that is being published, whose workflows `locks_by_workflow` then omits."""

    @property
    def all_starts_wei(self) -> int:
        """The wei that the account's starts take from the balance if they fall on one day."""
        return self.declared_locks_wei + sum(self.locks_by_workflow.values())

    @property
    def held_wei(self) -> int:
        """The account's ether in the current vault."""
        return self.current.balance + self.current.locked

    @property
    def least_wei(self) -> int:
        """The balance below which the switch would stop a service. What runs now needs its lock again."""
        return min(self.held_wei, max(self.start_wei, self.current.locked)) if self.current.is_paying else 0

    @property
    def rejects_starts(self) -> bool:
        """True if the starts together exceed the three budgets a day against which only the next vault counts locks."""
        return 0 < MAX_BUDGETS_PER_DAY * self.current.budget < self.all_starts_wei

    @property
    def restrictions(self) -> dict[Address, int]:
        """The current limit of each spender that the next vault would allow more."""
        limits = {spender: self.current.spenders.get(spender, 0) for spender in self.prepared.spenders}
        return {
            spender: limit for spender, limit in limits.items() if limit < self.prepared.spenders[spender]
        }

    @property
    def grants(self) -> dict[Address, int]:
        """The current limit of each spender that the next vault lacks, or would allow less."""
        known = self.prepared.spenders
        return {
            spender: limit
            for spender, limit in self.current.spenders.items()
            # A limit of zero for deliveries keeps a publication from sponsoring them.
            if limit > known.get(spender, 0) or (spender == self.deliveries and spender not in known)
        }

    def count_unpaid(self, deposit: int, own_part: int, other_parts: int) -> int:
        """Return the wei that a project should pay into the next vault now.

        `deposit` is its declared deposit, or 0. The parts are those of the next vault, where each project records its
        own with its payment. They never replace a look at the balance, because a withdrawal leaves them in place.
        """
        if not self.current.is_paying:
            return 0
        balance = self.prepared.balance
        if deposit:
            # A lock that returns after a withdrawal must not bring the whole deposit back.
            moved = min(deposit, self.held_wei)
            unpaid = moved if other_parts and not own_part else moved - balance
        elif other_parts and balance >= self.least_wei:
            unpaid = 0
        else:
            # The rest can follow after the switch, so the wallet need not hold the whole balance a second time.
            unpaid = min(self.held_wei, MAX_BUDGETS_PER_DAY * self.current.per_day) - balance
        if balance + max(0, unpaid) < self.least_wei:
            return min(self.held_wei, START_MARGIN * self.least_wei) - balance
        return max(0, unpaid)

    def list_differences(self) -> list[str]:
        """Return a clause for each way in which the switch would change what the account pays for."""
        current = self.current
        prepared = self.prepared
        if not current.is_paying:
            return ["the payments that the account has stopped would resume"] if prepared.is_paying else []
        show = ETHER.format_amount
        clauses = []
        if prepared.balance < self.least_wei:
            clauses.append(f"its balance is {show(prepared.balance)}, but starts need {show(self.least_wei)}")
        if prepared.budget != current.budget:
            clauses.append(f"its daily budget is {show(prepared.budget)} instead of {show(current.budget)}")
        if unpaid := [spender for spender, limit in self.grants.items() if limit]:
            clauses.append(f"it pays less or nothing for {format_addresses(unpaid)}")
        if revoked := list(self.restrictions):
            clauses.append(f"it pays more for {format_addresses(revoked)}")
        if self.rejects_starts:
            clauses.append(self.describe_rejection())
        return clauses

    def describe_rejection(self) -> str:
        """Return the clause that explains `rejects_starts`."""
        return (
            f"starts that need {ETHER.format_amount(self.all_starts_wei)} in all cannot be made on one day, because "
            f"at most three daily budgets, {ETHER.format_amount(MAX_BUDGETS_PER_DAY * self.current.budget)}, may "
            "leave the balance in a day"
        )

    def describe(self) -> str:
        """Return sentences that announce the switch, with any differences."""
        announcement = f"The AVS is about to switch to the fee vault {self.address}."
        if differences := self.list_differences():
            return f"{announcement} The account is not ready there: {'; '.join(differences)}."
        return announcement

    @property
    def advice(self) -> str:
        """A sentence with the action that the account's owner should take before the switch, if any."""
        if not self.list_differences():
            return "The account is ready for it."
        if not self.current.is_paying:
            return f"To prevent that, run `hourglass fees withdraw --vault {self.address}`."
        if self.rejects_starts:
            return (
                "Before the switch, shorten the streams' `timeout` or raise `funding.per_day`, and run "
                "`hourglass release publish` in each project."
            )
        return "Before the switch, run `hourglass release publish` in each project."
