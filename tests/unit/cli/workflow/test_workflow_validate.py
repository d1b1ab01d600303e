"""`hourglass workflow validate` on a definition alone: what it prints, and with which exit code it ends."""

import json
from pathlib import Path
from typing import Any

import pytest
from support.closed_port import CLOSED_URL
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.cli.common.screen import out
from hourglass.errors import ConfigError

HEAD = """
from hourglass import Context, Workflow, always
workflow = Workflow("[bold]w[/bold]")
"""
FINE = """
@workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def plain(ctx: Context) -> int:
    return 1
"""
ODD = """
@workflow.conditional(operator_set=1, threshold="none", timeout=60, when=always(), triggered_by="source")
async def gate(ctx: Context) -> int:
    return 1
"""
IMPOSSIBLE = """
@workflow.immediate(operator_set=1, threshold="66.67%", timeout=60, after=["nobody"])
async def orphan(ctx: Context) -> int:
    return 1
"""
TOO_LONG = """
@workflow.immediate(operator_set=1, threshold="66.67%", timeout=10**7)
async def slow(ctx: Context) -> int:
    return 1
"""
REDUCED = """
from hourglass import Reducer, maximum, median, stake_weighted_median, trimmed_mean
async def observe(ctx: Context) -> int:
    return 1
def phase(name, threshold, rule):
    return workflow.coordination(name=name, operator_set=1, threshold=threshold, timeout=60, reduce=rule)(observe)
parts = [phase("weighted", "51%", stake_weighted_median), phase("trimmed", "66.67%", trimmed_mean)]
phase("counted", "66.67%", median)
phase("own", "66.67%", Reducer("stake_weighted_median", lambda observations: 1))
workflow.continuous(name="ticks", operator_set=1, threshold="90%", timeout=600, interval=60, updates=2)(observe)
workflow.continuous(name="open", operator_set=1, threshold="none", timeout=600, interval=60, updates=2)(observe)
workflow.combine("best", of=parts, reduce=maximum, operator_set=1, threshold="66.67%", timeout=60)
"""


