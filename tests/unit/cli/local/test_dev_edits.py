"""What `hourglass dev` says of an edit, by what its operators log."""

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.performers.code_files import NOT_RELOADED, RELOADED
from hourglass.cli.local import code_changes as dev_edits
from hourglass.cli.local.code_changes import ReloadWatcher

FILE = "/somewhere/workflow.py"


class Operators:
    """Three of them, each with its log."""

    def __init__(self, folder: Path) -> None:
        self.logs = [folder / f"operator-{number}" for number in range(3)]
        for log in self.logs:
            log.write_text('{"event": "from before"}\n', "utf-8")
        self.agents = [
            SimpleNamespace(name=log.name, process=SimpleNamespace(log=log, is_running=True))
            for log in self.logs
        ]

    def say(self, *which: int, **line: Any) -> None:
        for number in which:
            with self.logs[number].open("a", encoding="utf-8") as log:
                log.write(json.dumps(line) + "\n")


async def test_an_edit_is_told_once_and_when_every_running_operator_has_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(dev_edits, "POLL_INTERVAL_S", 0.01)
    operators = Operators(tmp_path)
    telling = asyncio.create_task(ReloadWatcher(cast("Any", operators), (), {}, "1").watch())

    async def told() -> str:
        await asyncio.sleep(0.1)
        return capsys.readouterr().out

    await told()
    mistake = {
        "event": NOT_RELOADED,
        "code": "1",
        "detail": f"{FILE}, line 3: NameError: name 'x' is not defined.",
    }
    operators.say(0, 1, 2, **mistake)
    said = await told()
    assert said.count("/somewhere/workflow.py, line 3: NameError: name 'x' is not defined.") == 1
    assert said.count("Operators keep running the previous code") == 1
    mended = {"event": RELOADED, "code": "2", "files": [FILE], "redefined": [f"{FILE}:wf"]}
    operators.say(0, **mended)
    assert await told() == ""
    operators.agents[2].process.is_running = False
    operators.say(1, **mended)
    said = await told()
    assert "workflow.py has changed: all 2 operators run the new code." in said
    assert "hourglass workflow register /somewhere/workflow.py:wf" in said
    telling.cancel()
