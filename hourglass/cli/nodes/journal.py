"""`hourglass journal`: inspects, exports and imports an operator's journal (slashing-protection database)."""

from pathlib import Path
from typing import Annotated

import typer

from agent.journal.block_log import block_log_of, read_logged_blocks
from agent.journal.interchange import decode_journal, encode_journal, journal_contents, merge
from agent.journal.sqlite import Journal
from hourglass.cli.common.arguments import parse_address_argument, read_file
from hourglass.cli.common.key_files import write_private_file
from hourglass.cli.common.output import Format, Output, print_rows, show_record
from hourglass.cli.common.progress import show_progress
from hourglass.common.file_presence import is_present
from hourglass.common.timestamps import MAX_TIMESTAMP, format_timestamp
from hourglass.settings.usage_errors import invalid_config_error

SQLITE_HEADER = b"SQLite format 3\0"
"""The SQLite file header, with which every journal starts."""

app = typer.Typer()

JournalPath = Annotated[
    Path, typer.Argument(metavar="JOURNAL", help="Path to the journal. Stop the agent that uses it first.")
]
InterchangeFile = Annotated[Path, typer.Argument(metavar="FILE", help="Path to the interchange file.")]
OperatorOption = Annotated[str, typer.Option("--operator", help="The operator's address.")]


@app.command(name="show")
def show_(
    journal: JournalPath,
    read_time: Annotated[
        int | None,
        typer.Option(
            min=0,
            max=MAX_TIMESTAMP,
            help="Instead, list the blocks that ticks read for this Unix time, the `read time` of `evidence signers`. "
            "The agent may keep running.",
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Show the number of signatures in a journal, and the time from which its history is complete."""
    if read_time is not None:
        _show_blocks(block_log_of(journal), read_time, output)
        return
    _require_journal(journal)
    with Journal.open(journal) as opened:
        with show_progress("Reading the journal"):
            attested, observed = opened.size()
        show_record(
            output,
            {
                "attestations": attested,
                "observations": observed,
                "in use until": "never"
                if opened.last_heartbeat is None
                else format_timestamp(opened.last_heartbeat),
                "vouches from": format_timestamp(opened.watermark),
            },
        )


@app.command()
def export(journal: JournalPath, file: InterchangeFile, operator: OperatorOption) -> None:
    """Export a journal to an interchange file, to move it to another host.

    The file reveals what the operator signed, so protect it like the journal. After the move, never start an agent with
    the old journal again.
    """
    _require_journal(journal)
    owner = parse_address_argument(operator)
    with show_progress("Reading the journal"), Journal.open(journal) as opened:
        opened.check_owner(owner)
        write_private_file(file, encode_journal(journal_contents(owner, opened, *opened.iter_contents())))


@app.command(name="import")
def import_(journal: JournalPath, file: InterchangeFile, output: Output = Format.table) -> None:
    """Import an interchange file into a journal, creating the journal if it does not exist.

    If the file and the journal have conflicting signatures for a slot, nothing is imported. In that case, investigate
    when each of the two agents was running.
    """
    page = read_file(file, decode_journal, "an interchange file from `hourglass journal export`")
    with Journal.open(journal) as opened:
        opened.check_owner(page.operator)
        with show_progress("Adding the file's signatures"):
            added = merge(page, opened)
        watermark = format_timestamp(opened.watermark)
        show_record(output, {"operator": str(page.operator), "added": added, "vouches from": watermark})


def _show_blocks(path: Path, time: int, output: Format) -> None:
    rows = [
        {
            "block": block.number,
            "hash": "0x" + block.hash.hex(),
            "child": "0x" + block.child.hex() if block.child else None,
            "time": format_timestamp(block.time),
        }
        for block in read_logged_blocks(path, time)
    ]
    print_rows(output, "Blocks" if rows else "The log has no block for this time.", rows)


def _require_journal(journal: Path) -> None:
    """Raise ConfigError unless the path is an existing SQLite file.

    Opening a missing journal would create an empty one, which would look like an operator that has signed nothing.
    """
    if not is_present(journal):
        raise invalid_config_error(f"There is no journal at {journal}.")
    with journal.open("rb") as opened:
        if opened.read(len(SQLITE_HEADER)) != SQLITE_HEADER:
            raise invalid_config_error(f"{journal} is not a journal.")
