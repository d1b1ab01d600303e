"""Checks that an aggregator's account has enough ether to submit results."""

from collections.abc import AsyncIterator

from aggregator.config import AggregatorConfig
from aggregator.sending.account_balance import find_payment_error
from hourglass.chain.calls import FeeQuote
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.transactions.measured_gas import submission_gas
from hourglass.chain.transactions.spending import UNPAID_PERCENT
from hourglass.chain.transactions.storage_costs import read_storage_prices_or_default
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, CheckStatus, passes, warns
from hourglass.checks.table_supply import check_refresh_funds
from hourglass.common.amounts import ETHER_DECIMALS, WEI_PER_ETHER, format_units, to_wei
from hourglass.reasons import Reason

LOW_BALANCE_WEI = WEI_PER_ETHER // 20
"""The balance below which the check warns. Matches the threshold of the low-balance alert."""


async def check_account_balance(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the aggregator's balance and spending limits allow it to submit a result and to refresh a table."""
    chain = resources.chain.get()
    address = resources.keys.get().address
    balance = await chain.balance(address)
    quote, gas = await cost_of_result(chain)
    yield evaluate_balance(balance, quote, gas, resources.network_settings.chain)
    if isinstance(resources.settings, AggregatorConfig):
        limit = resources.settings.strangers_ether_per_day
        if (result := check_third_party_budget(quote, gas, limit)) is not None:
            yield result
        async for result in check_refresh_funds(chain, address, resources.network_settings.chain):
            yield result


async def cost_of_result(chain: EvmChain) -> tuple[FeeQuote, int]:
    """Return the chain's current fees, and the gas of a transaction with one certificate."""
    quote = await chain.fees()
    prices = await read_storage_prices_or_default(chain.rpc)
    return quote, submission_gas(prices, starts=1, settles=False)


def check_third_party_budget(quote: FeeQuote, gas: int, limit_ether: float | None) -> CheckResult | None:
    """Warn if the aggregator's daily budget for third-party executions is too small to submit even one result.

    The check assumes that the execution pays no fee. Returns None if the budget is large enough or unlimited.
    """
    cost = gas * (quote.base_fee_wei + quote.priority_fee_wei)
    if limit_ether is None or cost <= limit_ether * WEI_PER_ETHER * UNPAID_PERCENT / 100:
        return None
    message = (
        f"Submitting a result costs about {cost / WEI_PER_ETHER:.6f} ether, but the budget for third-party "
        f"executions is {format_units(to_wei(limit_ether, ETHER_DECIMALS), ETHER_DECIMALS)} ether a day."
    )
    return warns(message, Reason.STRANGERS_CAPPED, "Raise `strangers_ether_per_day`.")


def evaluate_balance(balance_wei: int, quote: FeeQuote, gas: int, settings: ChainConfig) -> CheckResult:
    """Check the balance and spending limits against the cost of a typical result submission that uses `gas`."""
    cost = gas * (quote.base_fee_wei + quote.priority_fee_wei)
    summary = f"{balance_wei / WEI_PER_ETHER:.4f} ether; a result costs about {cost / WEI_PER_ETHER:.6f}."
    budget = settings.budget_ether_per_day
    budget_wei = None if budget is None else to_wei(budget, ETHER_DECIMALS)
    problem = find_payment_error(balance_wei, quote, gas, settings.max_fee_gwei, budget_wei)
    if problem is not None:
        verdict = CheckStatus.STOPS if problem.reason is Reason.INSUFFICIENT_FUNDS else CheckStatus.FAILS
        advice = settings.advice_for(problem.reason)
        if problem.reason is Reason.SPEND_CAPPED:
            advice = f"Raise {settings.format_setting_name('budget_ether_per_day')}."
        return CheckResult(verdict, problem.detail, problem.reason, advice)
    if balance_wei < LOW_BALANCE_WEI:
        return warns(summary, Reason.INSUFFICIENT_FUNDS, "Send ether to the account soon.")
    return passes(summary)
