"""A bundle of release 0.9.0 keeps its compiler's faults on today's agent, and the next build corrects them."""

import asyncio
import json
import shutil
from pathlib import Path
from typing import NamedTuple

import pytest
from support.cases import bundle_branches
from support.folders import ROOT
from support.released_code import RELEASES, run_released, unpack_release
from support.system_tools import unavailable

from agent.performers.probe import probe_sandbox
from hourglass.errors import ConfigError
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.releases.build import build_bundle
from hourglass.releases.bundle import Bundle, digest_of, open_bundle
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.verification import verify_source
from hourglass.workflow.rules import pin_rules

pytestmark = [pytest.mark.processes, pytest.mark.gate, pytest.mark.timeout(300)]

VERSION_0_9 = next(commit for commit in RELEASES if commit.startswith("e86bcb3c"))
FAULTS = {
    "lost_join": ("join", [False] * 4, [True] * 4),
    "lost_arm": ("join", [False, True, True, True], [True] * 4),
    "signed": ("act", [True, True, True, False, True], [True, True, True, False, False]),
    "bool_function": ("act", [False] * 4, [False, False, True, True]),
}
"""The faulty phase of each workflow, and whether it runs for each value: in 0.9.0, and after the correction."""
PARSE_MANIFEST = """
import sys
from hourglass.errors import ReleaseError
from hourglass.releases.manifest import Manifest
try:
    Manifest.decode(sys.argv[1].encode())
except ReleaseError as error:
    print(error.reason.code)
"""


class Release(NamedTuple):
    bundle: Bundle
    executions: list[list[str]]


@pytest.fixture(scope="module")
def code(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_release(VERSION_0_9, tmp_path_factory.mktemp("code"))


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    source, folder = (
        ROOT / "tests/support/projects/earlier_faults",
        tmp_path_factory.mktemp("run") / "project",
    )
    shutil.copytree(source, folder, ignore=shutil.ignore_patterns("__pycache__"))
    (folder / "hourglass.yaml").write_text("dev: {}\n")
    return folder


@pytest.fixture(scope="module")
def released(code: Path, project: Path) -> dict[str, Release]:
    """The bundles of 0.9.0, each with the phases that run on that release's agent."""
    try:
        asyncio.run(probe_sandbox())
    except ConfigError as error:
        unavailable(f"needs the sandbox: {error.detail}")
    program = f"import runpy; runpy.run_path({bundle_branches.__file__!r})['main']()"
    outcomes = json.loads(run_released(code, program, project, *FAULTS, "right"))
    return {
        name: Release(open_bundle(data := bytes.fromhex(text), digest_of(data)), executions)
        for name, (text, executions) in outcomes.items()
    }


def build(project: Path, name: str) -> Bundle:
    with fresh_imports(project, LOCAL_CHAIN):
        return build_bundle(project, [f"{name}.py"])


def run_today(project: Path, name: str, bundle: Bundle) -> list[list[str]]:
    pin_rules(bundle.manifest.applied_rules)
    try:
        with fresh_imports(project, LOCAL_CHAIN):
            definition = load_workflow(str(project / f"{name}.py")).compile()
    finally:
        pin_rules(None)
    # Loading fails unless the definition's hash is the one that the bundle's builder wrote into the manifest.
    return asyncio.run(bundle_branches.run_bundle(bundle.data, definition, bundle_branches.values_for(name)))


@pytest.mark.parametrize("name", FAULTS)
def test_a_published_bundle_keeps_its_definition_and_its_fault(released, project: Path, name: str) -> None:
    (phase, earlier, _), (bundle, executions) = FAULTS[name], released[name]
    assert [phase in execution for execution in executions] == earlier
    assert run_today(project, name, bundle) == executions


@pytest.mark.parametrize("name", FAULTS)
def test_todays_build_is_corrected_and_0_9_0_rejects_it(
    released, code: Path, project: Path, name: str
) -> None:
    (phase, _, corrected), bundle = FAULTS[name], build(project, name)
    manifest = bundle.manifest.encode().decode()
    assert (json.loads(manifest)["format"], json.loads(manifest)["rules"]) == (3, 1)
    assert [phase in execution for execution in run_today(project, name, bundle)] == corrected
    assert run_released(code, PARSE_MANIFEST, manifest).strip() == "bundle_format_unsupported"


def test_source_that_needs_no_correction_keeps_its_format_and_digest(released, project: Path) -> None:
    bundle = build(project, "right")
    assert (bundle.manifest.format, bundle.digest) == (1, released["right"].bundle.digest)


@pytest.mark.parametrize("has_manifest", [False, True])
@pytest.mark.parametrize("name", FAULTS)
def test_the_source_verifies_the_earlier_and_the_corrected_bundle(
    released, project: Path, name: str, has_manifest: bool
) -> None:
    for bundle in (released[name].bundle, build(project, name)):
        manifest = bundle.manifest if has_manifest else None
        with fresh_imports(project, LOCAL_CHAIN):
            check = verify_source(project, bundle.digest, [f"{name}.py"], ReleaseConfig(), manifest)
        assert (check.matches, check.bundle.data) == (True, bundle.data)
