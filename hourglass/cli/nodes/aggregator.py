"""`hourglass aggregator`: run an aggregator node."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from aggregator.api.table_routes import TableRoutes
from aggregator.config import AggregatorConfig
from aggregator.extension import ExtensionFactory
from aggregator.extensions.delivery.extension import DestinationChain
from aggregator.extensions.fees.record_store import FolderStore
from aggregator.extensions.registry import aggregator_extensions
from aggregator.extensions.services.console_sources import BURST_REQUESTS, REQUESTS_PER_S, open_paced_sources
from aggregator.node import AggregatorNode, Contracts
from aggregator.node import run as run_aggregator
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_store import NatsStore
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.equivocation_judge import Judge
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.fees.covers import VaultCovers
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.tables.acceptance import TableChecker
from hourglass.chain.tables.refreshing import open_own_verifiers
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.chain.transactions.account import SigningAccount, load_account, open_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.context import SafeContext
from hourglass.cli.common.node_options import ConfigFile
from hourglass.cli.common.output import YesOption
from hourglass.cli.common.signals import ShutdownRequest, print_ready, run_node
from hourglass.cli.nodes.node_start import prepare_node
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
app = typer.Typer()


@app.command()
def run(config: ConfigFile = None) -> None:
    """Run an aggregator until Ctrl-C or SIGTERM.

    The aggregator requests operators' signatures for the phases that are open on-chain, tallies their stake and submits
    certificates. It needs no persistent state. It prints `ready <port>` with the port of its status API. On shutdown,
    it waits up to `stop_grace_s` for pending transactions; a second signal stops it immediately.
    """
    stop = ShutdownRequest()
    run_node(_run(config, stop), stop)


@app.command(name="change-account")
async def change_account(
    context: SafeContext,
    keystore: Annotated[
        Path, typer.Argument(help="Key file of the new account, as created by `hourglass keys new`.")
    ],
    former: Annotated[Path, typer.Option("--from", help="Key file of the current account.")],
    former_password_file: Annotated[
        Path | None,
        typer.Option(
            "--from-password-file", help="File that contains the password of the current account's keystore."
        ),
    ] = None,
    password_file: Annotated[
        Path | None,
        typer.Option(
            "--password-file", help="File that contains the password of the new account's keystore."
        ),
    ] = None,
    force: Annotated[
        bool,
        typer.Option("--force", help="Finish the move even if a gas deposit then pays no aggregator."),
    ] = False,
    yes: YesOption = False,
) -> None:
    """Move an aggregator to a new account. Run this command twice.

    The first run adds the new account to the state machine's aggregator list. Stop the aggregator, then run the command
    again to transfer the ether and fee credit and to remove the old account from the list. Other aggregators keep
    running throughout.

    While an author's gas deposit pays only the old account, the second run changes nothing and exits with 5.
    """
    # Imported lazily, because a running node does not need this module.
    from hourglass.cli.nodes.aggregator_account import change_account as change

    new = load_account(KeyConfig(file=keystore, password_file=password_file)).address
    present = load_account(KeyConfig(file=former, password_file=former_password_file))
    await change(context, present, new, yes, context.output, force)


async def _run(path: Path | None, stop: ShutdownRequest) -> None:
    config = prepare_node(path, AggregatorConfig)
    account = await open_account(config.key)
    async with (
        EvmChain.connect(config.chain) as chain,
        NatsBus.connect(config.bus) as bus,
        _open_destination_chains(config, account) as other_chains,
    ):
        await chain.require_table_source()
        contracts, extensions = await open_contracts(config, chain, other_chains)
        contracts = replace(contracts, bundles=NatsStore(bus))

        def ready(node: AggregatorNode) -> None:
            stop.grace_s = config.stop_grace_s
            print_ready(node.port or 0)

        await run_aggregator(config, chain, bus, account, ready, contracts, stop.requested, extensions)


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
        verifiers=partial(open_own_verifiers, chain) if contracts.has_own_tables else None,
        services=partial(
            open_paced_sources,
            chain,
            config,
            [other.deliveries for other in other_chains],
            TokenBucket(REQUESTS_PER_S, BURST_REQUESTS),
        ),
    )
    return contracts, extensions


def _share_reads(chain: EvmChain, guard: Address | None, config: ChainConfig) -> None:
    """Let the jobs share the watcher's head, and the views that they poll and that change only with an event."""
    chain.head_notifier.followed, follow, machine = chain.followed, chain.followed.follow, chain.state_machine
    follow("WorkflowStateMachine", machine, *MACHINE_VIEWS)
    follow("GasDeposits", GAS_DEPOSITS, "accountOf", "targetOf", "shareOf", "reserveOf", also=machine)
    if guard is not None:
        follow("Guard", guard, "resumedAt")
    if config.deliveries is not None:
        follow("Deliveries", Address.parse(config.deliveries), "consumerOf")
    if config.schedules is not None:
        follow("Schedules", Address.parse(config.schedules), "count", "list", "eventCount", may_lag=True)


@asynccontextmanager
async def _open_destination_chains(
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
