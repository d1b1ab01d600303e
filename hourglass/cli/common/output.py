"""Prints command output as tables or JSON.

This module avoids Rich, whose import takes a tenth of a short command's run time. `screen.py` has the Rich-based
output.
"""

import codecs
import json
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from enum import Enum
from io import TextIOWrapper
from itertools import zip_longest
from shutil import get_terminal_size
from textwrap import wrap
from typing import Annotated, Any

import typer

from hourglass.common.terminal_text import sanitize_for_terminal


class Format(Enum):
    """The output format."""

    table = "table"
    json = "json"


Output = Annotated[
    Format, typer.Option("--output", "-o", help="Output format: a human-readable table, or JSON.")
]

UNLIMITED_WIDTH = 10_000
"""A width larger than any table, used to disable wrapping."""

MAX_RESULT_CHARS = 120
"""Maximum number of characters of a result in table output. JSON output and the web console show the full result."""

ASCII_BOX_CHARS = str.maketrans("┏┳┓┡╇┩└┴┘━─┃│", "+-+|+|+-+--||")
"""ASCII replacements for box-drawing characters, for terminals without Unicode."""
ASCII_FALLBACKS = dict(zip("✓✗→≈≤–—·━│█░‖", "+x>~<----|#.|", strict=True)) | {"…": "..."}
"""ASCII replacements for other non-ASCII symbols."""


def enable_ascii_fallback() -> None:
    """Configure stdout and stderr to replace unencodable characters with ASCII lookalikes or `?`."""

    def similar(error: UnicodeError) -> tuple[str, int]:
        assert isinstance(error, UnicodeEncodeError), "the streams are only written to"
        unencodable = error.object[error.start : error.end]
        return "".join(ASCII_FALLBACKS.get(character, "?") for character in unencodable), error.end

    codecs.register_error("similar", similar)
    for stream in (sys.stdout, sys.stderr):
        # Forked nodes of a local network have these streams redirected to files that cannot be reconfigured.
        with suppress(OSError):
            if isinstance(stream, TextIOWrapper):
                stream.reconfigure(errors="similar")


def print_rows(format: Format, title: str, rows: Sequence[dict[str, Any]]) -> None:
    """Print rows, which must all have the same keys, as a table or as JSON."""
    if format is Format.json:
        typer.echo(json.dumps(list(rows), indent=2))
    elif text := format_rows(title, rows):
        typer.echo(text)


def format_rows(title: str, rows: Sequence[dict[str, Any]]) -> str:
    """Format rows as a table, or as one paragraph per row if the table is too wide. Empty columns are omitted."""
    lines = [apply_style(sanitize_for_terminal(title), italic=True)] if title else []
    filled = [column for column in (rows[0] if rows else ()) if any(str(row[column]) for row in rows)]
    if filled:
        table = _render_table([filled, *([str(row[column]) for column in filled] for row in rows)])
        lines += table if len(table[0]) <= _terminal_width() else (_format_row(row, filled) for row in rows)
    return "\n".join(lines)


def _format_row(row: dict[str, Any], columns: Sequence[str]) -> str:
    text = " · ".join(f"{column} {row[column]}" for column in columns if str(row[column]))
    return "\n    ".join(_wrap_lines(text, _terminal_width() - 4))


def _render_table(rows: Sequence[Sequence[str]]) -> list[str]:
    """Render a table as a list of lines. The first row is the header."""
    cells = [
        [[sanitize_for_terminal(line) for line in cell.expandtabs().splitlines()] or [""] for cell in row]
        for row in rows
    ]
    widths = [
        max(_display_width(line) for cell in column for line in cell) for column in zip(*cells, strict=True)
    ]

    def rule(left: str, line: str, crossing: str, right: str) -> str:
        return left + crossing.join(line * (width + 2) for width in widths) + right

    def lines(row: Sequence[Sequence[str]], side: str, is_head: bool = False) -> Iterator[str]:
        for parts in zip_longest(*row, fillvalue=""):
            padded = [
                part + " " * (width - _display_width(part)) for part, width in zip(parts, widths, strict=True)
            ]
            styled_cells = (apply_style(cell, bold=True) if is_head else cell for cell in padded)
            yield f"{side} " + f" {side} ".join(styled_cells) + f" {side}"

    head, *body = cells
    rendered = [rule("┏", "━", "┳", "┓"), *lines(head, "┃", is_head=True), rule("┡", "━", "╇", "┩")]
    rendered += [line for row in body for line in lines(row, "│")]
    rendered.append(rule("└", "─", "┴", "┘"))
    is_utf = (getattr(sys.stdout, "encoding", None) or "utf-8").lower().startswith("utf")
    return rendered if is_utf else [line.translate(ASCII_BOX_CHARS) for line in rendered]


def _display_width(text: str) -> int:
    """Return the text's width in terminal cells. Some characters take two cells, and others none."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)


def apply_style(text: str, **style: Any) -> str:
    """Apply a style for `typer.echo`, which strips the style if the output is not a terminal."""
    if os.environ.get("NO_COLOR"):  # https://no-color.org
        style.pop("fg", None)
    return text if not style or os.environ.get("TERM") == "dumb" else typer.style(text, **style)


def show_record(format: Format, fields: dict[str, Any]) -> None:
    """Print a single record, as aligned name-value lines or as a JSON object."""
    if format is Format.json:
        typer.echo(json.dumps(fields, indent=2))
        return
    indent = max(map(len, fields), default=0) + 2
    for name, value in fields.items():
        lines = _wrap_lines(str(value), _terminal_width() - indent)
        typer.echo(apply_style(name.ljust(indent), bold=True) + ("\n" + " " * indent).join(lines))


def print_wrapped(text: str, **style: bool) -> None:
    """Print text, wrapped to the terminal's width."""
    typer.echo(apply_style("\n".join(_wrap_lines(text, _terminal_width())), **style))


def print_error(text: str, label: str = "Error:") -> None:
    """Print an error to stderr with secrets redacted. The text is wrapped only on a terminal."""
    # Commands that succeed start faster without these modules.
    from hourglass.cli.common.systemd import with_priority
    from hourglass.secrets.redaction import redact

    is_terminal = sys.stderr is not None and sys.stderr.isatty()
    message = f"{label} {redact(text)}"
    message = (
        "\n".join(_wrap_lines(message, get_terminal_size().columns))
        if is_terminal
        else sanitize_for_terminal(message)
    )
    typer.echo(with_priority(apply_style(label, fg="red") + message.removeprefix(label), "error"), err=True)


def has_terminal_width() -> bool:
    """Return True if the output width is known, because stdout is a terminal or COLUMNS is set.

    Other output is not wrapped, so that tools such as grep see whole lines.
    """
    return "COLUMNS" in os.environ or (sys.stdout is not None and sys.stdout.isatty())


def _terminal_width() -> int:
    return get_terminal_size().columns if has_terminal_width() else UNLIMITED_WIDTH


def _wrap_lines(text: str, width: int) -> list[str]:
    """Wrap text at spaces only, so that IDs can be copied intact."""
    width = max(width, 1)
    lines = [wrap(line, width, break_long_words=False, break_on_hyphens=False) for line in text.splitlines()]
    return [sanitize_for_terminal(part) for line in lines for part in line]
