"""Resolves who pays for the accounts of a plan."""

from hourglass.operations.declared.balance import BalancePlanner
from hourglass.operations.declared.payers.balance import PlannedBalance
from hourglass.operations.declared.payers.base import PlannedPayer
from hourglass.operations.declared.payers.earlier.own_deposit import PlannedDeposit
from hourglass.operations.declared.plan import Plan
from hourglass.operations.payer import Payer
from hourglass.operations.project.funding_settings import Budget


def resolve_payer(plan: Plan, owner: Payer, budget: Budget, balance: BalancePlanner | None) -> PlannedPayer:
    """Return the balance if one sponsors the accounts, and otherwise their own deposits."""
    if balance is None:
        return PlannedDeposit(plan, owner, budget)
    return PlannedBalance(plan, owner, budget, balance)
