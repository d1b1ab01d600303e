"""`hourglass aggregator`: run an aggregator node."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Annotated

import typer

from aggregator.config import AggregatorConfig
from aggregator.node import AggregatorNode, Contracts
from aggregator.node import run as run_aggregator
from hourglass.bus.nats import NatsBus
from hourglass.chain.calls import SigningAccount
from hourglass.chain.client import EvmChain
from hourglass.chain.equivocation_judge import Judge
from hourglass.chain.initiators import EvmInitiators
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.chain.transactions.account import load_account, open_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.arguments import ConfigFile
from hourglass.cli.common.confirmation import Yes
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, Output
from hourglass.cli.common.signals import Stop, run_node, say_ready
from hourglass.cli.nodes.node_start import prepare_node
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.extension import OtherChain
from hourglass.extensions.registry import aggregator_extensions
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.workflow.identifiers import Address

app = typer.Typer()


@app.command()
def run(config: ConfigFile = None) -> None:
    """Run an aggregator until Ctrl-C or SIGTERM.

    It asks operators to work the phases that are open on the chain, counts their stake and submits certificates. It
    stores nothing. Prints `ready <port>`, with the port of its status API. A stopping aggregator waits for its
    transactions for at most `stop_grace_s`; a second signal ends it at once.
    """
    stop = Stop()
    run_node(_run(config, stop), stop)


@app.command(name="change-account")
async def change_account(
    context: Context,
    keystore: Annotated[
        Path, typer.Argument(help="The new account's key, as `hourglass keys new` makes it.")
    ],
    former: Annotated[Path, typer.Option("--from", help="The present account's key.")],
    former_password_file: Annotated[
        Path | None,
        typer.Option("--from-password-file", help="The password of the present account's keystore."),
    ] = None,
    password_file: Annotated[
        Path | None, typer.Option("--password-file", help="The password of the new account's keystore.")
    ] = None,
    yes: Yes = False,
    output: Output = Format.table,
) -> None:
    """Move an aggregator to another account, in two runs.

    The first run has the state machine list the new account. The second, once the aggregator has stopped, moves ether
    and credit, and takes the former account off the list. Other aggregators go on meanwhile.
    """
    # A node needs none of it.
    from hourglass.cli.nodes.aggregator_account import change_account as change

    new = load_account(KeyConfig(file=keystore, password_file=password_file)).address
    present = load_account(KeyConfig(file=former, password_file=former_password_file))
    await change(context, present, new, yes, output)


async def _run(path: Path | None, stop: Stop) -> None:
    config = prepare_node(path, AggregatorConfig)
    account = await open_account(config.key)
    async with (
        EvmChain.connect(config.chain) as chain,
        NatsBus.connect(config.bus) as bus,
        _other_chains(config, account) as other_chains,
    ):
        await chain.require_table_source()
        mailbox = await open_mailbox(chain, config.chain)
        deliveries = await open_deliveries(chain, config.chain, only_paid=not config.deliver_unpaid)
        schedules = await open_schedules(chain, config.chain)

        def ready(node: AggregatorNode) -> None:
            stop.grace_s = config.stop_grace_s
            say_ready(node.port or 0)

        initiators = EvmInitiators(chain, deliveries, schedules)
        reports = await open_reports(chain, config.chain)
        committed_at = (
            None if config.judge is None else Judge(chain, Address.parse(config.judge)).committed_at
        )
        contracts = Contracts(
            mailbox=mailbox,
            initiators=initiators,
            committed_at=committed_at,
            number_of=None if deliveries is None else deliveries.number_of,
        )
        extensions = aggregator_extensions(
            deliveries=deliveries,
            reports=reports,
            other_chains=other_chains,
            payers=initiators,
            schedules=schedules,
            schedule_creations=None if schedules is None else schedules.creations,
        )
        await run_aggregator(config, chain, bus, account, ready, contracts, stop.asked, extensions)


@asynccontextmanager
async def _other_chains(
    config: AggregatorConfig, account: SigningAccount
) -> AsyncIterator[tuple[OtherChain, ...]]:
    """Those that the settings name. None has to answer yet."""
    async with AsyncExitStack() as stack:
        opened = []
        for one in config.chains:
            settings = one.settings()
            deliveries = await stack.enter_async_context(open_remote(settings))
            pays = account if one.key is None else await open_account(one.key)
            # Half of it is kept for what workflows' creators have started.
            strangers = min(
                config.strangers_ether_per_day or one.budget_ether_per_day, one.budget_ether_per_day / 2
            )
            sender = TransactionSender.from_config(deliveries.chain, pays, settings, strangers)
            opened.append(OtherChain(deliveries, sender))
        yield tuple(opened)
