"""Projects that release 0.6.0 generated keep working, although their templates have been rewritten."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from support.folders import ROOT
from support.system_tools import unavailable

from hourglass.certificate.digests import definition_hash
from hourglass.operations.project.settings import load_project
from hourglass.project.workflow_files import load_workflow

pytestmark = pytest.mark.processes


RELEASE = "dbc3f360313452fc4ca47799a1bc6b71d21f2429"
DEFINITION_HASHES = {
    "price-oracle": "cd0dc60fbe299f995bbb9b7d04c52b1dc8446e1fce2fe7d6552de2b3f1340cfa",
    "security-monitor": "2c7efc0661cc63f673420536e8f893d677886824f5c23fab65db8bc92bfae5d4",
    "yield": "5434c8fe5c9522ac2dd4f4a45c57951868ff5c3216d6a288ed2fea51fe43ff4d",
}
"""The hashes that the release itself compiles. With another hash, upgraded operators would stop serving the project."""


@pytest.fixture
def templates(tmp_path: Path) -> Path:
    archive = subprocess.run(
        ["git", "archive", RELEASE, "hourglass/templates"], cwd=ROOT, capture_output=True
    )
    if archive.returncode:
        unavailable(f"{RELEASE[:7]} is not in this copy's history")
    subprocess.run(["tar", "-x", "--strip-components=1", "-C", tmp_path], input=archive.stdout, check=True)
    return tmp_path / "templates"


@pytest.mark.parametrize("template", DEFINITION_HASHES)
def test_an_earlier_project_compiles_to_the_same_definition(templates: Path, template: str) -> None:
    (spec,) = load_project(templates / template).specs(templates / template)
    assert definition_hash(load_workflow(spec).compile()).hex() == DEFINITION_HASHES[template]


def test_earlier_projects_pass_their_own_workflow_tests(templates: Path) -> None:
    command = [sys.executable, "-m", "pytest", "-q", "-o", "asyncio_mode=auto", "tests/test_workflow.py"]
    with ExitStack() as stack:
        runs = [
            stack.enter_context(
                subprocess.Popen(command, cwd=templates / name, stdout=subprocess.PIPE, text=True)
            )
            for name in DEFINITION_HASHES
        ]
        outputs = [run.communicate()[0] for run in runs]
    assert [run.returncode for run in runs] == [0, 0, 0], "\n".join(outputs)
