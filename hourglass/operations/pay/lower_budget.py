"""Warns when a command lowers a balance's daily budget below what the day has already used."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from hourglass.chain.events.execution_events import find_block_at_time
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.errors import ChainError
from hourglass.operations.pay.next_vault import is_latest_vault
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import Address, ChainTime
from hourglass.workflow.schedules.terms import DAY_S


def leaves_too_little(budget: int, spent: int, locked: int) -> bool:
    """Return True if today's costs use up the budget, or with today's locks leave less than one of three budgets."""
    return spent >= budget or spent + locked > 2 * budget


@asynccontextmanager
async def warn_if_lowered_too_far(payer: Payer) -> AsyncIterator[None]:
    """Warn if the enclosed transactions lower the payer's budget so far that its services may stop for the day.

    The check follows the transactions, so that it never delays an owner that limits a loss. Raises ChainError only
    before them.
    """
    vault = await AtCostVault.current(payer.chain)
    before = 0 if vault is None else await vault.budget(payer.address)
    yield
    if vault is None or not before:
        return
    try:
        warning = await _describe_shortage(vault, payer.address, before)
    except ChainError as error:
        # After a failure, the user would repeat a deposit that has succeeded.
        warning = f"The budget is set, but today's costs and locks could not be compared with it. {error}"
    if warning:
        payer.progress.warn(warning)


async def _describe_shortage(vault: AtCostVault, owner: Address, budget_before: int) -> str:
    """Return the warning, or "" if the budget is not lower, leaves enough room, or is 0 and so meant as a stop."""
    account = await vault.account(owner)
    if not 0 < account.budget < budget_before:
        return ""
    locked = await _read_locked_today(vault, owner) if await is_latest_vault(vault) else 0
    if not leaves_too_little(account.budget, account.spent_today, locked):
        return ""
    return (
        f"Today's costs and locks of {ETHER.format_amount(account.spent_today + locked)} count against the lower "
        f"daily budget of {ETHER.format_amount(account.budget)}, so your services' starts and deliveries may wait "
        "until midnight UTC. To avoid that, restore the budget until then: `hourglass fees deposit 0 --per-day "
        f"{ETHER.format_amount(budget_before).removesuffix(' ETH')} --vault {vault.address}`."
    )


async def _read_locked_today(vault: AtCostVault, owner: Address) -> int:
    now = (await vault.chain.head()).timestamp
    return await vault.locked(owner, await find_block_at_time(vault.chain, ChainTime(now - now % DAY_S)))
