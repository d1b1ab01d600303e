"""Checks that a node's operator sets will get their next tables on the source chain."""

from collections.abc import AsyncIterator

from aggregator.config import AggregatorConfig
from hourglass.avs.transporter import find_late_root
from hourglass.chain.tables.operator_sets import max_table_age, table_limits
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult
from hourglass.checks.table_supply import check_verifier_balances, grade_late_root


async def check_table_supply(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Report a late transporter. For an aggregator, also check the balances of an AVS's own verifiers."""
    chain = resources.chain.get()
    if await chain.has_own_tables():
        if isinstance(resources.settings, AggregatorConfig):
            async for result in check_verifier_balances(chain):
                yield result
        return
    verifiers = [(await chain.read(getter))[0] for getter in ("verifier", "ecdsaVerifier")]
    verifier = next(filter(any, verifiers), None)
    # The limits are read only for a late root, to save requests.
    if verifier is None or (root := await find_late_root(chain, verifier)) is None:
        return
    lifetimes_s = [(await table_limits(chain, key)).lifetime_s for key in resources.operator_sets]
    yield grade_late_root(root.under_limits(lifetimes_s or [await max_table_age(chain) or 0]))
