"""`hourglass gas`: manages the deposit that reimburses feed updates and destination-chain deliveries."""

import math
from collections.abc import Iterable, Mapping
from typing import Annotated, Any

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.gas_deposits import EARLIER_GAS_DEPOSITS, GasDeposits, Relayers, can_have_reserve
from hourglass.chain.fees.gas_reserves import GasReserve
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.cli.common.amounts import parse_ether_to_wei
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.common.amounts import GWEI_DECIMALS, format_gwei, to_wei
from hourglass.operations.declared.gas_move_checks import check_interrupted_move
from hourglass.operations.gas_deposits import (
    DEFAULT_GAS_PRICE_GWEI,
    DEFAULT_MAX_GAS,
    find_own_deposits,
    warn_about_unfunded_relayers,
)
from hourglass.operations.gas_move import move_gas_deposit
from hourglass.operations.gas_sponsoring import (
    CoverOptions,
    cover_target,
    deposit_gas,
    set_gas_terms,
    withdraw_gas,
)
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import parse_uint32_seconds

app = typer.Typer()

ChainOption = Annotated[
    int | None,
    typer.Option(
        "--chain", help="The ID of a destination chain in the network file. Default: the source chain."
    ),
]
DELIVERIES = "deliveries"
"""The TARGET argument that stands for a destination chain's RemoteDeliveries contract."""
AGGREGATORS = "aggregators"
"""The value of `--relayer` that stands for the network's aggregators."""
ANYONE = "anyone"
"""The value of `--relayer` that lets the deposit pay any account."""


@app.command()
async def deposit(
    context: AccountContext,
    amount: Annotated[str, typer.Argument(help="The amount in ether, such as 0.5.")],
    to: Annotated[
        str | None,
        typer.Option(help="The workflow creator whose deposit grows. Only that account can withdraw it."),
    ] = None,
    on_chain: ChainOption = None,
) -> None:
    """Add ether to a workflow creator's gas deposit, by default to your own.

    Nothing is paid out until the creator has run `hourglass gas limit` and `hourglass gas cover`.
    """
    sponsor = context.address(to)
    wei = parse_ether_to_wei(amount)
    payer = await context.payer(on_chain)
    await deposit_gas(payer, sponsor, wei)
    await _show(payer.chain, sponsor, context.output)


@app.command()
async def limit(
    context: AccountContext,
    per_day: Annotated[
        str,
        typer.Argument(metavar="PER_DAY", help="The limit in ether, such as 0.01. Use 0 to stop payments."),
    ],
    max_gas_price: Annotated[
        float | None,
        typer.Option(
            min=1e-9,
            max=1e9,
            help=f"The highest gas price to pay, in gwei. Initially {DEFAULT_GAS_PRICE_GWEI}.",
        ),
    ] = None,
    relayer: Annotated[
        list[str] | None,
        typer.Option(
            help="Pay only this account; may be repeated. `aggregators`, the initial setting, stands for the "
            "network's aggregators: on the source chain whoever they are at the time, and elsewhere today's. "
            "`anyone` lets third parties spend the limit too."
        ),
    ] = None,
    on_chain: ChainOption = None,
) -> None:
    """Set the most that your gas deposit pays per day (UTC). Options that you omit keep their current values.

    Reserves pay on top of this limit, unless it is 0. A feed's reserve pays at any gas price.
    """
    wei = parse_ether_to_wei(per_day)
    relayers = _parse_relayers(relayer) if relayer else None
    if math.isnan(max_gas_price or 0):
        raise invalid_config_error("--max-gas-price is not a number: pass a price in gwei, such as 100.")
    payer = await context.payer(on_chain)
    price_wei = to_wei(max_gas_price or 0, GWEI_DECIMALS)
    relayers = await set_gas_terms(
        payer, wei, price_wei, relayers, context.chain, pays_aggregators=AGGREGATORS in (relayer or ())
    )
    await _show(payer.chain, payer.address, context.output)
    if wei and payer.chain.chain_id != context.network.chain.chain_id:
        await warn_about_unfunded_relayers(payer, relayers.listed)


