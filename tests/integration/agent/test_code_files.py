"""An author edits a handler while agents run: some take it up at once, the others say that their code is old."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from structlog.testing import capture_logs
from support import samples
from support.pacing import record_calls, until_more
from support.waiting import TIMEOUT_S, eventually

from agent.egress.config import EgressConfig
from agent.performers import code_files
from agent.performers.code_files import NOT_RELOADED, OUTDATED, RELOADED, CodeFiles
from agent.performers.opening import open_workflows
from agent.performers.port import PerformerCall
from agent.performers.python import PythonPerformer
from agent.sandbox.config import SandboxConfig
from hourglass.checks.node import handlers as node_checks
from hourglass.workflow.identifiers import Attempt, ChainTime, PhaseIndex, Tick
from hourglass.workflow.phases import PhaseType

pytestmark = pytest.mark.processes


SOURCE = """
import asyncio, os
from hourglass import Context, Workflow
from helper import ANSWER

wf = Workflow("edited")

@wf.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def answer(ctx: Context) -> bytes:
    while ctx.payload and not os.path.exists(ctx.payload):
        open(ctx.payload + b".begun", "w").close()
        await asyncio.sleep(0.05)
    return ANSWER
"""


class Author:
    """Writes a workflow, and the module beside it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.workflow(SOURCE)
        self.answers(b"old")

    def workflow(self, source: str) -> None:
        (self.folder / "edited.py").write_text(source, "utf-8")

    def answers(self, what: object) -> None:
        (self.folder / "helper.py").write_text(f"ANSWER = {what}", "utf-8")


async def answer_of(performer: PythonPerformer, waits_for: Path | str = "") -> bytes:
    (definition,) = performer.definitions.values()
    slot = (samples.EXECUTION, PhaseIndex(0), "answer", PhaseType.IMMEDIATE, b"", Attempt(1), Tick(0))
    asked = PerformerCall(
        definition, *slot, str(waits_for).encode(), (), None, samples.OPERATORS[0], ChainTime(0)
    )
    return await performer.perform(asked, TIMEOUT_S)


def said(logged: list[Any]) -> list[Any]:
    """Without what the handlers' process prints."""
    return [entry for entry in logged if entry["event"] != "handler"]


@pytest.fixture
def author(tmp_path: Path) -> Author:
    return Author(tmp_path)


async def test_an_edited_module_is_at_work_at_once_and_what_had_begun_ends_with_the_old_one(
    author: Author,
) -> None:
    async with PythonPerformer.start((f"{author.folder}/edited.py",), {}) as performer:
        with capture_logs() as logged:
            files = CodeFiles(reload=True)
            async with files.watch_source_files([performer]), asyncio.TaskGroup() as group:
                begun = group.create_task(answer_of(performer, gate := author.folder / "gate"))
                await eventually(gate.with_suffix(".begun").exists)
                author.answers(b"new")
                await eventually(lambda: [entry for entry in logged if entry["event"] == RELOADED])
                assert await answer_of(performer) == b"new"
                assert not begun.done()
                gate.touch()
        assert (begun.result(), files.reloads) == (b"old", 1)
        (said,) = (entry for entry in logged if entry["event"] == RELOADED)
        assert (said["files"], said["redefined"]) == ((f"{author.folder}/helper.py",), [])


async def test_broken_edit_is_reported_with_its_line_and_old_code_runs_until_fixed(
    author: Author,
) -> None:
    spec, files = f"{author.folder}/edited.py:wf", CodeFiles(reload=True)
    async with PythonPerformer.start((spec,), {}) as performer, files.watch_source_files([performer]):
        with capture_logs() as logged:

            async def told(number: int) -> Any:
                await eventually(lambda: len(said(logged)) == number)
                return said(logged)[-1]

            author.workflow(SOURCE.replace("from helper", "from missing"))
            first = await told(1)
            assert first["event"] == NOT_RELOADED
            assert "edited.py, line 4: ModuleNotFoundError: No module named 'missing'" in first["detail"]
            assert await answer_of(performer) == b"old"
            await eventually(lambda: files.changed)
            (author.folder / "missing.py").write_text("ANSWER = b'found'\nthis is no Python", "utf-8")
            assert "missing.py, line 2: SyntaxError: invalid syntax" in (await told(2))["detail"]
            (author.folder / "missing.py").write_text("ANSWER = b'found'", "utf-8")
            assert (await told(3))["event"] == RELOADED
            assert await answer_of(performer) == b"found"
            await eventually(lambda: not files.changed)


