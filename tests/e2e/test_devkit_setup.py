"""`hourglass devkit adopt` in a project of the stock template's shape, and `hourglass devkit template`."""

import json
import os
import shlex
import subprocess
from pathlib import Path
from types import SimpleNamespace
from zipfile import ZipFile

import pytest
import yaml
from support.projects.devkit_project import OPERATORS, TEMPLATE, Project, context, printed
from typer.testing import CliRunner

from hourglass import __version__
from hourglass.cli.app import app
from hourglass.cli.devkit import template
from hourglass.cli.devkit.call import parse_call
from hourglass.cli.devkit.context import load_settings_by_name
from hourglass.cli.devkit.template import adopt_project
from hourglass.errors import ConfigError

pytestmark = pytest.mark.processes
SETTINGS = f"""# The team's comment.
operatorSets:
  - {{id: 0, curve_type: ECDSA, strategies: ["0x8b29d91e67b013e855EaFe0ad704aC4Ab086a574"]}}
  - {{id: 1, curve_type: ECDSA, strategies: ["0x8b29d91e67b013e855EaFe0ad704aC4Ab086a574"]}}
aggregator:
  operatorSetId: 0
  operators: [{{address: "{OPERATORS[0]}", socket: "aggregator:9000"}}]
  digest: "sha256:00"
  registry: "registry.example/eigenlayer-hourglass"
executor:
  operatorSetId: 1
  operators: [{{address: "{OPERATORS[1]}", socket: "executor:9090"}}]
mailbox:
  taskSla: 120"""
DEVNET = Path(".hourglass/context/devnet.yaml")
OWN_FILES = (
    ".devkit/contracts/foundry.toml",
    ".devkit/scripts/build",
    ".devkit/scripts/deployL2Contracts",
    "cmd/main.go",
    "contracts/script/DeployMyL2Contracts.s.sol",
)


def git(*arguments: str) -> str:
    identity = ("-c", "user.name=Team", "-c", "user.email=team@example.org")
    return subprocess.check_output(["git", *identity, *arguments], text=True)


def commit() -> None:
    git("add", "--all")
    git("commit", "--quiet", "--message=Save")


@pytest.fixture
def stock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    scripts = (f".devkit/scripts/{name}" for name in ("run", "call", "getOperatorRegistrationMetadata"))
    files = dict.fromkeys((*OWN_FILES, *scripts), "the team's\n")
    for name, text in (files | {DEVNET: SETTINGS, DEVNET.with_stem("testnet"): SETTINGS}).items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
    git("init", "--quiet")
    commit()
    return tmp_path


def test_adoption_adds_the_libraries_and_the_nodes_and_keeps_the_teams_code(stock: Path) -> None:
    result = CliRunner().invoke(app, ["devkit", "adopt"])
    assert result.exit_code == 0, result.output
    assert {Path(name).read_text() for name in OWN_FILES} == {"the team's\n"}
    assert Path(".devkit/contracts/lib/hourglass/src/interfaces/IWorkflowStateMachine.sol").is_file()
    sources = [path.name for path in Path("pkg/workflow").glob("*.go")]
    assert sources
    assert not [name for name in sources if name.endswith("_test.go")]
    assert DEVNET.read_text().startswith(SETTINGS)
    for name in ("devnet", "testnet"):
        workflow = load_settings_by_name(name).workflow
        assert (workflow.modules, workflow.performer) == ((), {"phase_format": "json"})
    registered = printed(Project(stock, context()).with_context("getOperatorRegistrationMetadata"))
    assert [row["address"] for row in registered["operator_registrations"]] == list(OPERATORS[:2])
    secrets = [".hourglass/run/app.key", ".hourglass/network.yaml"]
    assert git("check-ignore", *secrets).split() == secrets


@pytest.mark.usefixtures("stock")
def test_adopting_again_restores_only_what_a_template_upgrade_replaced() -> None:
    adopt_project()
    DEVNET.write_text(DEVNET.read_text().replace("operator_sets: []", "operator_sets: [1]"))
    commit()
    adopt_project()
    assert git("status", "--porcelain") == ""
    Path(".devkit/scripts/run").write_text("upgraded\n")
    commit()
    adopt_project()
    assert git("status", "--porcelain") == " M .devkit/scripts/run\n"


