"""`workflow validate` rejects what the deploying commands reject without a chain, and nothing else."""

import json
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from earlier_templates import write_earlier_project, write_fixed_call_monitor_project
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.operations.project.artifacts import awaits_compiler
from hourglass.operations.project.preflight import check_project
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.templates import templates, write_project
from hourglass.project.contract_addresses import LOCAL_CHAIN, unrecorded_lookups, write_addresses
from hourglass.project.fresh_imports import fresh_imports
from hourglass.workflow.identifiers import Address

CALL = "      - $Target.performUpkeep(bytes)\n"
FAR = """destination_contracts:
  %s: {contract: GuardedFixedCall, subscription: {max_result_age: 1h, phase_index: 0}, target: %s, data: "0x"}
"""
ADDRESS = Address(b"\x70" * 20)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (folder := tmp_path / "service").mkdir()
    monkeypatch.chdir(folder)
    return folder


def edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def append(file: Path, text: str) -> None:
    file.write_text(file.read_text() + text)


def validate(folder: Path, *spec: str, chain_id: int = LOCAL_CHAIN) -> tuple[int, dict[str, str]]:
    """Return the exit code, and the text of each rule's findings."""
    with fresh_imports(folder, chain_id), unrecorded_lookups():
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
        ("blank", "workflow: service", "workflow: other", "There is no workflow 'other'"),
        (
            "price-oracle",
            "contracts:",
            "  Far: {policy: Policy, chains: [8453]}\ncontracts:",
            "on chain 8453",
        ),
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


def test_a_live_project_with_its_target_on_two_chains_is_valid(folder: Path) -> None:
    write_project(folder, "security-monitor")
    append(folder / "hourglass.yaml", FAR % ("FarGuard", "$Vault"))
    write_addresses(folder, 1, {"Vault": ADDRESS})
    write_addresses(folder, 8453, {"Vault": ADDRESS, "FarGuard": ADDRESS})
    assert validate(folder)[0] == 0


def test_a_command_checks_only_the_section_that_it_deploys(folder: Path) -> None:
    write_project(folder, "security-monitor")
    append(folder / "hourglass.yaml", FAR % ("Guard", "$FarVault"))
    project = replace(ResolvedProject.offline(folder), is_local=True)
    check_project(project, project.config.all_contracts, ("Guard", "Vault"), print)
    with pytest.raises(ConfigError, match="FarVault"):
        check_project(project, project.config.destination_contracts, ("Guard",), print)


def test_a_malformed_address_on_another_chain_stops_no_deployment(folder: Path) -> None:
    write_project(folder, "keeper")
    (folder / "hourglass.yaml").write_text("contracts: {Late: [Auctions, $Token]}")
    (folder / "addresses.json").write_text(
        json.dumps({"1": {"Token": str(ADDRESS)}, "5": {"Token": "later"}})
    )
    warnings: list[str] = []
    project = ResolvedProject.offline(folder)
    check_project(project, project.config.contracts, ("Late",), warnings.append)
    assert warnings == []


@pytest.mark.parametrize("spec", ["workflow.py", "first.py"])
def test_an_excluded_helper_is_an_error(folder: Path, spec: str) -> None:
    write_project(folder, "blank")
    (folder / "first.py").write_text((folder / "workflow.py").read_text())
    (folder / "helpers.py").write_text("LIMIT = 1\n")
    append(folder / "workflow.py", "import helpers\n")
    append(folder / "hourglass.yaml", "release: {exclude: [helpers.py]}\n")
    code, texts = validate(folder, spec)
    assert (code, "helpers.py" in texts["invalid_project"]) == (1, True)


def test_an_import_that_is_not_locked_is_an_error(folder: Path) -> None:
    write_project(folder, "blank")
    append(folder / "workflow.py", "import pytest\n")
    code, texts = validate(folder)
    assert (code, "pytest, which is neither bundled nor locked" in texts["invalid_project"]) == (1, True)


@pytest.mark.parametrize(("locked", "code"), [("six", 1), ("pytest", 0)])
def test_an_import_is_compared_with_a_lock_that_is_not_installed(
    folder: Path, locked: str, code: int
) -> None:
    write_project(folder, "blank")
    append(folder / "workflow.py", "import pytest\n")
    (folder / "requirements.txt").write_text(f"{locked}==1.0 --hash=sha256:{'0' * 64}\n")
    found, texts = validate(folder)
    assert (found, "neither bundled nor locked" in texts.get("invalid_project", "")) == (code, bool(code))


def test_a_bundles_error_is_a_warning_if_operators_may_run_local_files(folder: Path) -> None:
    write_project(folder, "blank")
    (folder / "elsewhere.txt").symlink_to(folder.parent)
    assert validate(folder)[0] == 1
    write_addresses(folder, 1, {"Policy": ADDRESS})
    code, texts = validate(folder)
    assert (code, "symbolic link" in texts["invalid_project"]) == (0, True)
    append(folder / "hourglass.yaml", "release: {}\n")
    assert validate(folder)[0] == 1


def test_a_name_that_only_a_local_chain_defines_gets_a_warning_unless_it_is_a_mock(folder: Path) -> None:
    write_fixed_call_monitor_project(folder)
    write_addresses(folder, LOCAL_CHAIN, {"Old": ADDRESS, "Vault": ADDRESS})
    assert "local_address" not in validate(folder)[1]
    edit(folder / "hourglass.yaml", "target: $Vault", "target: $Old")
    code, texts = validate(folder)
    assert (code, "$Old" in texts["local_address"]) == (0, True)
    write_addresses(folder, 1, {"Old": ADDRESS})
    assert "local_address" not in validate(folder)[1]


