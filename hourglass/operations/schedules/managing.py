"""Pauses, starts, funds, limits, trusts and ends an existing schedule, and collects the refunds that reach it later."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.pay.credit import Credit, find_reachable_vaults, find_vaults, read_credits
from hourglass.operations.pay.locks import VaultLock, find_locks, send_due_refunds
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.account import ScheduleAccount, return_deposit
from hourglass.operations.schedules.funding import warn_about_new_limits
from hourglass.operations.schedules.owned import find_owned_accounts
from hourglass.operations.schedules.sponsoring import (
    end_sponsorship,
    find_budgeted_vault,
    find_sponsoring_vault,
    is_meant_for_sponsorship,
    sponsor,
)
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, ExecutionId


@dataclass(frozen=True, slots=True)
class EndedSchedule:
    """A schedule that starts nothing more."""

    funds: Mapping[Address | None, int]
    """The withdrawn amounts by token. None is ether."""
    pending: Sequence[VaultLock]
    sponsoring_vault: FeeVault | None
    """The vault in which the owner's balance paid for the schedule, if it did."""


async def start_now(account: ScheduleAccount, schedule: Address) -> ExecutionId:
    """Start an extra execution as the schedule's owner, and return its ID. Raises ChainError."""
    (started,) = (await account.send_owner_call(schedule, "startNow")).started_executions
    return started


async def add_funds(account: ScheduleAccount, schedule: Address, wei: int) -> Address:
    """Add ether to a schedule's deposit, or to its owner's balance if that pays for it. Raises ChainError.

    Returns the schedule or the owner, whichever has received the amount.
    """
    owner: Address | None = await account.chain.view_or_none(
        load_contract("TimedSchedule"), schedule, "owner"
    )
    if owner is not None and (vault := await find_sponsoring_vault(account.chain, owner, schedule)):
        await account.send(vault.build_deposit_call(wei, owner))
        return owner
    await account.send(CallContract(schedule, b"", wei))
    return schedule


async def change_limits(
    account: ScheduleAccount,
    schedule: Address,
    *,
    per_day_wei: int | None,
    max_gas_price_wei: int | None,
    runs: int | None,
) -> SpendingLimits:
    """Change a schedule's limits as its owner, and return them. None keeps a limit. Raises ChainError."""
    current = await account.schedules.limits(schedule)
    changed = SpendingLimits(
        current.per_day_wei if per_day_wei is None else per_day_wei,
        current.max_gas_price_wei if max_gas_price_wei is None else max_gas_price_wei,
        current.runs if runs is None else runs,
    )
    await warn_about_new_limits(account, schedule, changed)
    if changed.runs and not current.runs:
        await _forget_past_events(account, schedule)
    await account.send_owner_call(schedule, "setLimits", changed.as_tuple())
    # Deleting a schedule ends its sponsorship.
    is_revived = changed.runs and not current.runs and is_meant_for_sponsorship(current)
    if is_revived and (vault := await find_budgeted_vault(account.chain, account.address)):
        await sponsor(account, vault, [schedule])
    return changed


async def _forget_past_events(account: ScheduleAccount, schedule: Address) -> None:
    """Keep an ended event schedule from starting the events that it has missed, which may have been served by hand."""
    overview = await account.schedules.get_overview(schedule)
    if overview.is_for_events and not overview.is_paused:
        # Only a resume moves the first block whose events operators accept.
        for is_paused in (True, False):
            await account.send_owner_call(schedule, "setPaused", is_paused)


async def trust_schedule(account: ScheduleAccount, schedule: Address) -> Receipt:
    """Let the account's consumers accept a schedule's executions.

    Raises ConfigError unless the account has registered the schedule's workflow. Raises ChainError.
    """
    overview = await account.schedules.get_overview(schedule)
    if overview.creator != account.address:
        raise invalid_config_error(
            f"Only {overview.creator}, the account that registered {overview.workflow!r}, can run this command."
        )
    deliveries = await require_deliveries(account.chain, account.network.chain)
    return await account.send(deliveries.build_set_starter_call(overview.schedule))


async def cancel_started(account: ScheduleAccount, schedule: Address) -> None:
    """Cancel a schedule's running executions, and report each. Raises ChainError."""
    cancelled = await account.cancel_executions(schedule)
    for execution_id in cancelled:
        account.progress.note(f"Execution 0x{execution_id.hex()} is cancelled.")
    if not cancelled:
        account.progress.note("The schedule has no running execution.")


async def end_schedule(account: ScheduleAccount, schedule: Address, *, cancels: bool) -> EndedSchedule:
    """End a schedule and its sponsorship as its owner, and withdraw its funds. Raises ChainError.

    Its running executions continue, unless `cancels` is set.
    """
    current = await account.schedules.limits(schedule)
    (owner,) = await account.chain.view(load_contract("TimedSchedule"), schedule, "owner")
    vault = await find_sponsoring_vault(account.chain, account.address, schedule)
    with account.progress.resumable():
        # Another account's call reverts, with an error that names the owner.
        if current.runs or owner != account.address:
            await account.send_owner_call(schedule, "setLimits", replace(current, runs=0).as_tuple())
        if cancels:
            await cancel_started(account, schedule)
        funds, pending = await empty_account(account, schedule)
    return EndedSchedule(funds, pending, vault)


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


async def set_schedule_paused(account: ScheduleAccount, schedule: Address, paused: bool) -> Receipt:
    """Pause or resume a schedule as its owner. Its running executions continue. Raises ChainError."""
    return await account.send_owner_call(schedule, "setPaused", paused)
