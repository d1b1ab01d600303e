"""What users install is complete, and says one version wherever it is asked."""

import json
import pkgutil
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from zipfile import ZipFile

import pytest
import yaml
from support.folders import ROOT
from support.machines.wheels import build_wheel, copy_source, package_files
from typer.testing import CliRunner

import hourglass
from hourglass.chain.anvil.installation import INTEGRITY, VERSION
from hourglass.cli.app import app


@pytest.mark.processes
def test_a_wheel_has_every_file_of_the_packages(tmp_path: Path) -> None:
    source = copy_source(tmp_path / "source")
    wheel = build_wheel(source, tmp_path)
    files = set(package_files(source))
    assert len(files) > 300
    with ZipFile(wheel) as packed:
        assert files - set(packed.namelist()) == set()
    assert wheel.name.startswith(f"hourglass_workflow-{hourglass.__version__}-")


@pytest.mark.processes
def test_programs_that_use_the_client_may_have_modules_with_the_names_of_ours(tmp_path: Path) -> None:
    for name in ("agent", "aggregator", "messages"):
        (tmp_path / f"{name}.py").write_text("")
    program = tmp_path / "program.py"
    program.write_text("from hourglass.client import Client, Execution, Registration, Result\n")
    subprocess.run([sys.executable, program], check=True)


@pytest.mark.processes
def test_the_client_loads_no_node_and_loads_the_bus_client_only_to_publish() -> None:
    program = """
import sys
import hourglass.client
assert not {"agent", "aggregator", "nats", "typer", "hourglass.cli"} & sys.modules.keys()
import hourglass.operations.releases.publishing, hourglass.operations.releases.rollback
assert not {"agent", "aggregator", "typer", "hourglass.cli"} & sys.modules.keys()
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_the_command_and_the_chart_have_the_packages_version() -> None:
    assert CliRunner().invoke(app, ["--version"]).stdout == f"{hourglass.__version__}\n"
    chart = yaml.safe_load((ROOT / "deploy" / "helm" / "hourglass" / "Chart.yaml").read_text("utf-8"))
    assert (chart["version"], chart["appVersion"]) == (hourglass.__version__,) * 2


def test_changelog_starts_with_the_package_version() -> None:
    versions = re.findall(r"^## (\d\S*)", (ROOT / "CHANGELOG.md").read_text("utf-8"), re.MULTILINE)
    assert versions[0] == hourglass.__version__


def test_users_get_the_same_anvil_as_a_clone() -> None:
    packages = json.loads((ROOT / "package-lock.json").read_text("utf-8"))["packages"]
    locked = {
        name.removeprefix("node_modules/"): (package["version"], package["integrity"])
        for name, package in packages.items()
        if "anvil" in name
    }
    assert locked == {name: (VERSION, integrity) for name, integrity in INTEGRITY.items()}


SHOWN_BY_DOCS = {
    "hourglass": "Context EarlyStop NoResultError TaskContext Weighed Workflow all_of "
    "any_of approved_by at_time maximum median price_above reducer stake_weighted_median",
    "hourglass.testing.handlers": "agreed context_for",
    "hourglass.testing.network": "memory_network",
    "hourglass.workflow.identifiers": "Address Attempt ChainTime ExecutionId PhaseIndex Tick",
    "hourglass.workflow.phase_payload": "PhasePayload",
    "hourglass.workflow.phases": "PhaseType",
}
"""By module: the names that the documentation of 0.5.0 imports. Programs that follow it keep working."""


@pytest.mark.parametrize("module", SHOWN_BY_DOCS)
def test_names_that_the_docs_have_shown_are_still_there(module: str) -> None:
    found = import_module(module)
    assert [name for name in SHOWN_BY_DOCS[module].split() if not hasattr(found, name)] == []


@pytest.mark.parametrize(
    "name",
    [
        "hourglass.chain.transactions.account.load_account",
        "hourglass.testing.contract_answers",
        "hourglass.testing.price_feed",
        "hourglass.workflow.starting_event.encode_event_payload",
    ],
)
def test_names_that_a_released_manual_mentions_only_in_prose_still_import(name: str) -> None:
    assert pkgutil.resolve_name(name)