class Author:
    """Writes a module, and has it checked."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def validates(self, *parts: str, output: str = "table", options: tuple[str, ...] = ()) -> Any:
        path = self.folder / "module.py"
        path.write_text(HEAD + "".join(parts), "utf-8")
        arguments = ["workflow", "validate", f"{path}:workflow", "-n", "none", "-o", output, *options]
        return CliRunner().invoke(app, arguments)


@pytest.fixture
def author(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Author:
    # Wide enough for every sentence to stand on one line, wherever the tests run.
    monkeypatch.setattr(out, "width", 200)
    return Author(tmp_path)


def test_a_definition_that_the_contract_would_take_ends_with_0(author: Author) -> None:
    result = author.validates(FINE)
    assert result.exit_code == 0
    assert "✓ The contract would accept it." in result.stdout
    assert "0 errors, 0 warnings." in result.stdout


def test_register_shows_the_same_warnings_before_it_needs_an_account(author: Author) -> None:
    path, network = author.folder / "module.py", author.folder / "network.yaml"
    path.write_text(HEAD + ODD, "utf-8")
    machine = "0x" + "11" * 20
    network.write_text(f"chain: {{rpc_url: '{CLOSED_URL}', chain_id: 7, state_machine: '{machine}'}}")
    result = CliRunner().invoke(app, ["workflow", "register", str(path), "-n", str(network)])
    told = " ".join(result.stderr.split())
    assert "! phase 'gate': Its threshold is none: any single operator with stake can decide" in told
    assert "add yours with --trigger-source. (no_trigger_source)" in told
    assert isinstance(result.exception, ConfigError)


def test_the_summary_says_for_how_many_phases_a_warning_counts(author: Author) -> None:
    printed = author.validates(ODD, ODD.replace("def gate", "def other")).stdout
    assert "One warning counts for 2 phases." in printed


def test_warnings_alone_end_with_0_too(author: Author) -> None:
    result = author.validates(FINE, ODD)
    assert result.exit_code == 0
    assert (
        "! Its threshold is none: any single operator with stake can decide the result. (any_stake)"
        in result.stdout
    )
    assert "0 errors, 2 warnings." in result.stdout


def test_a_source_that_is_named_opens_the_gate(author: Author) -> None:
    named = ("--trigger-source", "0x" + "11" * 20)
    assert "no_trigger_source" in author.validates(ODD).stdout
    assert "no_trigger_source" not in author.validates(ODD, options=named).stdout


@pytest.mark.parametrize(("wrong", "rule"), [(IMPOSSIBLE, ""), (TOO_LONG, "TimeoutOutOfRange")])
def test_definition_that_would_revert_exits_with_1_and_names_the_error(
    author: Author, wrong: str, rule: str
) -> None:
    result = author.validates(wrong, output="json")
    assert result.exit_code == 1
    report = json.loads(result.stdout)
    assert (report["valid"], report["errors"], report["phases"]) == (False, 1, [])
    (found,) = report["findings"]
    assert (found["severity"], found["rule"]) == ("error", rule)


def test_a_scheduled_workflow_gets_the_cost_of_a_month(author: Author) -> None:
    assert json.loads(author.validates(FINE, output="json").stdout)["month"] is None
    checks = FINE.replace("int:", "bool:").replace("timeout=60", f"timeout=60, deliver_to='0x{'11' * 20}'")
    result = author.validates(checks, "workflow.every('1m')", output="json")
    report = json.loads(result.stdout)
    assert (result.exit_code, [finding["rule"] for finding in report["findings"]]) == (0, ["idle_runs"])
    assert (report["month"]["executions"], report["month"]["idle fees"]) == (43_200, None)
    assert report["month"]["idle gas"] > 20 * 10**9
    assert "month of 43,200 scheduled executions" in author.validates(checks, "workflow.every('1m')").stdout


def test_a_program_reads_phases_with_their_findings(author: Author) -> None:
    report = json.loads(author.validates(FINE, ODD, output="json").stdout)
    assert report["workflow"] == "[bold]w[/bold]"
    assert [(phase["phase"], phase["name"], phase["type"]) for phase in report["phases"]] == [
        (0, "plain", "IMMEDIATE"),
        (1, "gate", "CONDITIONAL"),
    ]
    assert [finding["rule"] for finding in report["phases"][1]["findings"]] == [
        "any_stake",
        "no_trigger_source",
    ]
    assert (report["network"], report["creator"], report["costs"]) == (None, None, None)


def test_json_has_the_stake_that_can_move_each_reduced_result(author: Author) -> None:
    result = author.validates(FINE, REDUCED, output="json")
    assert result.exit_code == 0
    plain, *phases = json.loads(result.stdout)["phases"]
    assert plain["reducer"] is None
    assert {
        phase["name"]: (
            phase["reducer"]["moved by"],
            phase["reducer"]["tolerated stake bps"],
            [finding["rule"] for finding in phase["findings"]],
        )
        for phase in phases
    } == {
        "weighted": ("share of stake", 2_550, []),
        "trimmed": ("share of stake", 2_222, []),
        "counted": ("any stake", 0, ["reducer_any_stake"]),
        "own": ("unknown", None, []),
        "ticks": ("share of stake", 4_500, []),
        "open": ("any stake", 0, ["any_stake"]),
        "best": ("inputs", None, []),
    }


def test_the_table_has_the_stake_that_can_move_each_reduced_result(author: Author) -> None:
    printed = author.validates(REDUCED).stdout
    assert "outside the honest operators' range takes 25.5% of all stake" in printed
    assert printed.count("any stake can choose the result by splitting into many operators") == 1
    assert "! With the reducer 'median'" in printed
    assert "The stake that can move the result is unknown" in printed
    assert "0 errors, 2 warnings." in printed


def test_a_phase_says_what_is_stored_of_its_result(author: Author) -> None:
    hashed = FINE.replace("timeout=60", 'timeout=60, stored="hash"').replace("plain", "hashed")
    report = json.loads(author.validates(FINE, hashed, output="json").stdout)
    assert [phase["stored"] for phase in report["phases"]] == ["bytes", "hash"]
    assert author.validates(FINE, hashed).stdout.count("long results stored by hash") == 1


def test_a_names_mark_up_is_shown_as_it_is(author: Author) -> None:
    assert "Workflow [bold]w[/bold]" in author.validates(FINE).stdout


def test_a_module_without_such_a_workflow_is_the_users_mistake(author: Author, tmp_path: Path) -> None:
    author.validates(FINE)
    result = CliRunner().invoke(
        app, ["workflow", "validate", f"{tmp_path / 'module.py'}:other", "-n", "none"]
    )
    assert isinstance(result.exception, ConfigError)
    assert "has no workflow 'other'; it has workflow" in result.exception.detail


@pytest.mark.parametrize(
    "command",
    ["validate", "graph", "trigger", "approve", "cancel", "register", "execute"],
)
def test_every_workflow_command_explains_itself(command: str) -> None:
    result = CliRunner().invoke(app, ["workflow", command, "--help"])
    assert result.exit_code == 0
    assert "Usage:" in result.stdout


@pytest.mark.parametrize("command", ["show", "claim", "withdraw"])
def test_every_command_about_fees_explains_itself(command: str) -> None:
    assert "Usage:" in CliRunner().invoke(app, ["fees", command, "--help"]).stdout


def test_a_misspelt_contract_of_the_project_is_found(author: Author) -> None:
    (author.folder / "hourglass.yaml").write_text(
        "contracts:\n  Feed: [PriceFeed, $deliveries, $creator, w, 8, ETH]\nstand_ins:\n  Vault: [GasDeposits]\n"
    )
    (author.folder / "addresses.json").write_text('{"1": {"Token": "0x%s"}}' % ("11" * 20))
    asks = "from hourglass import contract_address\n" + "".join(
        f"contract_address({name!r})\n" for name in ("Fed", "Feed", "Vault", "Token")
    )
    result = author.validates(asks, FINE)
    assert (
        "hourglass.yaml has no contract 'Fed', nor has addresses.json: did you mean 'Feed'?" in result.stdout
    )
    assert "0 errors, 1 warning." in result.stdout
