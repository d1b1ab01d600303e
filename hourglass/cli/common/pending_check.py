"""The option `--check`, with which cron learns that something awaits a decision."""

from typing import Annotated

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.reading.history_probes import require_logs_of
from hourglass.cli.common.arguments import parse_address_argument

CheckOption = Annotated[
    bool,
    typer.Option(
        "--check",
        help="For cron: exit with 5 if anything is pending, with 0 if nothing is, and with 1 to 4 if that is unknown.",
    ),
]
IgnoreOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="ADDRESS",
        help="With --check, do not exit with 5 for this stranger's policy or reviewed change of slasher. Repeatable.",
    ),
]


def parse_ignored(texts: list[str] | None) -> set[str]:
    """Return the addresses of `--ignore` as rows show them. Raises ConfigError."""
    return {str(parse_address_argument(text)) for text in texts or ()}


async def require_complete_view(chain: EvmChain, first_block: int | None = None) -> None:
    """Raise ChainError if the endpoint lags or lacks the logs from a block on. Both look like "nothing is pending"."""
    await chain.check_lag(await chain.head(), chain.clock())
    if first_block is not None:
        await require_logs_of(chain, first_block)
