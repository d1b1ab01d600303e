"""Checks what an AVS's next operator tables depend on: its verifiers' balances, or EigenLayer's transporter."""

from collections.abc import AsyncIterator

from hourglass.avs.steps.own_tables import FUNDED_GAS_PRICE_WEI
from hourglass.avs.transporter import LATE_ROOT_ADVICE, LateRoot
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.chain.tables.refreshing import OwnVerifier, open_own_verifiers
from hourglass.checks.results import CheckResult, fails, passes, warns
from hourglass.common.amounts import format_gwei
from hourglass.reasons import Reason

LOW_REFRESHES = 6
"""The number of refreshes below which a balance is low. `avs apply` tops it up earlier, so that remedy always works."""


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


async def _estimate_gas(verifier: OwnVerifier) -> int:
    """Return the gas of refreshing each of the verifier's operator sets that has members."""
    gas = 0
    for key in await verifier.operator_sets():
        members, strategies, _ = await verifier.roster(key)
        gas += estimate_refresh_gas(len(members), len(strategies)) if members else 0
    return gas
