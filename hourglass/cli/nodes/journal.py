"""`hourglass journal`: inspects, exports and imports an operator's journal (slashing-protection database)."""

from pathlib import Path
from typing import Annotated

import typer

from agent.journal.interchange import decode_journal, encode_journal, merge, page_of
from agent.journal.sqlite import Journal
from hourglass.cli.common.arguments import address_of, read_file
from hourglass.cli.common.output import Format, Output, clock, show_one
from hourglass.cli.common.progress import working
from hourglass.cli.common.refusals import invalid_config
from hourglass.cli.keys.files import write_new

SQLITE = b"SQLite format 3\0"
"""The SQLite file header, with which every journal starts."""

app = typer.Typer()

JournalPath = Annotated[
    Path, typer.Argument(metavar="JOURNAL", help="Path to the journal. Stop the agent that uses it first.")
]
InterchangeFile = Annotated[Path, typer.Argument(metavar="FILE", help="Path to the interchange file.")]
OperatorOption = Annotated[str, typer.Option("--operator", help="The operator's address.")]


@app.command(name="show")
def show_(journal: JournalPath, output: Output = Format.table) -> None:
    """Show the number of signatures in a journal, and the time from which its history is complete."""
    _require_there(journal)
    with Journal.open(journal) as opened:
        with working("Reading the journal"):
            attested, observed = opened.size()
        show_one(
            output,
            {
                "attestations": attested,
                "observations": observed,
                "in use until": "never" if opened.alive is None else clock(opened.alive),
                "vouches from": clock(opened.watermark),
            },
        )


@app.command()
def export(journal: JournalPath, file: InterchangeFile, operator: OperatorOption) -> None:
    """Export a journal to an interchange file, to move it to another host.

    The file reveals what the operator signed, so protect it like the journal. After the move, never start an agent with
    the old journal again.
    """
    _require_there(journal)
    owner = address_of(operator)
    with working("Reading the journal"), Journal.open(journal) as opened:
        opened.check_owner(owner)
        write_new(file, encode_journal(page_of(owner, opened, *opened.everything())))


@app.command(name="import")
def import_(journal: JournalPath, file: InterchangeFile, output: Output = Format.table) -> None:
    """Import an interchange file into a journal, creating the journal if it does not exist.

    If the file and the journal have conflicting signatures for a slot, nothing is imported. In that case, investigate
    when each of the two agents was running.
    """
    page = read_file(file, decode_journal, "an interchange file from `hourglass journal export`")
    with Journal.open(journal) as opened:
        opened.check_owner(page.operator)
        with working("Adding the file's signatures"):
            added = merge(page, opened)
        show_one(
            output, {"operator": str(page.operator), "added": added, "vouches from": clock(opened.watermark)}
        )


def _require_there(journal: Path) -> None:
    """Raise ConfigError unless the path is an existing SQLite file.

    Opening a missing journal would create an empty one, which would look like an operator that has signed nothing.
    """
    if not journal.exists():
        raise invalid_config(f"There is no journal at {journal}.")
    with journal.open("rb") as opened:
        if opened.read(len(SQLITE)) != SQLITE:
            raise invalid_config(f"{journal} is not a journal.")
