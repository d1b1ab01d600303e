"""`hourglass aggregator`: run an aggregator node."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from aggregator.config import AggregatorConfig
from aggregator.extensions.opening import open_contracts, open_destination_chains
from aggregator.node import AggregatorNode
from aggregator.node import run as run_aggregator
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_store import NatsStore
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.account import load_account, open_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.cli.common.confirmation import YesOption
from hourglass.cli.common.context import SafeContext
from hourglass.cli.common.node_options import ConfigFile
from hourglass.cli.common.signals import ShutdownRequest, print_ready, run_node
from hourglass.cli.nodes.node_start import prepare_node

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
        open_destination_chains(config, account) as other_chains,
    ):
        await chain.require_table_source()
        contracts, extensions = await open_contracts(config, chain, other_chains)
        contracts = replace(contracts, bundles=NatsStore(bus))

        def ready(node: AggregatorNode) -> None:
            stop.grace_s = config.stop_grace_s
            print_ready(node.port or 0)

        await run_aggregator(config, chain, bus, account, ready, contracts, stop.requested, extensions)
