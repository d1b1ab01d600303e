"""`workflow validate` rejects what the deploying commands reject without a chain, and nothing else."""

import json
import shutil
from pathlib import Path

import pytest
from earlier_templates import write_earlier_project
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.templates import templates, write_project
from hourglass.project.contract_addresses import LOCAL_CHAIN, unrecorded_lookups, write_addresses
from hourglass.project.workflow_files import fresh_imports
from hourglass.workflow.identifiers import Address

CALL = "      - $Target.performUpkeep(bytes)\n"
ADDRESS = Address(b"\x70" * 20)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (folder := tmp_path / "service").mkdir()
    monkeypatch.chdir(folder)
    return folder


def edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def validate(folder: Path, *spec: str) -> tuple[int, dict[str, str]]:
    """Return the exit code, and the text of each rule's findings."""
    with fresh_imports(folder, LOCAL_CHAIN), unrecorded_lookups():
        ran = CliRunner().invoke(app, ["workflow", "validate", *spec, "-o", "json"], catch_exceptions=False)
    report, texts = json.loads(ran.stdout), dict[str, str]()
    for finding in (each for part in (report, *report["phases"]) for each in part["findings"]):
        texts[finding["rule"]] = texts.get(finding["rule"], "") + finding["text"]
    return ran.exit_code, texts


@pytest.mark.soak
@pytest.mark.parametrize("template", templates())
@pytest.mark.parametrize("is_earlier", [False, True])
def test_an_unedited_project_has_no_finding(folder: Path, template: str, is_earlier: bool) -> None:
    (write_earlier_project if is_earlier and template != "depeg-guard" else write_project)(folder, template)
    code, texts = validate(folder)
    assert (code, texts.keys() & {"invalid_project", "not_compiled", "doubtful_term"}) == (0, set())


@pytest.mark.parametrize(
    ("template", "old", "new", "cause"),
    [
        ("price-oracle", "10%/5m", "10/5m", "`max_change` 10/5m"),
        ("keeper", "    calls:", "    gas_limit: 500000\n    calls:", "Consumer("),
        ("keeper", "Target: [Auctions]", "Target: [Auction]", "has no Auction"),
        ("keeper", "funding:", "release: {exclude: [abi]}\nfunding:", "which the bundle omits"),
        ("keeper", "funding:", "fundin:", "fundin"),
        ("keeper", "funding:", "workflows: [missing.py]\nfunding:", "missing.py"),
        ("price-oracle", "markets.py,", "markets.py, operator_sets: [2],", "would reject the workflow"),
        ("blank", "delay: 2d", "operator_sets: [2]", "would reject the workflow"),
    ],
)
def test_a_project_that_cannot_be_deployed_is_invalid(
    folder: Path, template: str, old: str, new: str, cause: str
) -> None:
    write_project(folder, template)
    edit(folder / "hourglass.yaml", old, new)
    code, texts = validate(folder)
    assert (code, cause in texts["invalid_project"]) == (1, True), texts


def test_a_malformed_address_on_any_chain_is_an_error_from_another_folder(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_project(folder, "blank")
    (folder / "addresses.json").write_text('{"1": {"Token": "0x12"}}')
    monkeypatch.chdir(folder.parent)
    code, texts = validate(folder, "service/workflow.py")
    assert (code, list(texts)) == (1, ["invalid_project"])


def test_a_contract_that_is_not_compiled_is_only_reported(folder: Path) -> None:
    write_project(folder, "keeper")
    shutil.rmtree(folder / "out")
    code, texts = validate(folder)
    assert (code, "Auctions" in texts["not_compiled"]) == (0, True)


def test_a_forwarder_without_a_phase_is_an_error_unless_a_real_network_has_it(folder: Path) -> None:
    write_project(folder, "depeg-guard")
    edit(folder / "hourglass.yaml", "stand_ins:", "  Retired: {calls: [$Pool.pause()]}\nstand_ins:")
    write_addresses(folder, LOCAL_CHAIN, {"Retired": ADDRESS})
    assert validate(folder)[0] == 1
    write_addresses(folder, 1, {"Retired": ADDRESS})
    assert validate(folder)[0] == 0


@pytest.mark.soak
@pytest.mark.parametrize(("count", "code"), [(195, 0), (196, 1)])
def test_the_stated_limit_of_calls_with_a_fixed_argument_is_exact(
    folder: Path, count: int, code: int
) -> None:
    write_project(folder, "keeper")
    calls = "".join(f"      - $Target.accrue(uint256): [{number}]\n" for number in range(count - 1))
    edit(folder / "hourglass.yaml", CALL, CALL + calls)
    assert validate(folder)[0] == code


def test_a_huge_list_of_calls_is_rejected_before_the_file_is_parsed(folder: Path) -> None:
    (folder / "hourglass.yaml").write_text("contracts:\n  Forwarder:\n    calls:\n" + CALL * 100_000 + "{")
    with pytest.raises(ConfigError, match=r"100,000 entries.*234"):
        load_project(folder)


def test_calls_in_comments_and_in_other_lists_do_not_add_up(folder: Path) -> None:
    forwarders = "".join(f"  {name}:\n    calls:\n" + (CALL + f"#{CALL}") * 160 for name in "AB")
    (folder / "hourglass.yaml").write_text("contracts:\n" + forwarders)
    assert list(load_project(folder).contracts) == ["A", "B"]
