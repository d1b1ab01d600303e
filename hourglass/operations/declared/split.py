"""Splits a project's deposit and daily budget among the accounts that pay on the source chain. Does no I/O.

The shares depend on no price, so publishing again gives the same amounts.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction

from hourglass.operations.project.funding_settings import Budget, FundingConfig, GasBudget

BALANCE_SHARE = 10


@dataclass(frozen=True, slots=True)
class Needs:
    """A project's needs on the source chain, and the parts that a balance in the fee vault can pay."""

    schedules: int = 0
    renewals: bool = False
    deliveries: bool = False
    """True if results are delivered on the source chain, and the fee vault can reimburse that."""
    feeds: bool = False
    has_budgets: bool = True
    """True if the fee vault is an `AtCostVault`."""
    can_sponsor_schedules: bool = True
    can_sponsor_renewals: bool = True
    forwarders: bool = False
    """True if a `watch` acts on the source chain."""


@dataclass(frozen=True, slots=True)
class Shares:
    """The accounts' relative shares. An account with a share of 0 gets nothing."""

    balance: int
    schedules: int
    renewals: int
    gas: int

    @property
    def total(self) -> int:
        """The sum of the shares."""
        return self.balance + self.schedules + self.renewals + self.gas


@dataclass(frozen=True, slots=True)
class Split:
    """The amounts and limits of each account, or None for an account that the project does not fund."""

    balance: Budget | None
    schedules: Budget | None
    """The amounts of each schedule."""
    renewals: Budget | None
    gas: GasBudget | None
    sponsors_schedules: bool = False
    """True if the balance pays for the executions."""
    sponsors_renewals: bool = False


def has_own_deposit(budget: Budget | None) -> bool:
    """Return True if the project file gives an account a deposit, which keeps it out of the split."""
    return budget is not None and "deposit" in budget.model_fields_set


def find_shares(funding: FundingConfig, needs: Needs, chain_id: int) -> tuple[Shares, Shares]:
    """Return the shares of the deposit and of the daily budget."""
    for_schedules, for_renewals = _find_sponsored(funding, needs)
    balance = BALANCE_SHARE if for_schedules else 2 * for_renewals + needs.deliveries
    schedules = 8 if needs.schedules and not for_schedules and not has_own_deposit(funding.schedules) else 0
    renewals = int(needs.renewals and not for_renewals and not has_own_deposit(funding.renewals))
    gas = _gas_share(funding, needs, chain_id)
    # Up to half of a feed's gas deposit is reserved for urgent updates. A renewal account's daily limit is its deposit,
    # because a disabled table affects all streams on the same day.
    deposit = Shares(balance, schedules, renewals, 3 * gas if for_schedules else gas)
    if gas and not needs.feeds:
        # A gas deposit that holds less than its daily limit raises an alert, so equal amounts must leave it more.
        deposit = Shares(3 * balance, 3 * schedules, 3 * renewals, 4 * gas)
    return deposit, Shares(balance, schedules, 0, gas)


def gas_fraction(funding: FundingConfig, needs: Needs, chain_id: int) -> Fraction:
    """Return the gas deposit's part of the daily budget that it shares with a balance."""
    gas = _gas_share(funding, needs, chain_id)
    return Fraction(gas, gas + BALANCE_SHARE)


def _gas_share(funding: FundingConfig, needs: Needs, chain_id: int) -> int:
    if has_own_deposit(funding.gas_on(chain_id)):
        return 0
    # Forwarders have no heartbeats and no reserve, and their overlapping executions lock more of the balance.
    return 10 if needs.feeds else 5 if needs.forwarders else 0


def split_funding(funding: FundingConfig, needs: Needs, chain_id: int) -> Split:
    """Return the accounts of the source chain, whose ID is `chain_id`."""
    gas = funding.gas_on(chain_id)
    if (deposit := funding.deposit) is None:
        return Split(None, funding.schedules, funding.renewals, gas if has_own_deposit(gas) else None)
    deposits, budgets = find_shares(funding, needs, chain_id)
    for_schedules, for_renewals = _find_sponsored(funding, needs)

    def part(share: int, count: int = 1) -> int:
        return deposit * share // deposits.total // count if share else 0

    # The first account gets what rounding leaves, so that the plan shows the declared total.
    unallotted = deposit - needs.schedules * part(deposits.schedules, needs.schedules)
    unallotted -= sum(map(part, (deposits.balance, deposits.renewals, deposits.gas)))

    def allot[B: Budget](given: B, share: int, budget_share: int, count: int = 1) -> B:
        nonlocal unallotted
        extra, unallotted = divmod(unallotted, count)
        per_day = None
        if funding.per_day is not None and budget_share:
            per_day = funding.per_day * budget_share // budgets.total // count
        return _refine(given, part(share, count) + extra, per_day)

    balance = allot(Budget(), deposits.balance, budgets.balance) if deposits.balance else None
    schedules = funding.schedules
    renewals = funding.renewals
    if deposits.schedules:
        schedules = allot(schedules or Budget(), deposits.schedules, budgets.schedules, needs.schedules)
    elif for_schedules and needs.schedules:
        schedules = schedules or Budget()
    if deposits.renewals:
        renewals = allot(renewals or Budget(), deposits.renewals, 0)
    elif for_renewals:
        renewals = renewals or Budget()
    if deposits.gas:
        gas = allot(gas or GasBudget(), deposits.gas, budgets.gas)
    return Split(
        balance, schedules, renewals, gas if has_own_deposit(gas) else None, for_schedules, for_renewals
    )


def destination_budget(funding: FundingConfig, chain_id: int) -> GasBudget | None:
    """Return the gas deposit on a destination chain, or None if the project declares none."""
    gas = funding.gas_on(chain_id)
    amounts = funding.chains.get(chain_id)
    if amounts is None:
        return gas if has_own_deposit(gas) else None
    if has_own_deposit(funding.gas_by_chain.get(chain_id)):
        return gas
    if gas is not None and chain_id not in funding.gas_by_chain and amounts.per_day is not None:
        gas = gas.model_copy(update={"per_day": None})  # The chain's own setting is more specific.
    return _refine(gas or GasBudget(), amounts.deposit, amounts.per_day)


def share_top_up(amount: int, shares: Sequence[int], balances: Sequence[int]) -> list[int]:
    """Split an amount so that the balances come as near as possible to their shares. The parts add up to `amount`."""
    total = amount + sum(balances)
    lacking = [
        max(0, total * share - balance * sum(shares)) for share, balance in zip(shares, balances, strict=True)
    ]
    parts = [amount * missing // max(sum(lacking), 1) for missing in lacking]
    parts[lacking.index(max(lacking))] += amount - sum(parts)
    return parts


def _find_sponsored(funding: FundingConfig, needs: Needs) -> tuple[bool, bool]:
    """Return whether the balance pays for the executions, and for the renewals."""
    schedules = not needs.schedules or (
        needs.can_sponsor_schedules and not has_own_deposit(funding.schedules)
    )
    renewals = needs.renewals and needs.can_sponsor_renewals and not has_own_deposit(funding.renewals)
    return needs.has_budgets and schedules, needs.has_budgets and renewals


def _refine[B: Budget](given: B, deposit: int, per_day: int | None) -> B:
    """Add the amounts to an account's settings. A daily limit in the settings takes precedence."""
    return given.model_copy(
        update={"deposit": deposit, "per_day": per_day if given.per_day is None else given.per_day}
    )