@pytest.mark.usefixtures("stock")
@pytest.mark.parametrize(
    ("path", "text", "said"),
    [
        (
            ".devkit/scripts/call",
            "edited\n",
            "call would be replaced, and has changes that are not committed",
        ),
        ("pkg/workflow/own.go", "package workflow\n", "pkg/workflow was not installed by this command"),
        (".devkit/contracts/lib/hourglass/Own.sol", "", "lib/hourglass was not installed by this command"),
        (DEVNET, SETTINGS + "\nmailboxes: 2\n", "mailboxes"),
        (DEVNET, json.dumps(yaml.safe_load(SETTINGS)), "Add this section by hand"),
    ],
)
def test_a_refused_adoption_changes_nothing(path: str, text: str, said: str) -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)
    before = git("status", "--porcelain", "--untracked-files=all")
    with pytest.raises(ConfigError, match=said):
        adopt_project()
    assert git("status", "--porcelain", "--untracked-files=all") == before
    assert Path(path).read_text() == text


@pytest.mark.usefixtures("stock")
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_settings_saved_on_windows_are_adopted(encoding: str) -> None:
    DEVNET.write_text(SETTINGS, encoding, newline="\r\n")
    adopt_project()
    assert load_settings_by_name("devnet").workflow.modules == ()
    assert b"\n" not in DEVNET.read_bytes().replace(b"\r\n", b"")


def test_another_folder_is_not_adopted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ConfigError, match="is not a project from the stock Hourglass template"):
        adopt_project()
    assert list(tmp_path.iterdir()) == []


def installed_from(monkeypatch: pytest.MonkeyPatch, origin: dict[str, object] | None) -> None:
    record = SimpleNamespace(read_text=lambda _: origin and json.dumps(origin))
    monkeypatch.setattr(template, "metadata", SimpleNamespace(distribution=lambda _: record))


def test_the_recipes_first_command_names_a_repository_that_holds_the_template(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    wheel = tmp_path / "hourglass_workflow-1-py3-none-any.whl"
    with ZipFile(wheel, "w") as archive:
        archive.writestr("hourglass_workflow-1.dist-info/METADATA", "Name: hourglass-workflow\nVersion: 1\n")
        archive.writestr("hourglass_workflow-1.dist-info/WHEEL", "Wheel-Version: 1.0\n")
    installed_from(monkeypatch, {"url": wheel.as_uri(), "archive_info": {}})
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    result = CliRunner().invoke(app, ["devkit", "template", str(tmp_path / "my template")])
    assert result.exit_code == 0, result.output
    commands = [words for line in result.stdout.splitlines() if (words := shlex.split(line, comments=True))]
    _, _, _, _, url, _, version, _ = commands[0]
    # DevKit runs these two commands.
    git("clone", "--quiet", "--no-checkout", url, str(project := tmp_path / "my-avs"))
    git("-C", str(project), "checkout", "--quiet", version)
    shipped = set(git("-C", str(TEMPLATE), "ls-files").split())
    assert set(git("-C", str(project), "ls-files").split()) == shipped | {wheel.name}
    assert all(os.access(script, os.X_OK) for script in (project / ".devkit").rglob("*"))
    assert f"./{wheel.name}[local]" in (project / "requirements.txt").read_text().splitlines()
    calls = [dict(pair.split("=", 1) for pair in words[4:]) for words in commands if words[2:3] == ["call"]]
    assert len([parse_call(json.dumps(pairs)) for pairs in calls]) == 3
    with pytest.raises(ConfigError, match="this command did not write it"):
        template.write_template(project)


def test_a_later_version_of_the_template_keeps_the_earlier_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    installed_from(monkeypatch, None)
    assert template.write_template(tmp_path) == template.write_template(tmp_path) == f"workflow-{__version__}"
    monkeypatch.setattr(template, "__version__", "99")
    template.write_template(tmp_path)
    assert set(git("-C", str(tmp_path), "tag").split()) == {f"workflow-{__version__}", "workflow-99"}
    assert (tmp_path / "requirements.txt").read_bytes() == (TEMPLATE / "requirements.txt").read_bytes()
