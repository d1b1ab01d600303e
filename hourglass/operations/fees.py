"""Checks and pays fees, in ether or in the fee vault's token."""

from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.terms import LOCKED_RESULT_GAS, Terms
from hourglass.chain.fees.tokens import ETHER, build_approval_calls, read_currency
from hourglass.chain.fees.vault import FeeVault, Price
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.amounts import format_gwei
from hourglass.common.terminal_text import WarningLine
from hourglass.errors import ConfigError, RevertedError
from hourglass.operations.progress import Progress
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address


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


async def approve_fee(chain: EvmChain, sender: TransactionSender, price: Price, spender: Address) -> int:
    """Send the ERC-20 approval that a fee in tokens needs. Return the wei to send with the call."""
    if price.token is None:
        return price.amount
    for call in await build_approval_calls(chain, price.token, sender.account.address, spender, price.amount):
        await sender.send(call)
    return 0


@dataclass(frozen=True, slots=True)
class StartPayment:
    """How an account pays for a start."""

    price: Price
    """The amount that the start sends, or approves if it is in a token. Zero if the account's balance pays."""
    description: str
    """The fee as text, or an empty string if the start is free."""


async def plan_start_payment(
    vault: FeeVault, workflow: RegisteredWorkflow, account: Address, payload: bytes, max_fee: str | None
) -> StartPayment:
    """Decide how an account pays for its own start. Sends nothing.

    The account's balance in the vault pays if it has a budget. With `max_fee`, the wallet pays instead,
    because an execution that a balance pays for can take more than it locked when gas becomes expensive. The wallet
    sends the quote, or what a balance would lock if that is more, up to `max_fee`.

    Raises:
        ConfigError: The quote exceeds `max_fee` (FEE_NOT_MET), or the balance or the budget is too low
            (BALANCE_SPENT).
        ChainError: A request failed, or the pricer rejects the start.
    """
    chain = vault.chain
    phases = len(workflow.definition.phases)
    at_cost = await AtCostVault.at(chain, vault.address)
    if at_cost is not None and max_fee is None and await at_cost.budget(account):
        base_fee_wei = (await chain.fees()).base_fee_wei
        try:
            locked = await at_cost.check_start(
                account, workflow.workflow_id, account, payload, phases, base_fee_wei
            )
        except RevertedError as error:
            if error.reason is not Reason.BALANCE_SPENT:
                raise
            raise await _explain_shortage(at_cost, account, error) from error
        text = f"about {ETHER.format_amount(locked)} of the balance is locked. What is not used returns."
        return StartPayment(Price(None, 0), text)
    price = await vault.quote(workflow.workflow_id, account, payload, phases)
    deposit_wei = 0
    warning = ""
    if at_cost is not None:
        terms = await at_cost.terms()
        base_fee_wei = (await chain.fees()).base_fee_wei
        fees_wei = price.amount - terms.gas_deposit * phases
        deposit_wei, warning = _size_gas_deposit(terms, phases, fees_wei, base_fee_wei, max_fee)
        price = Price(price.token, fees_wei + deposit_wei)
    deposit = f"{ETHER.format_amount(deposit_wei)} of it is a deposit for gas"
    try:
        text = await check_fee_limit(chain, price, max_fee)
    except ConfigError as error:
        if deposit_wei and error.reason is Reason.FEE_NOT_MET:
            error.advice += (
                f" {deposit}, whose unused part returns. Without a limit, a balance with a daily budget pays "
                "instead: see `hourglass fees deposit`."
            )
        raise
    if deposit_wei:
        how = ", as a credit in the vault" if await chain.has_code(account) else ""
        text += f". {deposit}. What the execution does not use returns{how}."
    return StartPayment(price, text + warning if price.amount or warning else "")


def _size_gas_deposit(
    terms: Terms, phases: int, fees_wei: int, base_fee_wei: int, max_fee: str | None
) -> tuple[int, str]:
    """Return a wallet's deposit for gas, which nothing can top up later, and a warning if it is too small."""
    gas = phases * LOCKED_RESULT_GAS
    wanted_wei = gas * terms.lock_price_wei(base_fee_wei)
    if max_fee is None:
        return max(wanted_wei, terms.gas_deposit * phases), ""
    spare_wei = ETHER.parse_amount(max_fee, "The limit of the fee") - fees_wei
    deposit_wei = max(min(wanted_wei, spare_wei), terms.gas_deposit * phases)
    price_wei = min(base_fee_wei + refunded_tip(base_fee_wei), terms.max_gas_price_wei)
    if deposit_wei >= min(wanted_wei, gas * price_wei):
        return deposit_wei, ""
    warning = WarningLine(
        f"At {format_gwei(price_wei)}, this deposit may not cover the results, which then wait for cheaper gas and "
        f"can time out. To avoid that, start with a limit of {ETHER.format_amount(fees_wei + wanted_wei)}: --max-fee, "
        "or `max_fee` in Python."
    )
    return deposit_wei, f"\n{warning}"


async def _explain_shortage(vault: AtCostVault, account: Address, cause: RevertedError) -> ConfigError:
    standing = await vault.account(account)
    show = ETHER.format_amount
    problems = {
        "BalanceTooLow": f"its balance of {show(standing.balance)} is too low",
        "BudgetSpent": f"it has spent {show(standing.spent_today)} of today's budget of {show(standing.budget)}",
    }
    if standing.spent_today * 2 < standing.budget:
        problems["BudgetSpent"] = (
            f"its daily budget of {show(standing.budget)} does not cover the execution's gas, or its locks of today "
            "would exceed three budgets"
        )
    problem = problems.get(
        cause.error_name or "",
        f"its executions could cost more in a day than its budget of {show(standing.budget)}",
    )
    error = ConfigError(
        Reason.BALANCE_SPENT, f"{account} cannot pay for the start: {problem}. {cause.detail}"
    )
    error.advice += " To pay from the wallet instead, set a limit: --max-fee, or `max_fee` in Python."
    return error


async def pay_for_start(
    sender: TransactionSender, vault: FeeVault, payment: StartPayment, progress: Progress, spender: Address
) -> int:
    """Report the payment, approve it for `spender`, and return the wei to send with the start."""
    if payment.description:
        progress.fee(payment.description)
    return await approve_fee(vault.chain, sender, payment.price, spender)
