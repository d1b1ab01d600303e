"""`hourglass dev` while its user edits the workflow: the next execution is worked by the new code."""

from pathlib import Path

import pytest
from support.commands import local_network
from support.waiting import eventually_blocking

pytestmark = pytest.mark.network


SOURCE = """
import asyncio

from hourglass import Context, Workflow

greeting = Workflow("greeting")
greeting.every("7d")

@greeting.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def greet(ctx: Context, time_of_day: str = "morning") -> str:
    if ctx.payload:
        await asyncio.Event().wait()
    return f"good {time_of_day}"
"""


def test_saved_edits_replace_the_code_the_definition_and_the_schedule(tmp_path: Path) -> None:
    file = tmp_path / "greeting.py"
    file.write_text(SOURCE, "utf-8")
    with local_network(tmp_path, f"{file}:greeting", operators=2, options=("--sandbox",)) as shell:

        def greeted() -> str:
            return bytes.fromhex(shell.run_json("workflow", "execute", "greeting")["result"][2:]).decode()

        def drawn() -> str:
            return shell.run("workflow", "graph", "greeting").stdout

        def scheduled() -> list[str]:
            return [row["every"] for row in shell.run_json("schedule", "list")]

        eventually_blocking(lambda: "greet" in drawn(), "its registration")
        assert greeted() == "good morning"
        file.write_text(SOURCE + "def", "utf-8")
        eventually_blocking(lambda: "keep running the previous code" in shell.printed(), "the syntax error")
        file.write_text(SOURCE.replace("morning", "evening"), "utf-8")
        eventually_blocking(lambda: shell.reloads() == [1, 1], "the reload")
        assert greeted() == "good evening"
        assert (shell.printed().count("SyntaxError"), shell.printed().count("Traceback")) == (1, 0)
        in_flight = shell.run_json("workflow", "execute", "greeting", "-i", "wait", "--no-wait")["execution"]
        file.write_text(SOURCE.replace("morning", "night").replace("def greet", "def see_off"), "utf-8")
        eventually_blocking(lambda: shell.printed().count("run the new code") == 2, "the announcement")
        assert "see_off" in drawn()
        assert f"{in_flight[:10]} is cancelled" in shell.printed()
        assert greeted() == "good night"
        assert shell.run_json("status")[0]["workflow"] == "greeting v2"

        eventually_blocking(lambda: scheduled() == ["604800s"], "its schedule")
        by_hand = ("schedule", "create", "greeting", "--every", "3d", "--deposit", "1")
        assert len(shell.run_json(*by_hand)) == 1
        file.write_text(file.read_text("utf-8").replace('"7d"', '"2d"'), "utf-8")
        eventually_blocking(lambda: scheduled() == ["259200s", "172800s"], "the new schedule")
