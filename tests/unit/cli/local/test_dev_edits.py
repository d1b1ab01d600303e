"""What `hourglass dev` says of an edit, by what its operators log."""

import asyncio
import json
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from support.waiting import on_virtual_time

from agent.performers.code_files import NOT_RELOADED, RELOADED
from hourglass import Context, Workflow
from hourglass.cli.local import code_changes as dev_edits
from hourglass.cli.local.code_changes import ReloadWatcher, describe_reload

FILE = "/somewhere/workflow.py"
FEED = "0x" + "11" * 20
RATES = Workflow("rates")


@RATES.immediate(operator_set=1, threshold="66.67%", timeout="1m")
async def rate(ctx: Context) -> int:
    return 1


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


@on_virtual_time
async def test_edit_is_reported_once_after_every_running_operator_has_loaded_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(dev_edits, "POLL_INTERVAL_S", 0.01)
    operators = Operators(tmp_path)
    telling = asyncio.create_task(ReloadWatcher(cast("Any", operators), {}, {}, "1").watch())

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


@on_virtual_time
async def test_a_half_saved_file_does_not_end_the_watcher_at_its_start(tmp_path: Path) -> None:
    (file := tmp_path / "workflow.py").touch()
    watcher = ReloadWatcher(cast("Any", Operators(tmp_path)), {str(file): RATES}, {}, "1")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(watcher.watch(), 60)


def test_an_edit_is_reported_as_running_only_for_workflows_without_a_release() -> None:
    only_released = describe_reload([FILE], 3, ["rates"], [])
    assert "run the new code" not in only_released
    assert "rates runs a published release" in only_released
    mixed = describe_reload([FILE], 3, ["rates"], ["books"])
    assert "run the new code of books." in mixed
    assert "rates runs a published release" in mixed


async def edit_twice(
    monkeypatch: pytest.MonkeyPatch, report: dict[str, Any], released: dict[str, str]
) -> None:
    """Announce two reloads of a workflow without a consumer or schedule, after which `validate` returns `report`."""

    async def validate(*_: object) -> tuple[bool, str, str]:
        return False, json.dumps(report), ""

    async def find_released(_: object) -> dict[str, str]:
        return released

    monkeypatch.setattr(ReloadWatcher, "_run_command", validate)
    monkeypatch.setattr(ReloadWatcher, "_released", find_released)
    network = SimpleNamespace(
        network_file=None, deployment=SimpleNamespace(admin=SimpleNamespace(address=None))
    )
    watcher = ReloadWatcher(cast("Any", network), {FILE: RATES}, {}, "10")
    for _ in range(2):
        await watcher._announce_reload([FILE], [], 3)


@pytest.mark.parametrize(("registered", "reminders"), [([None], 1), ([], 1), ([FEED], 0)])
async def test_registering_a_new_consumer_is_suggested_unless_the_chain_has_it(
    registered: list[str | None],
    reminders: int,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    async def read_consumers(*_: object) -> list[str | None]:
        return registered

    monkeypatch.setattr(dev_edits, "read_consumers", read_consumers)
    await edit_twice(monkeypatch, {"phases": [{"consumer": FEED, "findings": []}], "starts": 0}, {})
    assert capsys.readouterr().out.count(f"hourglass workflow register {FILE}") == reminders


@pytest.mark.parametrize(
    ("released", "command"), [({}, f"schedule create {FILE}"), ({FILE: "rates"}, "release publish")]
)
async def test_a_new_schedule_gets_the_command_that_creates_it_once(
    released: dict[str, str],
    command: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    await edit_twice(monkeypatch, {"phases": [{"consumer": None, "findings": []}], "starts": 1}, released)
    suggested = [line.strip() for line in capsys.readouterr().out.splitlines() if "--deposit" in line]
    assert suggested == [f"hourglass {command} --deposit 10"]


@dataclass
class ScheduledEdit:
    """A network with one event schedule. It records the steps of an edit, with the output that preceded each."""

    capsys: pytest.CaptureFixture[str]
    failing: str = ""
    rule: str = "operators"
    version: int = 2
    steps: list[str] = field(default_factory=list)
    printed: str = ""

    async def run(self, *arguments: str, as_json: bool = True) -> tuple[bool, str, str]:
        self.steps.append(step := arguments[1])
        self.printed += self.capsys.readouterr().out
        assert "run the new code" not in self.printed
        phase = {"name": "rate", "consumer": None, "findings": [{"rule": self.rule, "text": "The finding."}]}
        outputs = {
            "validate": {"phases": [phase], "starts": 1},
            "register": {"workflow": "rates", "version": self.version, "gas used": 0},
            "create": [{"schedule": "0xNew", "every": "event of 0x11"}],
        }
        return step == self.failing, json.dumps(outputs.get(step)), "The refusal."

    async def cancel(self, *_: object) -> list[bytes]:
        self.steps.append("cancel")
        return [b"\xab" * 32]

    async def announce(self, monkeypatch: pytest.MonkeyPatch, redefined: list[str]) -> str:
        monkeypatch.setattr(ReloadWatcher, "_run_command", self.run)
        monkeypatch.setattr(ReloadWatcher, "_released", AsyncMock(return_value={}))
        monkeypatch.setattr(dev_edits, "load_network", lambda _: None)
        monkeypatch.setattr("hourglass.cli.local.declared_schedules.cancel_outdated", self.cancel)
        watcher = ReloadWatcher(
            cast("Any", SimpleNamespace(network_file=None)), {FILE: RATES}, {FILE: {"0xOld"}}, "1"
        )
        await watcher._announce_reload([FILE], redefined, 3)
        return self.printed + self.capsys.readouterr().out


@pytest.mark.parametrize("redefined", [[FILE], []])
async def test_a_new_version_is_announced_last_and_names_the_executions_that_would_stall(
    redefined: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    printed = await (edit := ScheduledEdit(capsys)).announce(monkeypatch, redefined)
    assert edit.steps == ["validate", "register", "cancel", "create", "delete"]
    assert "0xabababab is cancelled" in printed
    assert "run the new code" in printed.splitlines()[-1]


async def test_a_changed_trigger_is_announced_after_its_schedule_and_cancels_nothing(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    printed = await (edit := ScheduledEdit(capsys, version=1)).announce(monkeypatch, [])
    assert edit.steps == ["validate", "register", "create", "delete"]
    assert "run the new code" in printed.splitlines()[-1]


@pytest.mark.parametrize(
    ("failing", "rule", "cause"),
    [
        ("register", "operators", "The refusal."),
        ("create", "operators", "The refusal."),
        ("", "changed_contract", "The finding."),
        ("", "TableMissing", "lacks the operator set"),
    ],
)
async def test_an_edit_that_an_event_would_not_run_is_not_announced(
    failing: str, rule: str, cause: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    printed = await ScheduledEdit(capsys, failing, rule).announce(monkeypatch, [FILE])
    assert cause in printed
    assert "run the new code" not in printed
    assert "may stall" in printed
