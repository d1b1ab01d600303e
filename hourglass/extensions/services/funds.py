"""Reads the ether that an author has put into contracts for a service, and estimates how long it lasts."""

from collections.abc import AsyncIterator, Collection, Iterator, Sequence

from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.chain.fees.numbered_vaults import read_numbered_vaults
from hourglass.chain.port import ChainLog
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.extensions.costs.gas_deposits import forecast_gas_deposit
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount
from hourglass.extensions.services.health import ServiceFunds
from hourglass.extensions.services.recent_logs import MAX_LOGS
from hourglass.extensions.services.runs import MACHINE
from hourglass.extensions.services.sources import Window, fields_of
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId
from hourglass.workflow.schedules.runway import Runway, SpendingRate, measure_spending
from hourglass.workflow.schedules.terms import DAY_S, RecentSpending

VAULT = "AtCostVault"
"""Every kind of vault has this ABI's `creditOf` and `escrowOf`."""


async def list_vaults(window: Window) -> list[Address]:
    """Return the vaults that the state machine has had, oldest first. Raises ChainError."""
    chain = window.chain
    # With narrow ranges, the search begins after the service's first vault was set.
    numbered = await read_numbered_vaults(chain) if narrow_range_of(chain) else []
    logs = await (await window.with_earlier_blocks(0)).logs(MACHINE, chain.state_machine, "FeeVaultSet")
    return numbered + [fields_of(MACHINE, log)["feeVault"] for log in logs]


async def read_vault_funds(
    window: Window,
    creator: Address,
    schedules: Sequence[ScheduleOverview],
    renewal: RenewalAccount | None,
    executions: Sequence[ExecutionId],
    installed: Sequence[Address] = (),
) -> AsyncIterator[ServiceFunds]:
    """Yield the ether in the source chain's vaults, schedules and renewal account. Raises ChainError."""
    chain_id = window.chain.chain_id
    current = await window.view(MACHINE, window.chain.state_machine, "feeVault")
    sponsored = [overview for overview in schedules if overview.sponsor is not None and overview.is_active]
    payers = {creator, *(overview.schedule for overview in schedules)}
    if renewal is not None:
        payers.add(renewal.address)
    for vault in dict.fromkeys((current, *reversed(installed))):
        if vault in (None, ZERO_ADDRESS):
            continue
        wei = await window.view(VAULT, vault, "creditOf", ZERO_ADDRESS, creator) or 0
        if vault == current and (wei or sponsored):
            yield ServiceFunds(chain_id, "balance", vault, wei, True, *_shortest_runway(sponsored))
        elif wei:
            yield ServiceFunds(chain_id, "earlier vault", vault, wei, True)
        if locked := await _read_locked(window, vault, executions, payers):
            yield ServiceFunds(chain_id, "locked", vault, locked)
    for funds in _list_own_deposits(chain_id, schedules, renewal):
        yield funds


def _shortest_runway(sponsored: Sequence[ScheduleOverview]) -> Runway:
    until = min((overview.lasts_until for overview in sponsored if overview.lasts_until), default=None)
    return Runway(until, any(overview.is_too_early for overview in sponsored))


async def _read_locked(
    window: Window, vault: Address, executions: Sequence[ExecutionId], payers: Collection[Address]
) -> int:
    """Return the wei that these payers have locked in a vault for these executions."""
    escrows = [await window.view(VAULT, vault, "escrowOf", execution) for execution in executions]
    return sum(
        amount
        for payer, token, *_, amount in filter(None, escrows)
        if payer in payers and token == ZERO_ADDRESS
    )


def _list_own_deposits(
    chain_id: int, schedules: Sequence[ScheduleOverview], renewal: RenewalAccount | None
) -> Iterator[ServiceFunds]:
    for overview in schedules:
        is_spent = overview.is_active and overview.sponsor is None
        if (wei := overview.balance_wei + overview.credit_wei) or is_spent:
            runway = Runway(overview.lasts_until, overview.is_too_early) if is_spent else Runway()
            yield ServiceFunds(chain_id, "schedule deposit", overview.schedule, wei, False, *runway)
    if renewal is not None and renewal.balance_wei:
        yield ServiceFunds(chain_id, "renewal deposit", renewal.address, renewal.balance_wei, True)


async def read_gas_funds(window: Window, creator: Address, feeds: Sequence[Address]) -> ServiceFunds | None:
    """Return the author's gas deposit on a chain, with a forecast from its recent payments. Raises ChainError."""
    deposits = await GasDeposits.of_sponsor(window.chain, creator)
    now = window.head.timestamp
    if not ((account := await deposits.account(creator)).balance or account.has_terms):
        return None
    reserves = [(await deposits.reserve(creator, feed)).all_reserves for feed in feeds[:1]]
    payments = await window.logs("GasDeposits", deposits.address, "Reimbursed", creator)
    rate = await _measure_payments(window, payments) if payments else SpendingRate()
    runway = forecast_gas_deposit(account, sum(reserves), rate, now)
    return ServiceFunds(
        window.chain.chain_id, "gas deposit", deposits.address, account.balance, True, *runway
    )


async def _measure_payments(window: Window, payments: Sequence[ChainLog]) -> SpendingRate:
    """Return the rate of a gas deposit's latest days, or of the whole window if that is higher."""
    amounts = [fields_of("GasDeposits", log)["amount"] for log in payments]
    now = window.head.timestamp
    spent = RecentSpending()
    span_s = now - await window.time_of(payments[0].block)
    if span_s < DAY_S and len(payments) >= MAX_LOGS:
        return SpendingRate(sum(amounts) * DAY_S / max(span_s, 1))  # Earlier payments were not read.
    days = await window.cache.days_of([log.block for log in payments], window.head)
    for day, amount in zip(days, amounts, strict=True):
        spent = spent.with_day(day, spent.spent_on_day(day * DAY_S) + amount)
    latest = measure_spending(spent, now, sum(amounts) / len(amounts))
    average_wei = sum(amounts) * DAY_S / max(DAY_S, span_s)
    return SpendingRate(max(latest.daily_wei, average_wei), latest.is_too_early or span_s < DAY_S)
