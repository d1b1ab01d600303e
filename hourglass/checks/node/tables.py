"""Checks that a node's operator sets will get their next tables, on the source chain and on destination chains."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import replace

from aggregator.config import AggregatorConfig
from hourglass.avs.membership.handover_duties import open_other_chain
from hourglass.avs.transporter import find_late_root
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ConnectionConfig, OtherChainConfig
from hourglass.chain.contracts.builds import builds_of
from hourglass.chain.tables.operator_sets import max_table_age, table_limits
from hourglass.chain.tables.refreshing import open_own_verifiers
from hourglass.chain.transactions.account import open_account
from hourglass.checks.handovers import DestinationTables, check_finality
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, CheckStatus, warns
from hourglass.checks.table_supply import check_verifier_balances, grade_late_root
from hourglass.errors import HourglassError
from hourglass.workflow.identifiers import Address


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


async def check_handovers(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the node can do its part in handing an AVS's own tables over to destination chains."""
    settings = resources.network_settings
    source = resources.chain.get()
    if not await source.has_own_tables():
        return
    if settings.chain.reports is not None:
        yield await check_finality(source)
    elif reports := await _find_reports(source, settings.chain.deliveries):
        # Anyone can deploy that contract, so it proves no destination chain.
        yield warns(
            f"`chain.reports` is not set, but {reports} is a `Reports` contract of this state machine. If the AVS has "
            "destination chains, this node takes no part in the handovers of their operator tables.",
            advice="Copy `chain.reports` from the AVS's invitation, if that has it.",
        )
    for endpoint in settings.chains:
        about = f"chain {endpoint.chain_id}"
        try:
            async for result in _check_destination(resources, source, endpoint):
                yield replace(result, about=f"{about}, {result.about}")
        except HourglassError as error:
            yield CheckResult.from_error(error, CheckStatus.UNKNOWN, about)


async def _find_reports(source: EvmChain, deliveries: str | None) -> Address | None:
    """Return the `Reports` contract at the address that `avs apply` uses, if it is deployed."""
    for build in builds_of("Reports") if deliveries else ():
        address = build.create2_address(source.state_machine, deliveries)
        if await source.has_code(address):
            return address
    return None


async def _check_destination(
    resources: NodeResources, source: EvmChain, endpoint: ConnectionConfig
) -> AsyncIterator[CheckResult]:
    async with AsyncExitStack() as stack:
        chain = await open_other_chain(source, endpoint, stack)
        for verifier in await open_own_verifiers(source):
            for operator_set in await verifier.operator_sets():
                if tables := await DestinationTables.read(source, chain, verifier.address, operator_set):
                    async for result in _check_set(resources, tables, endpoint):
                        yield replace(result, about=f"set {operator_set.number}")


async def _check_set(
    resources: NodeResources, tables: DestinationTables, endpoint: ConnectionConfig
) -> AsyncIterator[CheckResult]:
    settings = resources.network_settings
    reports = settings.chain.reports
    if mismatch := tables.check_reports(Address.parse(reports) if reports else None):
        yield mismatch
    if not (isinstance(settings, AggregatorConfig) and isinstance(endpoint, OtherChainConfig)):
        return
    yield await tables.check_contents()
    if late := await tables.check_progress(0):
        yield late
    yield await tables.check_balance()
    account = await open_account(endpoint.key or settings.key)
    async for result in tables.check_funds(account.address, endpoint.to_chain_config()):
        yield result
