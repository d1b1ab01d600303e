"""`hourglass fees show`: the fee vault's prices, and an account's money in all vaults."""

from typing import Annotated, Any

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.pools import DAY_S
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.tokens import ETHER, read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.fees.vaults import NO_TOKEN, VaultOption, find_vault
from hourglass.common.amounts import format_gwei
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.prices import describe_stream_rate
from hourglass.operations.pay.credit import find_schedule_refunds, find_vaults, read_credits
from hourglass.operations.pay.earnings import find_pending_shares, read_paid_wei, read_withheld_wei
from hourglass.operations.pay.next_vault import find_successor
from hourglass.operations.pay.prepared_vault import find_vault_switch
from hourglass.workflow.identifiers import Address, BlockNumber, format_addresses

BPS_PER_PERCENT = 100


async def show(
    context: Context,
    address: Annotated[
        str | None,
        typer.Argument(help="The account's address. Default: the operator or the account in the settings."),
    ] = None,
    vault: VaultOption = None,
) -> None:
    """Show the fee vault's prices, and an account's balance, budget and earnings.

    Also shows what the account and its schedules have left in vaults that were replaced.
    """
    account = context.operator(address)
    config = context.network.chain
    with show_progress("Querying the fee vault"):
        chain = await context.chain()
        fee_vault = await find_vault(chain, vault)
        fields = await _price_fields(fee_vault) | {"account": str(account)}
        for token in await fee_vault.tokens():
            currency = await read_currency(chain, token)
            fields[f"credit in {token or NO_TOKEN}"] = currency.format_amount(
                await fee_vault.credit(token, account)
            )
        if isinstance(fee_vault, AtCostVault):
            if context.output is Format.json:
                # Scripts read the earlier vaults' fields. This vault has no periodic settlements.
                fields |= {"streams are settled every": "0 s", "gas for a settlement, at most": "0 ETH"}
            standing = await fee_vault.account(account)
            fields["daily budget"] = ETHER.format_amount(standing.budget)
            fields["spent today"] = ETHER.format_amount(standing.spent_today)
        fields |= await _allowance_fields(fee_vault, account, config.deliveries)
        try:
            if isinstance(fee_vault, AtCostVault):
                first = await chain.start_block()
                fields["locked"] = ETHER.format_amount(await fee_vault.locked(account, first))
                fields["sponsors"] = format_addresses(await fee_vault.sponsored(account, first)) or "nothing"
                fields |= await _earnings_fields(fee_vault, account, first)
            if vault is None:
                fields |= await _replaced_fields(fee_vault, config, account)
                fields |= await _successor_fields(chain, config, account)
        except ChainError as error:
            print_warning(
                f"Locks, earnings and replaced vaults may be missing, because a search failed. {error}"
            )
    context.show_record(fields)


async def _price_fields(vault: FeeVault) -> dict[str, Any]:
    schedule = await vault.fee_schedule()
    currency = await read_currency(vault.chain, schedule.token)
    execution = currency.format_amount(schedule.phase_fee)
    return {
        "vault": str(vault.address),
        "fees are in": str(schedule.token or NO_TOKEN),
        "to register a workflow": currency.format_amount(schedule.workflow_fee),
        "to execute, by the phase": f"as {schedule.pricer} says" if schedule.pricer else execution,
        "of it the protocol's": f"{schedule.protocol_bps / BPS_PER_PERCENT:g} %",
        "for submitting a result": currency.format_amount(schedule.submitter_bounty),
        "gas is paid back at up to": format_gwei(schedule.max_gas_price_wei),
        **(
            _terms_fields(await vault.terms())
            if isinstance(vault, AtCostVault)
            else await describe_stream_rate(vault, currency, schedule.token)
        ),
    }


def _terms_fields(terms: Terms) -> dict[str, str]:
    return {
        "gas deposit, by the phase": ETHER.format_amount(terms.gas_deposit),
        "to stream, by the day": ETHER.format_amount(terms.tick_price(1) * DAY_S),
        "of that, for each tick": ETHER.format_amount(terms.tick_fee),
        "and for each second": ETHER.format_amount(terms.second_fee),
    }


async def _allowance_fields(vault: FeeVault, account: Address, deliveries: str | None) -> dict[str, str]:
    """Return the account's daily delivery allowance and the amount left today, as display fields.

    Returns an empty dict if no Deliveries contract is configured or the vault does not support allowances.
    """
    allowance = (
        None if deliveries is None else await vault.allowance(account, parse_address_argument(deliveries))
    )
    if allowance is None:
        return {}
    return {
        "deliveries may cost it a day": ETHER.format_amount(allowance.per_day),
        "of that is left now": ETHER.format_amount(allowance.available),
    }


async def _earnings_fields(vault: AtCostVault, account: Address, first: BlockNumber) -> dict[str, str]:
    """Return no fields for an account that has earned nothing."""
    shares = await find_pending_shares(vault, account, first)
    paid = await read_paid_wei(vault, account, first)
    withheld = await read_withheld_wei(vault, account, first)
    known = [share for share in shares if share.wei]
    if unread := sum(share.wei is None for share in shares):
        print_warning(
            f"Pending earnings omit {unread:,} pools, whose operator tables the endpoint cannot supply."
        )
    if not (known or paid or withheld):
        return {}
    fields = {
        "earnings pending": ETHER.format_amount(sum(share.wei or 0 for share in known)),
        "earnings paid": ETHER.format_amount(paid),
        "withheld for absences": ETHER.format_amount(withheld),
    }
    if known:
        due_at = min(max(share.pool.due_at, share.pool.held_until) for share in known)
        fields["next payout from"] = format_timestamp(due_at)
    return fields


async def _replaced_fields(current: FeeVault, config: ChainConfig, account: Address) -> dict[str, str]:
    replaced = [vault for vault in await find_vaults(current.chain) if vault.address != current.address]
    credits = {
        "credit in replaced vaults": await read_credits(replaced, account),
        "its schedules' credit there": await find_schedule_refunds(current.chain, config, replaced, account),
    }
    for address in dict.fromkeys(credit.vault.address for held in credits.values() for credit in held):
        print_note(
            f"→ `hourglass fees withdraw --vault {address}` collects the credit in that replaced vault."
        )
    fields = {
        name: ", ".join(f"{credit.amount} in {credit.vault.address}" for credit in held)
        for name, held in credits.items()
        if held
    }
    first = await current.chain.start_block()
    locks = [
        f"{ETHER.format_amount(wei)} in {vault.address}"
        for vault in replaced
        if isinstance(vault, AtCostVault) and (wei := await vault.locked(account, first))
    ]
    if locks:
        print_note(
            "A balance there pays if an execution's gas exceeds its lock, so withdraw it once none runs."
        )
    return fields | ({"locked in replaced vaults": ", ".join(locks)} if locks else {})


async def _successor_fields(chain: EvmChain, config: ChainConfig, account: Address) -> dict[str, str]:
    """Return the balance that the account has prepared in this release's vault, which the AVS does not use yet."""
    if (successor := await find_successor(chain)) is None:
        return {}
    balance = (await successor.account(account)).balance
    if (switch := await find_vault_switch(chain, config, account)) is not None:
        report = print_warning if switch.list_differences() else print_note
        report(f"{switch.describe()} {switch.advice}")
    elif balance:
        withdraw = f"hourglass fees withdraw --vault {successor.address}"
        print_note(f"→ No switch is scheduled. To get the ether back, run `{withdraw}`.")
    else:
        return {}
    return {"credit in the next vault": f"{ETHER.format_amount(balance)} in {successor.address}"}
