"""The commands that send transactions show doubtful terms next to their question."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from integration.cli.test_keeper_funding import SOURCE, TARGET
from integration.cli.test_release_close import said
from support.projects.declared_projects import CHAINS, Author

from hourglass.project.contract_addresses import read_addresses

pytestmark = pytest.mark.processes


async def test_only_a_terminal_is_asked_and_only_about_a_new_contract(
    author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    doubtful, questions = {"calls": [f"{TARGET}.poke()"], "max_age": 50}, list[str]()
    author.source, author.project = (
        SOURCE,
        {
            "workflows": ["w.py:ticker"],
            "policies": {"Policy": {"delay": "1h"}},
            "contracts": {"Near": doubtful},
            "destination_contracts": {"Far": doubtful},
        },
    )
    publish = author.write()
    await author.user.run_json("deploy", "contracts")
    with monkeypatch.context() as terminal:
        stdin = SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: True), stdout=None, stderr=None)
        for module in ("deploy.app", "common.confirmation"):
            terminal.setattr(f"hourglass.cli.{module}.sys", stdin)
        terminal.setattr("typer.confirm", lambda question, **_: questions.append(question))
        await said(author, "deploy", "contracts")
        await said(author, "deploy", "contracts", "--chain", str(CHAINS[1]), code=1)
    (question,) = questions
    assert question.startswith("! `destination_contracts.Far.max_age`")
    assert "Near" not in question
    assert "Far" not in read_addresses(Path.cwd(), CHAINS[1])

    await author.user.run_json("deploy", "contracts", "--chain", str(CHAINS[1]))
    assert "Far" in read_addresses(Path.cwd(), CHAINS[1])
    plan = await said(author, *publish, "--dry-run")
    assert plan.count("`contracts.Near.max_age`") == 1
    assert plan.index("`contracts.Near.max_age`") > plan.index("Register")