@app.command()
async def cover(
    context: AccountContext,
    target: Annotated[
        str, typer.Argument(help="A feed's address, or `deliveries` for your results on a destination chain.")
    ],
    interval: Annotated[
        str | None,
        typer.Option(
            help="The minimum time between paid calls. Initially 1m for a feed, and 0 for deliveries."
        ),
    ] = None,
    max_gas: Annotated[
        int | None,
        typer.Option(
            min=0,
            max=2**32 - 1,
            help=f"The most gas that one call may use. Initially {DEFAULT_MAX_GAS:,}. Use 0 to stop paying.",
        ),
    ] = None,
    reserve: Annotated[
        str | None,
        typer.Option(
            metavar="ETHER",
            help="The part of the deposit that a guarded feed keeps for halts and moves of over 10 %. Initially 2, "
            "plus 0.5 for each further key, but at most half of the unreserved balance. A forwarder keeps it for "
            "actions that the other limits would keep out. Use 0 for none.",
        ),
    ] = None,
    on_chain: ChainOption = None,
) -> None:
    """Pay for a feed's updates, or for deliveries on a destination chain, from your gas deposit."""
    interval_s = None if interval is None else parse_uint32_seconds(interval, "--interval")
    reserve_wei = None if reserve is None else parse_ether_to_wei(reserve)
    destination = next((other for other in context.network.chains if other.chain_id == on_chain), None)
    deliveries = None if destination is None else Address.parse(destination.deliveries)
    address = deliveries if target == DELIVERIES else parse_address_argument(target)
    if address is None:
        raise invalid_config_error(
            "`deliveries` needs --chain with the ID of a destination chain in the network file. For deliveries on "
            "the source chain, use `hourglass fees allow`."
        )
    payer = await context.payer(on_chain)
    options = CoverOptions(max_gas, interval_s, reserve_wei, is_deliveries=address == deliveries)
    await cover_target(payer, address, options, context.chain)
    await _show(payer.chain, payer.address, context.output)


@app.command()
async def show(
    context: Context,
    address: Annotated[
        str | None, typer.Argument(help="The workflow creator. Default: the account in the network file.")
    ] = None,
    on_chain: ChainOption = None,
) -> None:
    """Show a gas deposit's balance, limits, covered contracts and reserves."""
    sponsor = context.address(address)
    if on_chain is None:
        await _show(await context.chain(), sponsor, context.output)
        return
    remote = await context.connect_remote_deliveries(on_chain)
    await remote.read_config()
    await _show(remote.chain, sponsor, context.output)


@app.command()
async def withdraw(
    context: AccountContext,
    amount: Annotated[str | None, typer.Argument(help="The amount in ether. Default: everything.")] = None,
    to: Annotated[
        str | None, typer.Option(help="The recipient's address. Default: the sending account.")
    ] = None,
    on_chain: ChainOption = None,
) -> None:
    """Withdraw ether from your gas deposit.

    Exits with 1 if the deposit is empty.
    """
    recipient = context.address(to)
    wei = None if amount is None else parse_ether_to_wei(amount)
    payer = await context.payer(on_chain)
    if not await withdraw_gas(payer, wei, recipient):
        print_note(f"{payer.address} has no gas deposit on chain {payer.chain.chain_id}.")
        raise typer.Exit(Exit.FAILED)
    await _show(payer.chain, payer.address, context.output)


@app.command()
async def move(context: AccountContext, on_chain: ChainOption = None) -> None:
    """Move your gas deposit, with its limits and covered contracts, from an earlier release's contract to this one's.

    Each guarded feed keeps or gains its reserve. On the source chain, a deposit that lists all aggregators then follows
    their changes.

    It refuses while an aggregator of an earlier release does not know the new contract. If the command is interrupted,
    run it again. Ether that it has withdrawn but not yet deposited is in your account. With --safe, the Safe's own
    ether makes up for what relayers are paid until the batch is executed.
    """
    payer = await context.payer(on_chain)
    if not narrow_range_of(payer.chain):
        payer.progress.warn(*await check_interrupted_move(payer))
    await move_gas_deposit(payer, context.chain)
    await _show(payer.chain, payer.address, context.output)


def _parse_relayers(given: list[str]) -> Relayers:
    """Return the addresses that `--relayer` names. Raises ConfigError."""
    texts = () if given == [ANYONE] else (text for text in given if text != AGGREGATORS)
    return Relayers(tuple(dict.fromkeys(map(parse_address_argument, texts))))


