"""Finds and collects the refunds that reach a schedule or a renewal account after it has ended."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.operations.pay.credit import Credit, find_reachable_vaults, find_vaults, read_credits
from hourglass.operations.pay.locks import VaultLock, find_locks, send_due_refunds
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.account import return_deposit
from hourglass.operations.schedules.owned import find_owned_accounts
from hourglass.operations.schedules.sponsoring import (
    end_sponsorship,
)
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Leftovers:
    """The funds that the fee vaults hold for a schedule or a renewal account."""

    credits: Sequence[Credit] = ()
    """The refunds that the owner can collect now."""
    locks: Sequence[VaultLock] = ()
    """The locks of the account's executions, whether its own deposit or its owner's balance paid them."""


async def read_leftovers(chain: EvmChain, owners: dict[Address, Address]) -> dict[Address, Leftovers]:
    """Return the leftovers of the accounts that `owners` maps to their owners. Raises ChainError."""
    vaults = await find_vaults(chain) if owners else []
    locks = await find_locks(vaults, {*owners, *owners.values()})
    return {
        account: Leftovers(
            await read_credits(vaults, account), [lock for lock in locks if lock.initiator == account]
        )
        for account in owners
    }


async def _find_locks_or_warn(
    payer: Payer, vaults: Sequence[FeeVault], payers: Sequence[Address]
) -> list[VaultLock]:
    """Return the locks, or none if the search fails, so that it never blocks a withdrawal."""
    try:
        return await find_locks(vaults, payers)
    except ChainError as error:
        payer.progress.warn(f"More refunds may come later, but the search for them failed. {error}")
        return []


async def empty_account(payer: Payer, account: Address) -> tuple[dict[Address | None, int], list[VaultLock]]:
    """End an account's sponsorship, send its due refunds and withdraw its funds. Raises ChainError.

    Returns the withdrawn amounts by token, and the locks that its executions still hold.
    """
    await end_sponsorship(payer, account)
    vaults = await find_reachable_vaults(payer)
    locks = await _find_locks_or_warn(payer, vaults, [account, payer.address])
    pending = await send_due_refunds(payer, [lock for lock in locks if lock.initiator == account])
    return await return_deposit(payer, account, vaults), pending


async def release_refunds(payer: Payer, vaults: Sequence[FeeVault]) -> tuple[list[Address], list[VaultLock]]:
    """Send the due refunds of the payer and of its ended schedules and renewal accounts. Raises ChainError.

    Returns those ended accounts, and the locks that remain. A running account spends its own refunds.
    """
    try:
        accounts = await find_owned_accounts(payer.chain, payer.network.chain, payer.address)
    except ChainError as error:
        payer.progress.warn(f"Ended schedules may have refunds, but the search for them failed. {error}")
        accounts = []
    ended = [account.address for account in accounts if account.has_ended]
    return ended, await send_due_refunds(
        payer, await _find_locks_or_warn(payer, vaults, [payer.address, *ended])
    )


async def withdraw_refund(payer: Payer, credit: Credit) -> None:
    """Send an ended account's credit in the current vault to its owner. Raises ChainError."""
    if credit.token is None:
        call = "withdraw", await credit.vault.credit(None, credit.account)
        await payer.send(EvmSchedules.build_owner_call(credit.account, *call), "Collecting a refund")
    else:
        collecting = EvmSchedules.build_owner_call(credit.account, "withdrawToken", str(credit.token))
        await payer.send(collecting, "Collecting a refund")
