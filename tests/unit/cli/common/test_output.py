"""What commands print for people, whatever the terminal's width."""

import io
import os
import subprocess
import sys

import pytest
from rich.console import Console
from rich.table import Table
from rich.text import Text

from hourglass.cli.common.output import (
    Format,
    apply_style,
    print_rows,
    print_wrapped,
    show_record,
)
from hourglass.cli.common.screen import open_screen, out
from hourglass.cli.executions.phase_tree import build_phase_tree

HASH = "0x" + "5a" * 32
ROWS = [
    {"operator": "operator-1", "late": "", "set": 1, "hash": HASH},
    {"operator": "operator-2", "late": "", "set": 2, "hash": ""},
]


def test_a_table_that_fits_is_one_and_has_no_empty_columns(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "120")
    print_rows(Format.table, "2 operators", ROWS)
    title, _, head, _, first, *_ = capsys.readouterr().out.splitlines()
    assert title == "2 operators"
    assert [cell.strip() for cell in head.strip("┃").split("┃")] == ["operator", "set", "hash"]
    assert HASH in first


def test_rows_that_are_too_wide_for_a_table_are_told_whole(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    print_rows(Format.table, "2 operators", ROWS)
    assert capsys.readouterr().out.splitlines() == [
        "2 operators",
        "operator operator-1 · set 1 · hash",
        f"    {HASH}",
        "operator operator-2 · set 2",
    ]


def test_of_no_rows_the_title_is_told(capsys: pytest.CaptureFixture[str]) -> None:
    print_rows(Format.table, "0 of 6 answers were late", [])
    assert capsys.readouterr().out == "0 of 6 answers were late\n"


def test_prose_is_wrapped_and_an_id_stays_whole(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    show_record(Format.table, {"definition hash": HASH, "why": "it was late, and the quorum did not wait"})
    assert capsys.readouterr().out.splitlines() == [
        f"definition hash  {HASH}",
        "why              it was late, and the",
        "                 quorum did not wait",
    ]


def test_narrow_terminal_still_shows_an_executions_status(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(out, "width", 60)
    with open_screen(live=False) as draw:
        draw(build_phase_tree(f"Execution {HASH}: COMPLETED", []))
    assert "COMPLETED" in capsys.readouterr().out


def test_table_matches_richs_rendering(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "120")
    rows = [{"a": "wide 日本 and é", "b": 1}, {"a": "two\nlines", "b": ""}, {"a": "", "b": "b"}]
    print_rows(Format.table, "", rows)
    table = Table("a", "b")
    for row in rows:
        table.add_row(*(Text(str(cell)) for cell in row.values()))
    drawn = io.StringIO()
    Console(file=drawn, width=120).print(table)
    assert capsys.readouterr().out == drawn.getvalue()


def test_who_wants_no_colours_gets_none(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    assert apply_style("Error:", fg="red", bold=True) == "\x1b[31m\x1b[1mError:\x1b[0m"
    monkeypatch.setenv("NO_COLOR", "1")
    assert apply_style("Error:", fg="red", bold=True) == "\x1b[1mError:\x1b[0m"


def test_no_text_of_others_is_an_order_to_the_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    order = "a\x1b[2Jb"
    print_rows(Format.table, order, [{"operator": order}])
    show_record(Format.table, {"operator": order})
    print_wrapped(order)
    assert capsys.readouterr().out.count("a\N{REPLACEMENT CHARACTER}[2Jb") == 4


@pytest.mark.processes
def test_piped_output_is_not_truncated_to_the_terminal_width() -> None:
    script = (
        "from hourglass.cli.common.output import *\n"
        f"rows = [{{'execution': '{HASH}', 'result': '{HASH}', 'why': 'it was late ' * 20}}]\n"
        "print_rows(Format.table, '', rows)\n"
        "show_record(Format.table, rows[0])\n"
    )
    environment = {name: value for name, value in os.environ.items() if name != "COLUMNS"}
    told = subprocess.check_output([sys.executable, "-c", script], text=True, env=environment)
    lines = [line for line in told.splitlines() if "it was late" in line]
    assert [line.count("it was late") for line in lines] == [20, 20]
    assert lines[0].count(HASH) == 2
