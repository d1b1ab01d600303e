"""Puts a schedule on hold while it is replaced, and ends a hold that is no longer needed."""

from dataclasses import replace

from hourglass.extensions.schedules.contracts.holds import HELD_GAS_PRICE_WEI, is_held
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.creating import parse_sponsored_limits
from hourglass.workflow.identifiers import Address


async def put_on_hold(account: ScheduleAccount, schedule: Address) -> None:
    """Keep a schedule from starting anything, without losing its events. Raises ChainError."""
    await _set_gas_price(account, schedule, HELD_GAS_PRICE_WEI)


async def end_hold(account: ScheduleAccount, schedule: Address, chosen: SpendingLimits | None) -> None:
    """Restore the gas price limit that the owner had chosen, or else the default. Raises ChainError."""
    # An earlier step may have set a declared limit.
    if is_held(await account.schedules.limits(schedule)):
        wei = (chosen or parse_sponsored_limits(account.network)).max_gas_price_wei
        await _set_gas_price(account, schedule, wei)


async def _set_gas_price(account: ScheduleAccount, schedule: Address, wei: int) -> None:
    limits = replace(await account.schedules.limits(schedule), max_gas_price_wei=wei)
    await account.send_owner_call(schedule, "setLimits", limits.as_tuple())
