"""What a script gets from `release publish`: no question for routine steps, and the schedules' final state."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from support.chain.consumer_contracts import deploy_burner
from support.chain.shared_chain import SharedChain
from support.projects.edited_projects import Editor, every, open_editor
from typer.testing import CliRunner, Result

from hourglass.cli.app import app
from hourglass.errors import ChainError
from hourglass.operations.releases import publishing
from hourglass.reasons import Reason


@pytest.fixture
async def editor(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Editor]:
    async with open_editor(fixed_hour_chain, tmp_path, monkeypatch) as opened:
        yield opened


async def run(editor: Editor, *words: str) -> Result:
    arguments = [*words, "-o", "json", "-n", str(editor.folder / "network.yaml")]
    return await asyncio.to_thread(CliRunner().invoke, app, arguments, catch_exceptions=False)


async def publish(editor: Editor, *options: str) -> Result:
    return await run(editor, "release", "publish", "--force", "--mirror", *editor.mirrors, *options)


def edit(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new))


async def test_with_funding_a_script_needs_yes_only_to_pay_end_or_widen_something(
    editor: Editor, monkeypatch: pytest.MonkeyPatch
) -> None:
    consumer = await deploy_burner(editor.account.chain, editor.account.sender.account)
    editor.funding, delivery = "balance", f', deliver_to="{consumer}"'
    monkeypatch.chdir(folder := editor.write({"job": [every(1)]}))
    code, settings = folder / "w.py", folder / "hourglass.yaml"
    edit(code, 'timeout="1h"', f'timeout="1h"{delivery}')
    assert ((await publish(editor)).exit_code, editor.sent) == (2, []), "the plan pays the deposit"
    assert (await publish(editor, "--yes")).exit_code == 0

    edit(code, "return 0", "return 10")
    editor.sent.clear()
    assert ((await publish(editor)).exit_code, editor.sent[:2]) == (0, ["announce", "registerWorkflow"])

    editor.sent.clear()
    for file, old, new in (
        (settings, "per_day: 5", "per_day: 6"),
        (code, f"job.{every(1)}", ""),
        (code, delivery, ""),
    ):
        before = file.read_text()
        edit(file, old, new)
        assert ((await publish(editor)).exit_code, editor.sent) == (2, []), old
        file.write_text(before)


async def test_the_published_schedules_are_shown_as_they_are_after_the_last_step(
    editor: Editor, monkeypatch: pytest.MonkeyPatch
) -> None:
    editor.funding = "balance"
    monkeypatch.chdir(editor.write({"stream": [every(1), every(2, b"eth")]}))
    rows = json.loads((await publish(editor, "--yes")).stdout)["schedules"]
    assert [(row["state"], row["paid from"]) for row in rows] == [("running", "owner's balance")] * 2
    listed = json.loads((await run(editor, "schedule", "list")).stdout)
    assert rows == [{name: row[name] for name in rows[0]} for row in listed]


async def test_a_publication_succeeds_if_only_the_last_read_of_its_schedules_fails(
    editor: Editor, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise ChainError(Reason.CHAIN_UNREACHABLE, "eth_call timed out")

    monkeypatch.setattr(publishing, "reread_schedules", fail)
    monkeypatch.chdir(editor.write({"job": [every(1)]}))
    published = await publish(editor, "--yes")
    assert (published.exit_code, len(json.loads(published.stdout)["schedules"])) == (0, 1)
    warning = " ".join(published.stderr.split()).partition("may show an earlier state")[2]
    assert "eth_call timed out" in warning