async def _read_reserves(
    deposits: GasDeposits, sponsor: Address, targets: Iterable[Address]
) -> dict[Address, GasReserve]:
    """Return the reserves of the targets that have one, and an empty one for each that could have one."""
    reserves = {}
    for address in targets:
        reserve = await deposits.reserve(sponsor, address)
        if reserve.size or (deposits.has_reserves and await can_have_reserve(deposits.chain, address)):
            reserves[address] = reserve
    return reserves


async def _warn_about_reserves(
    deposits: GasDeposits, sponsor: Address, balance_wei: int, reserves: Mapping[Address, GasReserve]
) -> None:
    """Warn if a feed's reserve is too low for a halt, or if the reserves leave nothing for ordinary updates."""
    for feed, reserve in reserves.items():
        if problem := await deposits.explain_low_reserve(sponsor, feed, reserve.keys):
            print_warning(problem)
    if any(0 < balance_wei <= reserve.all_reserves for reserve in reserves.values()):
        print_warning(
            "The whole balance is reserved, so ordinary updates are not paid. Run "
            f"`hourglass gas deposit ETHER --chain {deposits.chain.chain_id}`."
        )


async def _show(chain: EvmChain, sponsor: Address, output: Format) -> None:
    """Print a sponsor's deposit, and then warn about whatever keeps it from paying as intended."""
    with show_progress("Reading the gas deposit"):
        deposits = await find_own_deposits(chain, sponsor)
        earlier = [
            await GasDeposits(chain, deposits.block, address).account(sponsor)
            for address in EARLIER_GAS_DEPOSITS
        ]
        account = await deposits.account(sponsor)
        unused_wei = (
            0 if deposits.is_current else (await GasDeposits(chain, deposits.block).account(sponsor)).balance
        )
        targets = await deposits.targets(sponsor)
        reserves = await _read_reserves(deposits, sponsor, targets)
    fields: dict[str, Any] = {
        "chain id": chain.chain_id,
        "account": str(sponsor),
        "balance": ETHER.format_amount(account.balance),
        "daily limit": ETHER.format_amount(account.per_day),
        "available today": ETHER.format_amount(account.available),
        "max gas price": format_gwei(account.max_gas_price),
        "relayers": ", ".join(map(str, account.relayers)) or ANYONE,
        "covers": [
            f"{address}: up to {target.max_gas:,} gas, at least {target.interval_s} s apart"
            for address, target in targets.items()
        ],
        "reserves": [
            f"{address}: {ETHER.format_amount(reserve.left)} of {ETHER.format_amount(reserve.size)} left today"
            for address, reserve in reserves.items()
        ],
    }
    if output is not Format.json:
        fields["covers"] = "; ".join(fields["covers"]) or "nothing"
        fields["reserves"] = "; ".join(fields["reserves"]) or "none"
    show_record(output, fields)
    chain_option = f"--chain {chain.chain_id}"
    earlier_wei = sum(earlier_account.balance for earlier_account in earlier)
    if earlier_wei or not deposits.is_current:
        print_warning(
            f"An earlier release's contract holds {ETHER.format_amount(earlier_wei)}. `hourglass doctor` names "
            f"what it lacks. Its owner should run `hourglass gas move {chain_option}`."
        )
    if unused_wei:
        print_warning(
            f"This release's contract holds another {ETHER.format_amount(unused_wei)}, as after an interrupted move. "
            "That ether is not in the balance above, and pays for nothing until "
            f"`hourglass gas move {chain_option}` has finished."
        )
    if account.per_day:
        await _warn_about_reserves(deposits, sponsor, account.balance, reserves)
    steps = {"deposit ETHER": account.balance, "limit ETHER": account.per_day, "cover TARGET": len(targets)}
    if missing := [
        f"`hourglass gas {command} {chain_option}`" for command, is_done in steps.items() if not is_done
    ]:
        print_note(f"→ This deposit pays for nothing until you run {' and '.join(missing)}.")
    if account.per_day and not account.relayers:
        print_warning(
            "Any account can spend the daily limit on updates that you do not need. To prevent this, run "
            f"`hourglass gas limit ETHER --relayer {AGGREGATORS} {chain_option}`."
        )
