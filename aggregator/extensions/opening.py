"""Opens an aggregator's contract clients, and builds its extensions on them."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial

from aggregator.api.table_routes import TableRoutes
from aggregator.config import AggregatorConfig
from aggregator.extension import ExtensionFactory
from aggregator.extensions.delivery.extension import DestinationChain
from aggregator.extensions.fees.record_store import FolderStore
from aggregator.extensions.registry import aggregator_extensions
from aggregator.extensions.services.console_sources import BURST_REQUESTS, REQUESTS_PER_S, open_paced_sources
from aggregator.node import Contracts
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.equivocation_judge import Judge
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.fees.covers import VaultCovers
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GAS_DEPOSITS_0_9
from hourglass.chain.tables.acceptance import TableChecker
from hourglass.chain.tables.refreshing import OwnVerifier, open_own_verifiers
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.chain.transactions.account import SigningAccount, open_account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.guards import find_guard
from hourglass.extensions.delivery.contracts.reimbursement import Reimbursements
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.fees.earlier.meter import EvmMeters
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.extensions.schedules.contracts.renewals import open_renewals
from hourglass.monitoring.readiness import CHAIN_CHECK_REUSE_S, ReadinessCheck
from hourglass.reasons import Reason
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.workflow.identifiers import Address

MACHINE_VIEWS = "aggregators", "verifier", "ecdsaVerifier", "maxTableAge", "feeVault", "startBlock"
"""The state machine's views that jobs poll, and that change only with one of its events."""


@asynccontextmanager
async def open_destination_chains(
    config: AggregatorConfig, account: SigningAccount
) -> AsyncIterator[tuple[DestinationChain, ...]]:
    """Open the configured destination chains. They do not have to be reachable yet."""
    async with AsyncExitStack() as stack:
        destinations = []
        for destination in config.chains:
            settings = destination.to_chain_config()
            deliveries = await stack.enter_async_context(open_remote_deliveries(settings))
            paying_account = account if destination.key is None else await open_account(destination.key)
            # Reserve at least half of the budget for executions that workflow creators started.
            unsponsored_budget = min(
                config.strangers_ether_per_day or destination.budget_ether_per_day,
                destination.budget_ether_per_day / 2,
            )
            sender = TransactionSender.from_config(
                deliveries.chain, paying_account, settings, unsponsored_budget
            )
            reimbursements = Reimbursements(deliveries.chain, paying_account.address)
            destinations.append(DestinationChain(deliveries, sender, reimbursements))
        yield tuple(destinations)


async def open_contracts(
    config: AggregatorConfig, chain: EvmChain, other_chains: Sequence[DestinationChain] = ()
) -> tuple[Contracts, list[ExtensionFactory]]:
    """Return an aggregator's contract clients and extensions. Raises ChainError."""
    mailbox = await open_mailbox(chain, config.chain)
    deliveries = await open_deliveries(chain, config.chain, only_paid=config.only_paid_deliveries)
    schedules = await open_schedules(chain, config.chain)
    reports = await open_reports(chain, config.chain)
    initiators = EvmInitiators(chain, deliveries, schedules, reports)
    committed_at = None if config.judge is None else Judge(chain, Address.parse(config.judge)).committed_at
    guard = await find_guard(chain, config.chain)
    _share_reads(chain, guard, config.chain)
    contracts = Contracts(
        mailbox=mailbox,
        initiators=initiators,
        committed_at=committed_at,
        has_own_tables=await chain.has_own_tables(),
        tables=TableRoutes(chain),
        covers=VaultCovers(chain),
        get_execution_number=None if deliveries is None else deliveries.get_execution_number,
        table_checks={chain.chain_id: partial(TableChecker().read, chain, guard=guard)}
        | {other.deliveries.chain_id: other.deliveries.read_table for other in other_chains},
    )
    if chain.sending is not None:
        check = ReadinessCheck("sending", chain.check_sending, Reason.CHAIN_UNREACHABLE, CHAIN_CHECK_REUSE_S)
        if (error := await check.run_check()) is not None and error.reason is Reason.WRONG_CHAIN:
            raise error
        contracts = replace(contracts, readiness_checks=(check,))
    extensions = aggregator_extensions(
        deliveries=deliveries,
        reports=reports,
        other_chains=other_chains,
        payers=initiators,
        schedules=schedules,
        renewals=open_renewals(chain, config.chain),
        meters=EvmMeters(chain),
        fee_records=FolderStore(),
        verifiers=partial(_open_verifiers, chain, other_chains) if contracts.has_own_tables else None,
        services=partial(
            open_paced_sources,
            chain,
            config,
            [other.deliveries for other in other_chains],
            TokenBucket(REQUESTS_PER_S, BURST_REQUESTS),
        ),
    )
    return contracts, extensions


async def _open_verifiers(chain: EvmChain, other_chains: Sequence[DestinationChain]) -> list[OwnVerifier]:
    """Return the AVS's own verifiers, and let each destination chain's client recognize their reimbursements."""
    verifiers = await open_own_verifiers(chain)
    for other in other_chains:
        if isinstance(other.sender.chain, EvmChain):
            other.sender.chain.known_verifiers.update(verifier.address for verifier in verifiers)
    return verifiers


def _share_reads(chain: EvmChain, guard: Address | None, config: ChainConfig) -> None:
    """Let the jobs share the watcher's head, and the views that they poll and that change only with an event."""
    chain.head_notifier.followed = chain.followed
    follow = chain.followed.follow
    machine = chain.state_machine
    follow("WorkflowStateMachine", machine, *MACHINE_VIEWS)
    for deposits in dict.fromkeys((GAS_DEPOSITS, GAS_DEPOSITS_0_9)):
        follow("GasDeposits", deposits, "accountOf", "targetOf", "shareOf", "reserveOf", also=machine)
    if guard is not None:
        follow("Guard", guard, "resumedAt")
    if config.deliveries is not None:
        follow("Deliveries", Address.parse(config.deliveries), "consumerOf")
    if config.schedules is not None:
        follow("Schedules", Address.parse(config.schedules), "count", "list", "eventCount", may_lag=True)
