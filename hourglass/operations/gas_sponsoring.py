"""Manages the deposit from which a sponsor reimburses feed updates and deliveries on a destination chain."""

from dataclasses import dataclass

from hourglass.chain.fees.gas_deposits import (
    EARLIER_GAS_DEPOSITS,
    GAS_DEPOSITS,
    WHOLE_BALANCE,
    GasDeposits,
    Relayers,
    can_have_reserve,
)
from hourglass.chain.fees.gas_reserves import ACTION_KEYS
from hourglass.chain.fees.tokens import ETHER
from hourglass.common.amounts import WEI_PER_GWEI
from hourglass.operations.gas_deposits import (
    DEFAULT_FEED_INTERVAL_S,
    DEFAULT_GAS_PRICE_GWEI,
    DEFAULT_MAX_GAS,
    add_aggregators,
    check_relayers,
    check_served,
    choose_deposits,
    send_terms,
    send_to_deposits,
)
from hourglass.operations.gas_reserves import choose_reserve, is_forwarder, read_pushed_keys, set_reserve
from hourglass.operations.payer import ConnectSource, Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class CoverOptions:
    """How a deposit covers one contract. None keeps the current value, or selects the initial one."""

    max_gas: int | None
    interval_s: int | None
    reserve_wei: int | None
    is_deliveries: bool
    """True for a destination chain's `RemoteDeliveries`, whose calls initially need no interval."""


async def deposit_gas(payer: Payer, sponsor: Address, wei: int) -> None:
    """Add ether to a sponsor's deposit, in the contract that holds it. Raises ConfigError or ChainError."""
    deposits = await choose_deposits(payer.network, payer.chain, sponsor)
    await _check_if_new(payer, deposits, sponsor)
    await send_to_deposits(payer, deposits.address, "deposit", sponsor, value_wei=wei)


async def set_gas_terms(
    payer: Payer,
    per_day_wei: int,
    max_gas_price_wei: int,
    relayers: Relayers | None,
    connect_source: ConnectSource,
    *,
    pays_aggregators: bool = False,
) -> Relayers:
    """Set the limits of the payer's deposit, and return its relayers. Raises ConfigError or ChainError.

    A gas price of 0 and `relayers=None` keep the current values. The initial relayers are the network's aggregators.
    """
    deposits = await choose_deposits(payer.network, payer.chain, payer.address)
    await _check_if_new(payer, deposits, payer.address)
    before = await deposits.account(payer.address)
    price_wei = max_gas_price_wei or before.max_gas_price or DEFAULT_GAS_PRICE_GWEI * WEI_PER_GWEI
    if relayers is None:
        # Terms that exist always have a gas price.
        relayers = await deposits.relayers(payer.address)
        pays_aggregators = not before.max_gas_price
    if pays_aggregators:
        relayers = await add_aggregators(deposits, await connect_source(), relayers)
    await send_terms(
        payer, deposits.address, per_day_wei, price_wei, check_relayers(relayers, payer.chain.chain_id)
    )
    return relayers


async def cover_target(
    payer: Payer, address: Address, options: CoverOptions, connect_source: ConnectSource
) -> None:
    """Pay for the calls to a contract from the payer's deposit, and set its reserve.

    Raises ConfigError if the address has no contract, or cannot have the requested reserve. Raises ChainError.
    """
    max_gas = options.max_gas
    interval_s = options.interval_s
    reserve_wei = options.reserve_wei
    if not await payer.chain.has_code(address):
        raise invalid_config_error(
            f"Chain {payer.chain.chain_id} has no contract at {address}: check --chain."
        )
    deposits = await choose_deposits(payer.network, payer.chain, payer.address)
    before = await deposits.target(payer.address, address)
    if interval_s is None:
        interval_s = before.interval_s if before.max_gas or options.is_deliveries else DEFAULT_FEED_INTERVAL_S
    gas = (before.max_gas or DEFAULT_MAX_GAS) if max_gas is None else max_gas
    current = chosen = await deposits.reserve(payer.address, address)
    unreserved = (await deposits.account(payer.address)).balance - current.all_reserves
    if gas and deposits.has_reserves and await can_have_reserve(payer.chain, address):
        keys = await read_pushed_keys(await connect_source(), payer.chain, address)
        chosen = choose_reserve(current, reserve_wei, keys, unreserved)
    elif (
        gas and reserve_wei is not None and deposits.is_shareable and await is_forwarder(payer.chain, address)
    ):
        chosen = choose_reserve(current, reserve_wei, ACTION_KEYS, unreserved)
    elif reserve_wei:
        raise invalid_config_error(
            f"{address} cannot have a reserve: expected a covered forwarder, or a covered feed with a trust policy and "
            "positive prices. Omit --reserve."
            if deposits.is_shareable
            else "An earlier release's contract holds this deposit, and has no such reserve: run "
            f"`hourglass gas move --chain {payer.chain.chain_id}`."
        )
    await send_to_deposits(payer, deposits.address, "setTarget", address, gas, interval_s)
    if chosen != current or reserve_wei:
        await set_reserve(payer, deposits.address, address, chosen, by_hand=bool(reserve_wei))


async def withdraw_gas(payer: Payer, amount_wei: int | None, recipient: Address) -> bool:
    """Withdraw from the payer's deposits in all releases' contracts. Return False if they are empty.

    None withdraws everything. Raises ConfigError if the deposits hold less than the amount. Raises ChainError.
    """
    head = await payer.chain.head()
    wei = WHOLE_BALANCE if amount_wei is None else amount_wei
    balances = {
        contract: (await GasDeposits(payer.chain, head, contract).account(payer.address)).balance
        for contract in (*EARLIER_GAS_DEPOSITS, GAS_DEPOSITS)
    }
    if not (total := sum(balances.values())):
        return False
    if total < wei < WHOLE_BALANCE:
        raise invalid_config_error(f"The deposit holds only {ETHER.format_amount(total)}: withdraw less.")
    for contract, balance in balances.items():
        if part := min(wei, balance):
            # Relayers may be paid meanwhile, so the whole balance is not named as an amount.
            await send_to_deposits(
                payer, contract, "withdraw", WHOLE_BALANCE if amount_wei is None else part, recipient
            )
            wei -= part
    return True


async def _check_if_new(payer: Payer, deposits: GasDeposits, sponsor: Address) -> None:
    payer.progress.warn(*await check_served(payer.network, deposits, sponsor))
