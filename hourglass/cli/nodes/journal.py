"""`hourglass journal`: shows an operator's journal, and moves it to another machine."""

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
"""The first bytes of a journal."""

app = typer.Typer()

JournalPath = Annotated[Path, typer.Argument(metavar="JOURNAL", help="The journal. Stop its agent first.")]
InterchangeFile = Annotated[Path, typer.Argument(metavar="FILE", help="The interchange file.")]
OperatorOption = Annotated[str, typer.Option("--operator", help="The operator's address.")]


@app.command(name="show")
def show_(journal: JournalPath, output: Output = Format.table) -> None:
    """Show how many signatures a journal has, and since when it is complete."""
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
    """Write a whole journal into an interchange file, to move it to another host.

    The file shows what was signed, so protect it like the journal. Never start an agent with the old journal again.
    """
    _require_there(journal)
    whose = address_of(operator)
    with working("Reading the journal"), Journal.open(journal) as opened:
        opened.check_owner(whose)
        write_new(file, encode_journal(page_of(whose, opened, *opened.everything())))


@app.command(name="import")
def import_(journal: JournalPath, file: InterchangeFile, output: Output = Format.table) -> None:
    """Add an interchange file to a journal. Create the journal if it does not exist.

    If both have different signatures for one slot, nothing is added: find out which of the two agents ran when.
    """
    page = read_file(file, decode_journal, "an interchange file by `hourglass journal export`")
    with Journal.open(journal) as opened:
        opened.check_owner(page.operator)
        with working("Adding the file's signatures"):
            added = merge(page, opened)
        show_one(
            output, {"operator": str(page.operator), "added": added, "vouches from": clock(opened.watermark)}
        )


def _require_there(journal: Path) -> None:
    """Opening a missing journal would create an empty one, which looks like an operator that has signed nothing."""
    if not journal.exists():
        raise invalid_config(f"There is no journal at {journal}.")
    with journal.open("rb") as opened:
        if opened.read(len(SQLITE)) != SQLITE:
            raise invalid_config(f"{journal} is not a journal.")
