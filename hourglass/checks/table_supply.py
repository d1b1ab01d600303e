"""Checks what an AVS's next operator tables depend on: its verifiers' balances, or EigenLayer's transporter."""

from collections.abc import AsyncIterator
from dataclasses import replace

from hourglass.avs.steps.own_tables import FUNDED_GAS_PRICE_WEI
from hourglass.avs.transporter import LATE_ROOT_ADVICE, LateRoot
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.chain.tables.refreshing import OwnVerifier, open_own_verifiers
from hourglass.chain.transactions.pricing import max_cost_wei, plan_transaction
from hourglass.checks.results import CheckResult, fails, passes, warns
from hourglass.common.amounts import ETHER_DECIMALS, GWEI_DECIMALS, format_gwei, to_wei
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

LOW_REFRESHES = 6
"""The number of refreshes below which a balance is low. `avs apply` tops it up earlier, so that remedy always works."""
SPIKE_BASE_FEE_WEI = 20 * 10**9
"""A slash or an exit counts only after a refresh, so an aggregator should be able to send one at this base fee."""


def grade_late_root(root: LateRoot) -> CheckResult:
    """Return a failure if no table can be valid, and otherwise a warning."""
    if root.is_expired:
        return fails(root.describe(), Reason.TABLE_STALE, LATE_ROOT_ADVICE)
    return warns(root.describe(), Reason.TABLE_OVERDUE, LATE_ROOT_ADVICE)


async def check_verifier_balances(source: EvmChain) -> AsyncIterator[CheckResult]:
    """Check that each own verifier that has members' tables to keep can reimburse their next refreshes."""
    for verifier in await open_own_verifiers(source):
        if not (gas := await _estimate_gas(verifier)):
            continue
        balance_wei = await verifier.balance()
        about = f"verifier {verifier.address}"
        refreshes = balance_wei // (gas * FUNDED_GAS_PRICE_WEI)
        seen = (
            f"The verifier has {ETHER.format_amount(balance_wei)}, which reimburses {refreshes:,} refreshes of its "
            f"tables at {format_gwei(FUNDED_GAS_PRICE_WEI)}."
        )
        if refreshes >= LOW_REFRESHES:
            yield passes(seen, about=about)
        else:
            advice = f"Send ether to {verifier.address}, or ask the AVS's owner to run `hourglass avs apply`."
            yield warns(f"{seen} Aggregators pay for later ones themselves.", advice=advice, about=about)


async def check_refresh_funds(
    source: EvmChain, aggregator: Address, settings: ChainConfig
) -> AsyncIterator[CheckResult]:
    """Warn if an aggregator could not advance the gas of a refresh, now or in an ordinary gas spike."""
    calls = [
        await verifier.build_refresh_call(key)
        for verifier in await open_own_verifiers(source)
        for key in await verifier.operator_sets()
    ]
    if not calls:
        return
    quote = await source.fees()
    quote = replace(quote, base_fee_wei=max(quote.base_fee_wei, SPIKE_BASE_FEE_WEI))
    gas = max(call.min_gas for call in calls)
    needed_wei = max_cost_wei(plan_transaction(0, gas, quote, to_wei(settings.max_fee_gwei, GWEI_DECIMALS)))
    seen = (
        f"At a base fee of {format_gwei(quote.base_fee_wei)}, this aggregator must advance "
        f"{ETHER.format_amount(needed_wei)} to send a refresh"
    )
    if (balance_wei := await source.balance(aggregator)) < needed_wei:
        seen_balance = f"{seen}, but it has {ETHER.format_amount(balance_wei)}."
        yield warns(seen_balance, Reason.INSUFFICIENT_FUNDS, f"Send ether to {aggregator}.")
    budget = settings.budget_ether_per_day
    if budget is not None and to_wei(budget, ETHER_DECIMALS) < needed_wei:
        advice = f"Raise {settings.format_setting_name('budget_ether_per_day')}."
        yield warns(f"{seen}, which exceeds its daily budget.", Reason.SPEND_CAPPED, advice)


async def _estimate_gas(verifier: OwnVerifier) -> int:
    """Return the gas of refreshing each of the verifier's operator sets that has members."""
    gas = 0
    for key in await verifier.operator_sets():
        members, strategies, _ = await verifier.roster(key)
        gas += estimate_refresh_gas(len(members), len(strategies)) if members else 0
    return gas
