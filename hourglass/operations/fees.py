"""Checks and pays fees, in ether or in the fee vault's token."""

from collections.abc import Callable

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.tokens import build_approval_calls, read_currency
from hourglass.chain.fees.vault import FeeVault, Price
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

FeeCallback = Callable[[str], None]
"""A callback that receives the formatted fee before it is paid."""


def ignore_fee(fee: str) -> None:
    """Do nothing. This is the default fee callback."""


async def check_fee_limit(chain: EvmChain, price: Price, max_fee: str | None) -> str:
    """Return the price as text. Raises ConfigError(FEE_NOT_MET) if it exceeds `max_fee`."""
    currency = await read_currency(chain, price.token)
    formatted_price = currency.format_amount(price.amount)
    if max_fee is not None and price.amount > currency.parse_amount(max_fee, "The limit of the fee"):
        error = ConfigError(
            Reason.FEE_NOT_MET, f"The fee is {formatted_price}, which exceeds the limit of {max_fee}."
        )
        error.advice = "To pay this fee, raise the limit: --max-fee, or `max_fee` in Python."
        raise error
    return formatted_price


async def prepare_fee_payment(
    chain: EvmChain,
    sender: TransactionSender,
    vault: FeeVault,
    price: Price,
    max_fee: str | None,
    tell: FeeCallback,
    taken_by: Address | None = None,
) -> tuple[int, str]:
    """Prepare to pay a fee. Return the wei to send with the call, and the price as text.

    A fee in tokens needs an ERC-20 approval, which this function sends. The approved spender is `taken_by` if given,
    and otherwise the fee vault. If the price exceeds `max_fee`, nothing is sent and ConfigError(FEE_NOT_MET) is raised.
    """
    formatted_price = await check_fee_limit(chain, price, max_fee)
    if price.amount:
        tell(formatted_price)
    if price.token is None:
        return price.amount, formatted_price
    spender = taken_by or vault.address
    for call in await build_approval_calls(chain, price.token, sender.account.address, spender, price.amount):
        await sender.send(call)
    return 0, formatted_price