async def test_a_change_of_the_definition_is_told(author: Author) -> None:
    spec = f"{author.folder}/edited.py:wf"
    async with PythonPerformer.start((spec,), {}) as performer:
        with capture_logs() as logged:
            async with CodeFiles(reload=True).watch_source_files([performer]):
                author.workflow(SOURCE.replace("timeout=60", "timeout=61"))
                await eventually(lambda: logged)
        assert logged[0]["redefined"] == [spec]


async def test_agent_without_reloading_reports_outdated_code(
    author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.performers.code_files.POLL_INTERVAL_S", 0.05)
    files = CodeFiles()
    async with PythonPerformer.start((f"{author.folder}/edited.py",), {}) as performer:
        with capture_logs() as logged:
            async with files.watch_source_files([performer]):
                author.answers(b"new")
                await eventually(lambda: files.changed)
                assert files.changed == (f"{author.folder}/helper.py",)
                assert await answer_of(performer) == b"old"
                await until_more(record_calls(monkeypatch, code_files, "hash_files"), 3)
                author.answers(b"old")
                await eventually(lambda: not files.changed)
    assert [entry["event"] for entry in logged] == [OUTDATED]


@pytest.mark.parametrize("stated", ["", "rules: 1\n"], ids=["unstated", "stated"])
async def test_project_file_causes_a_reload_only_when_its_rules_change(
    author: Author, monkeypatch: pytest.MonkeyPatch, stated: str
) -> None:
    monkeypatch.setattr("agent.performers.code_files.RELOAD_POLL_INTERVAL_S", 0.02)
    project, files = author.folder / "hourglass.yaml", CodeFiles(reload=True)
    project.write_text(f"name: edited\n{stated}", "utf-8")
    polls = record_calls(monkeypatch, code_files, "hash_files")
    async with (
        PythonPerformer.start((f"{author.folder}/edited.py",), {}) as performer,
        files.watch_source_files([performer]),
    ):
        project.write_text(f"name: edited\n{stated}# a comment\n", "utf-8")
        await until_more(polls, 8)
        assert (files.reloads, files.changed) == (0, ())
        project.write_text("name: edited\nrules: 2\n", "utf-8")
        await eventually(lambda: files.reloads)
        await until_more(polls, 8)
        assert (files.reloads, files.changed) == (1, ())


async def test_sandbox_that_cannot_read_newly_stated_rules_asks_for_a_restart(tmp_path: Path) -> None:
    (tmp_path / "flows").mkdir()
    author, project = Author(tmp_path / "flows"), tmp_path / "hourglass.yaml"
    project.write_text("name: edited\n", "utf-8")
    files = CodeFiles(reload=True)
    specs = [f"{author.folder}/edited.py"]
    async with open_workflows(specs, {}, EgressConfig(), SandboxConfig()) as (performer,):
        with capture_logs() as logged:
            async with files.watch_source_files([performer]):
                project.write_text("name: edited\nrules: 2\n", "utf-8")
                await eventually(lambda: said(logged) and files.changed)
        assert [entry["event"] for entry in said(logged)] == [NOT_RELOADED]
        assert "restart the agent" in said(logged)[0]["detail"]
        assert (files.reloads, files.changed) == (0, (str(project),))
        crashed = performer._worker
        crashed.kill()
        await eventually(lambda: not crashed.alive)
        assert await answer_of(performer) == b"old"
        assert code_files.changed_files(performer.files, code_files.hash_files(performer.files)) == (
            str(project),
        )


def test_node_check_takes_no_edit_of_the_project_file_for_newer_code(
    author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    (project := author.folder / "hourglass.yaml").write_text("# a comment\n", "utf-8")
    monkeypatch.setattr(node_checks, "get_lock_time", lambda *_: 0.0)
    settings = SimpleNamespace(api=None, reload=False, signer=None, key_locks=None)
    keys = SimpleNamespace(get=lambda: SimpleNamespace(public_keys={}))
    code = str(author.folder / "edited.py")
    assert node_checks._changed_files(settings, keys, (str(project), code)) == [code]