def test_a_forwarders_error_is_not_repeated_and_hides_no_other(folder: Path) -> None:
    write_project(folder, "keeper")
    edit(folder / "hourglass.yaml", CALL, "      - $Target.other()\n")
    texts = validate(folder)[1]
    assert ("wrong_forwarder" in texts, "invalid_project" in texts) == (True, False)
    edit(folder / "hourglass.yaml", "Target: [Auctions]", "Target: [Auction]")
    assert "has no Auction" in validate(folder)[1]["invalid_project"]


@pytest.mark.parametrize(("line", "cause"), [("def (", "SyntaxError"), ("import missing", "'missing'")])
def test_a_workflow_that_does_not_load_is_a_finding(folder: Path, line: str, cause: str) -> None:
    write_project(folder, "blank")
    append(folder / "workflow.py", line)
    code, texts = validate(folder, "workflow.py")
    assert (code, cause in texts["invalid_project"]) == (1, True)
    with pytest.raises(ConfigError, match="no such file"):
        validate(folder, "misspelled.py")


@pytest.mark.soak
@pytest.mark.network
def test_dev_shows_a_doubtful_term_although_it_rejects_the_project(folder: Path) -> None:
    write_project(folder, "keeper")
    edit(folder / "hourglass.yaml", CALL, CALL + "      - $Target.pauze()\n")
    edit(folder / "hourglass.yaml", "funding:", "  Late: [Missing]\nfunding:")
    command = [str(Path(sys.executable).with_name("hourglass")), "dev"]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (ran.returncode, "pauze" in ran.stdout + ran.stderr, "Missing" in ran.stderr) == (2, True, True), (
        ran
    )


def test_another_workflows_missing_address_is_one_warning_and_hides_no_error(folder: Path) -> None:
    write_project(folder, "keeper")
    code = (folder / "workflow.py").read_text()
    (folder / "second.py").write_text(code.replace('"service"', '"second"').replace('"Forwarder"', '"Later"'))
    file = folder / "hourglass.yaml"
    edit(file, "{delay: 2d}", "{workflow: service}\n  Second: {workflow: second.py}")
    edit(file, "stand_ins:", f"  Later:\n    calls:\n{CALL}workflows: [workflow.py, second.py]\nstand_ins:")
    names = "Target", "Policy", "Forwarder"
    write_addresses(folder, 1, {name: Address(bytes([n]) * 20) for n, name in enumerate(names, 0x70)})
    found, texts = validate(folder, "workflow.py", chain_id=1)
    assert (found, texts["invalid_project"].count("no address of 'Later'")) == (0, 1), texts
    assert validate(folder, "second.py", chain_id=1)[0] == 1
    edit(file, "[Auctions]", "[Auction]")
    assert validate(folder, "workflow.py", chain_id=1)[0] == 1


def test_any_payload_needs_starters_unless_the_policy_may_have_got_some(folder: Path) -> None:
    write_fixed_call_monitor_project(folder)
    edit(folder / "hourglass.yaml", "max_result_age: 1h", "max_result_age: 1h, payload_hash: $any_payload")
    write_addresses(folder, LOCAL_CHAIN, {"Policy": ADDRESS})
    code, texts = validate(folder)
    assert (code, "`list_starters: true`" in texts["invalid_project"]) == (1, True)
    write_addresses(folder, 1, {"Policy": ADDRESS})
    assert validate(folder)[0] == 0
    (folder / "addresses.json").unlink()
    edit(folder / "hourglass.yaml", "delay: 2d", "list_starters: true")
    assert validate(folder)[0] == 0


@pytest.mark.parametrize(
    ("setting", "code"), [("", 0), ("funding: {deposit: 1 ether}", 1), ("release: {}", 1)]
)
def test_a_release_needs_the_default_workflow_file(folder: Path, setting: str, code: int) -> None:
    write_project(folder, "blank")
    (folder / "workflow.py").rename(folder / "oracle.py")
    (folder / "hourglass.yaml").write_text(setting or "{}")
    found, texts = validate(folder, "oracle.py")
    assert (found, "workflow.py" in texts.get("invalid_project", "")) == (code, bool(code))


def test_a_tiny_stake_is_an_error_until_the_policy_is_deployed(folder: Path) -> None:
    write_project(folder, "keeper")
    edit(folder / "workflow.py", "threshold=", "required_stake=100, threshold=")
    code, texts = validate(folder)
    assert (code, "only 100 wei" in texts["invalid_project"]) == (1, True)
    write_addresses(folder, 1, {"Policy": ADDRESS})
    assert validate(folder)[0] == 0


@pytest.mark.parametrize(
    ("path", "awaits"),
    [("abi/A.json", False), ("A.json:A", False), ("artifacts/A.json", True), ("made/A.sol/A.json", True)],
)
def test_only_a_path_in_an_output_folder_awaits_a_compiler(folder: Path, path: str, awaits: bool) -> None:
    (folder / "foundry.toml").write_text('[profile.default]\nout = "made"\n')
    assert awaits_compiler(folder, path) == awaits


def test_an_optional_import_need_not_be_locked(folder: Path) -> None:
    write_project(folder, "blank")
    for handler in ("except Exception", "except"):
        append(folder / "workflow.py", f"try:\n    import pytest\n{handler}:\n    pass\n")
    append(
        folder / "workflow.py",
        "import contextlib\nwith contextlib.suppress(ImportError):\n    import pytest\n",
    )
    code, texts = validate(folder)
    assert (code, texts.get("invalid_project")) == (0, None)
