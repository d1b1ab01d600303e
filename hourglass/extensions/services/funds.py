"""Reads the ether that an author has put into contracts for a service, and estimates how long it lasts."""

from collections.abc import AsyncIterator, Sequence

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount
from hourglass.extensions.services.facts import Run
from hourglass.extensions.services.health import ServiceFunds
from hourglass.extensions.services.runs import MACHINE
from hourglass.extensions.services.sources import Window, fields_of
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.schedules.terms import DAY_S, MAX_FORECAST_DAYS

VAULT = "AtCostVault"
"""Every kind of vault has this ABI's `creditOf` and `escrowOf`."""


async def read_vault_funds(
    window: Window,
    creator: Address,
    schedules: Sequence[ScheduleOverview],
    renewal: RenewalAccount | None,
    runs: Sequence[Run],
) -> AsyncIterator[ServiceFunds]:
    """Yield the ether in the source chain's vaults, schedules and renewal account. Raises ChainError."""
    chain, chain_id = window.chain, window.chain.chain_id
    current = await window.view(MACHINE, chain.state_machine, "feeVault")
    changes = await window.cache.find(
        chain.state_machine,
        (load_contract(MACHINE).event_topic("FeeVaultSet"),),
        await chain.start_block(),
        window.head,
    )
    vaults = dict.fromkeys((current, *(fields_of(MACHINE, log)["feeVault"] for log in reversed(changes))))
    sponsored = [each for each in schedules if each.sponsor is not None and each.is_active]
    payers = {creator, *(each.schedule for each in schedules), *([renewal.address] if renewal else [])}
    for vault in (vault for vault in vaults if vault not in (None, ZERO_ADDRESS)):
        wei = await window.view(VAULT, vault, "creditOf", ZERO_ADDRESS, creator) or 0
        if vault == current and (wei or sponsored):
            until = min(
                (each.lasts_until for each in sponsored if each.lasts_until is not None), default=None
            )
            yield ServiceFunds(chain_id, "balance", vault, wei, True, until)
        elif wei:
            yield ServiceFunds(chain_id, "earlier vault", vault, wei, True)
        escrows = [await window.view(VAULT, vault, "escrowOf", run.state.execution_id) for run in runs]
        own = (
            amount
            for payer, token, *_, amount in filter(None, escrows)
            if payer in payers and token == ZERO_ADDRESS
        )
        if locked := sum(own):
            yield ServiceFunds(chain_id, "locked", vault, locked)
    for each in schedules:
        if (wei := each.balance_wei + each.credit_wei) or (each.is_active and each.sponsor is None):
            until = each.lasts_until if each.is_active and each.sponsor is None else None
            yield ServiceFunds(chain_id, "schedule deposit", each.schedule, wei, lasts_until=until)
    if renewal is not None and renewal.balance_wei:
        yield ServiceFunds(chain_id, "renewal deposit", renewal.address, renewal.balance_wei, True)


async def read_gas_funds(window: Window, creator: Address, feeds: Sequence[Address]) -> ServiceFunds | None:
    """Return the author's gas deposit on a chain, with a forecast from its recent payments. Raises ChainError."""
    deposits, now = await GasDeposits.of_sponsor(window.chain, creator), window.head.timestamp
    if not ((account := await deposits.account(creator)).balance or account.has_terms):
        return None
    reserves = [(await deposits.reserve(creator, feed)).all_reserves for feed in feeds[:1]]
    spare_wei = max(0, account.balance - sum(reserves))
    # `available` is the rest of the daily limit, unless the balance is less.
    daily_wei = account.per_day - account.available if account.available < spare_wei else 0
    if payments := await window.logs("GasDeposits", deposits.address, "Reimbursed", creator):
        span_s = max(DAY_S, now - await window.time_of(payments[0].block))
        daily_wei = max(
            daily_wei, sum(fields_of("GasDeposits", log)["amount"] for log in payments) * DAY_S // span_s
        )
    until = now + spare_wei * DAY_S // daily_wei if spare_wei < daily_wei * MAX_FORECAST_DAYS else None
    return ServiceFunds(window.chain.chain_id, "gas deposit", deposits.address, account.balance, True, until)
