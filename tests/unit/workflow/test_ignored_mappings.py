"""Options that take a list do not drop a mapping's values in silence."""

from contextvars import Context as Variables
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from hourglass import Context, Workflow, moved_by, stake_weighted_median
from hourglass.cli.app import app
from hourglass.errors import DefinitionError
from hourglass.project.executed_files import executed_files
from hourglass.project.workflow_files import load_for_handlers
from hourglass.workflow.review.definition_warnings import find_definition_warnings

DEVIATIONS: Any = {"BTC/USD": "1%", "USDC/USD": "0.1%"}


def test_moved_by_rejects_a_mapping_of_keys() -> None:
    with pytest.raises(DefinitionError, match=r"values would be ignored.*list of rules"):
        Variables().run(moved_by, "1%", or_older_than="1h", keys=DEVIATIONS)


def test_a_table_of_symbols_as_keys_keeps_its_rule_and_gets_a_warning() -> None:
    symbols = {"BTC/USD": "BTCUSDT"}
    rule = Variables().run(moved_by, "1%", or_older_than="1h", keys=symbols)
    flow = Workflow("flow", operator_set=1, threshold="67%")

    @flow.continuous(timeout="1h", interval="1s", keep="latest", deliver_when=rule)
    async def prices(ctx: Context) -> dict[str, int]:
        return {}

    assert rule == moved_by("1%", or_older_than="1h", keys=list(symbols))
    findings = find_definition_warnings(flow, flow.compile())
    assert [each.text.split("`")[1] for each in findings if each.rule == "ignored_values"] == ["keys"]


def test_an_operator_still_loads_a_release_with_a_mapping_of_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (file := tmp_path / "published_mapping.py").write_text(
        "from hourglass import Workflow, moved_by\n"
        f"rule = moved_by('1%', or_older_than='1h', keys={DEVIATIONS})\n"
        "flow = Workflow(','.join(rule.key_names.values()))\n"
    )
    monkeypatch.setattr(executed_files, "expires", True)
    monkeypatch.syspath_prepend(tmp_path)
    assert Variables().run(load_for_handlers, f"{file}:flow").name == "BTC/USD,USDC/USD"


def build(form: Any) -> Workflow:
    hosts, secrets = form({"api.example.com": 8443}), form({"API_KEY": "hunter2"})
    flow = Workflow("flow", operator_set=1, threshold="67%", hosts=hosts, secrets=secrets)

    async def one(ctx: Context) -> int:
        return 1

    first = flow.immediate(timeout="1m", name="first")(one)
    second = flow.immediate(timeout="1m", name="second", after=form({"first": True}))(one)
    flow.combine("both", of=form({first: 2, second: 1}), reduce=stake_weighted_median, timeout="1m")
    return flow


def test_other_mappings_keep_their_definition_and_get_a_warning() -> None:
    mapped, listed = build(dict), build(list)
    assert (mapped.compile(), mapped.permissions) == (listed.compile(), listed.permissions)
    texts, none = (
        [
            each.text
            for each in find_definition_warnings(flow, flow.compile())
            if each.rule == "ignored_values"
        ]
        for flow in (mapped, listed)
    )
    assert [text.split("`")[1] for text in texts] == ["hosts", "secrets", "after", "of"]
    assert none == []
    assert "hunter2" not in str(texts)


def test_dev_warns_before_it_starts_a_network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def stop(text: str) -> None:
        raise InterruptedError(text)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("hourglass.cli.local.preview.load_workflow", lambda _: build(dict))
    monkeypatch.setattr("hourglass.cli.local.preview.operator_sets_of", lambda *_: ())
    for name in ("preload", "_require_free_port"):
        monkeypatch.setattr(f"hourglass.cli.local.dev.{name}", lambda *_: ())
    monkeypatch.setattr("hourglass.cli.local.preview.warn", stop)
    with pytest.raises(InterruptedError, match="hosts"):
        CliRunner().invoke(app, ["dev", "--workflow", "w.py"], catch_exceptions=False)
