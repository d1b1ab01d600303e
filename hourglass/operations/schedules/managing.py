"""Pauses, starts, funds, limits, trusts and ends an existing schedule."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.pay.locks import VaultLock
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.funding import warn_about_new_limits
from hourglass.operations.schedules.leftovers import empty_account
from hourglass.operations.schedules.sponsoring import (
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
    """The locks that the schedule's executions still hold."""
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


async def set_schedule_paused(account: ScheduleAccount, schedule: Address, paused: bool) -> Receipt:
    """Pause or resume a schedule as its owner. Its running executions continue. Raises ChainError."""
    return await account.send_owner_call(schedule, "setPaused", paused)
