"""What others have written is shown to people, and tells their terminals nothing."""

import io
import os
import pty
import subprocess
import sys
from pathlib import Path

import pytest
from rich.markup import escape
from rich.table import Table
from rich.text import Text
from support.waiting import TIMEOUT_S

from hourglass.cli.common.screen import Screen, out, parse_markup

ORDERS = ("\x1b]52;c;cHduZWQ=\x1b\\", "\x9b2J", "\x1b[2J", "\u202e", "\u2028")
"""To take this into the clipboard, to clear the screen, to write backwards, and to begin a line."""
WORKFLOW = Path(__file__).parents[4] / "examples" / "price_agreement" / "workflow.py"
NODE = """
import structlog
from hourglass.cli.common.log_setup import set_up_logs

set_up_logs()
structlog.get_logger().info("it refuses", detail="a\\x1b[2Jb")
"""


def test_no_text_of_others_is_an_order_to_the_terminal() -> None:
    told = io.StringIO()
    screen = Screen(file=told, force_terminal=True, color_system="truecolor", width=200)
    table = Table("operator")
    for order in ORDERS:
        screen.print(Text(f"a{order}b", style="red"), soft_wrap=True)
        table.add_row(Text(f"a{order}b"))
    screen.print(table)
    shown = told.getvalue()
    assert "\x1b[31m" in shown, "its own colours are there"
    assert not any(order in shown for order in ORDERS)


def test_text_like_markup_is_shown_as_it_is(capsys: pytest.CaptureFixture[str]) -> None:
    for text in ("quote[/b]", "[red]quote", ":smile:"):
        out.print(text)
        out.print(parse_markup(f"[green]✓[/green] {escape(text)}"))
        assert capsys.readouterr().out == f"{text}\n✓ {text}\n"
    out.print(parse_markup("a mistake[/b]"))
    assert capsys.readouterr().out == "a mistake[/b]\n"


@pytest.mark.processes
def test_nor_is_it_in_a_nodes_log() -> None:
    ours, its = pty.openpty()
    with os.fdopen(ours, "rb", buffering=0) as terminal:
        subprocess.run([sys.executable, "-c", NODE], stderr=its, check=True, timeout=TIMEOUT_S)
        os.close(its)
        line = terminal.read(4_096)
    assert "a\N{REPLACEMENT CHARACTER}[2Jb".encode() in line


@pytest.mark.processes
@pytest.mark.parametrize("encoding", ["ascii", "cp1252"])
def test_a_terminal_that_lacks_a_character_shows_a_similar_one(encoding: str) -> None:
    told = subprocess.run(
        [sys.executable, "-m", "hourglass.cli", "workflow", "validate", str(WORKFLOW), "--network", "none"],
        env={**os.environ, "PYTHONIOENCODING": encoding},
        capture_output=True,
        check=True,
        timeout=TIMEOUT_S,
    )
    assert "+ The contract would accept it." in told.stdout.decode(encoding)
