"""Runs one step on all of a network's chains at once."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, OtherChainConfig
from hourglass.cli.common.arguments import chain_option
from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, print_error, print_rows
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import create_payer
from hourglass.errors import HourglassError
from hourglass.operations.payer import Payer
from hourglass.secrets.redaction import redact

Row = dict[str, Any]
ChainsOption = Annotated[
    list[int] | None, chain_option(help="Act only on this chain. Repeatable. Default: every chain.")
]


@dataclass(frozen=True, slots=True)
class AdminSite:
    """One of a network's chains. Connecting to it needs no other chain."""

    context: Context
    chain: EvmChain

    @classmethod
    async def connect(cls, context: Context, chain_id: int | None) -> AdminSite:
        """Connect to a chain, by default the state machine's. Raises ConfigError or ChainError."""
        if chain_id is None or chain_id == context.network.chain.chain_id:
            return cls(context, await context.chain())
        chain = await context.chain(chain_id)
        await chain.check_chain_id()
        return cls(context, chain)

    @property
    def is_source(self) -> bool:
        """True for the state machine's chain."""
        return self.chain.chain_id == self.context.network.chain.chain_id

    @property
    def config(self) -> ChainConfig | OtherChainConfig:
        """The chain's settings in the network file."""
        context = self.context
        return context.network.chain if self.is_source else context.destination_chain(self.chain.chain_id)


def payer_on(site: AdminSite) -> Payer:
    """Return a payer for the command's account on a chain."""
    context = site.context
    other = None if site.is_source else context.destination_chain(site.chain.chain_id)
    return create_payer(context.account, site.chain, context.network, context.progress, other)


async def on_every_chain(
    context: Context, only: list[int] | None, step: Callable[[AdminSite], Awaitable[Row]]
) -> list[Row]:
    """Run a step on each chain concurrently, and return a row per chain. A failed step has the state `failed`.

    Each outcome is printed as soon as it is known, so a slow or failing chain delays no other.
    """
    network = context.network
    every = [network.chain.chain_id, *(chain.chain_id for chain in network.chains)]
    for chain_id in set(only or ()) - {network.chain.chain_id}:
        context.destination_chain(chain_id)

    async def run(chain_id: int) -> Row:
        try:
            row = await step(await AdminSite.connect(context, chain_id))
        except HourglassError as error:
            print_error(str(error), f"Chain {chain_id}:")
            cause = redact(error.detail or error.reason.summary)
            return {"chain": chain_id, "state": "failed", "error": cause, "remedy": redact(error.advice)}
        print_note(f"Chain {chain_id}: {row['state']}.")
        return {"chain": chain_id, **row}

    # Even an unexpected error must not cancel the steps on the other chains.
    outcomes = await asyncio.gather(*map(run, dict.fromkeys(only or every)), return_exceptions=True)
    rows = []
    for outcome in outcomes:
        if isinstance(outcome, BaseException):
            raise outcome
        rows.append(outcome)
    return rows


def finish(rows: list[Row], output: Format, is_pending: bool = False) -> None:
    """Print the chains' rows. Exit with 5 if something is pending, or else with 1 if a chain failed."""
    columns = dict.fromkeys((name for row in rows for name in row), "")
    print_rows(output, "", [columns | row for row in rows])
    if is_pending:
        raise typer.Exit(Exit.PENDING)
    if any(row["state"] == "failed" for row in rows):
        raise typer.Exit(Exit.FAILED)
