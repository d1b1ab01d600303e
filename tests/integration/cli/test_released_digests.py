"""`hourglass release verify` accepts the digests that each release's own code builds, and no changed source."""

import json
import shutil
from contextlib import chdir
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from support.commands import run
from support.released_code import generate_projects, releases_since, run_released, unpack_release
from typer.testing import CliRunner

from hourglass.certificate.digests import definition_hash
from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.operations.releases.building import build_project, definition_to_register
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.releases.bundle import open_bundle, pack_bundle
from hourglass.releases.manifest import Dependency
from hourglass.workflow.release import with_release

pytestmark = pytest.mark.processes


V6, V7 = "dbc3f360", "2766dd98"
BUILD = """
import os, pathlib, sys
import hourglass.releases.build
try:
    from hourglass.cli.release.building import build_project
except ImportError:
    from hourglass.operations.releases.building import build_project
for folder in map(pathlib.Path, sys.argv[1:]):
    if os.fork() == 0:  # the projects' modules have the same names
        folder.with_suffix(".tar").write_bytes(build_project(folder).data)
        os._exit(0)
    assert os.wait()[1] == 0, folder
"""
WORKFLOW = """
from hourglass import Context, Workflow

flow = Workflow("desk")

@flow.immediate(operator_set=1, threshold="67%", timeout="1m")
async def answer(ctx: Context) -> int:
    from helper import ANSWER
    return ANSWER
"""
HASH = "a" * 64
UV_LOCK = f"""
version = 1
[[package]]
name = "desk"
source = {{ virtual = "." }}
dependencies = [{{ name = "six" }}]
[[package]]
name = "six"
version = "1.17.0"
source = {{ registry = "https://index.example/simple" }}
wheels = [{{ path = "six-1.17.0-py3-none-any.whl", hash = "sha256:{HASH}" }}]
"""
PYLOCK = f"""
lock-version = "1.0"
environments = ["sys_platform == 'darwin'"]
[[packages]]
name = "six"
version = "1.17.0"
marker = "( os_name=='posix' )"
wheels = [{{ path = "six-1.17.0-py3-none-any.whl", hashes = {{ sha256 = "{HASH}" }} }}]
"""
PLAIN = {
    "hourglass.yaml": "workflows: [workflow.py]\n",
    "workflow.py": WORKFLOW,
    "helper.py": "ANSWER = 42\n",
}
SOURCES = {
    "uv": {"uv.lock": UV_LOCK},
    "macos": {"uv.lock": "supported-markers = [\"sys_platform == 'darwin'\"]" + UV_LOCK},
    "git": {"uv.lock": UV_LOCK.replace("registry", "git")},
    "pylock": {"pylock.toml": PYLOCK},
    "exported": {"uv.lock": UV_LOCK, "requirements.txt": f"six==1.16.0 --hash=sha256:{HASH}\n"},
    "tool-settings": {"uv.toml": "", "data/PIP.conf": ""},
    "import-roots": {"hourglass.yaml": "workflows: [flows/desk.py]\n", "flows/desk.py": WORKFLOW},
    "section-name": {"hourglass.yaml": "contracts: {\nfeeds: [Feed]\n}\n"},
    "funding": {"hourglass.yaml": "workflows: [workflow.py]\nfunding: {}\n"},
    "chains": {"workflow.py": WORKFLOW.replace('"desk"', '"desk", chains=[1]')},
}
CASES = [
    (V6, "uv", "0.6.0", ["unused_lock"]),
    (V6, "git", "0.6.0", ["unused_lock"]),
    (V6, "pylock", "0.6.0", ["unused_lock"]),
    (V6, "exported", "0.7.0", ["unused_lock", "dependency_code"]),
    (V6, "tool-settings", "0.6.0", []),
    (V6, "import-roots", "0.6.0", []),
    (V6, "section-name", "0.6.0", []),
    (V7, "macos", "0.7.0", ["dependency_code"]),
    (V7, "pylock", "0.7.0", ["dependency_code"]),
    (V7, "tool-settings", "0.7.0", []),
    (V7, "import-roots", "0.7.0", []),
    (V7, "funding", "0.7.0", ["deployment_settings"]),
    (V7, "chains", "0.7.0", []),
]


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with each release's projects, and their bundles beside them."""
    root = tmp_path_factory.mktemp("built")
    for release in releases_since(V6):
        code = unpack_release(release, tmp_path_factory.mktemp(release))
        folders = [root / release / name for commit, name, *_ in CASES if commit == release]
        for folder in folders:
            for path, text in (PLAIN | SOURCES[folder.name]).items():
                (folder / path).parent.mkdir(parents=True, exist_ok=True)
                (folder / path).write_text(text)
        run_released(code, BUILD, *folders, *generate_projects(code, root / release / "templates"))
    return root


def verify(folder: Path, archive: Path, *, with_bundle: bool = False) -> Any:
    options = ("--bundle", str(archive)) if with_bundle else ()
    words = "release", "verify", sha256(archive.read_bytes()).hexdigest(), *options, "-o", "json"
    with chdir(folder), fresh_imports(folder, LOCAL_CHAIN):
        done = CliRunner().invoke(app, words, catch_exceptions=False)
    assert done.stdout, done.stderr
    outcome = json.loads(done.stdout)
    assert done.exit_code == (0 if outcome["matches"] else 1)
    return outcome


@pytest.mark.parametrize(
    ("release", "name", "rules", "gaps"), CASES, ids=[f"{case[0]}-{case[1]}" for case in CASES]
)
def test_unchanged_source_matches_and_the_gaps_are_listed(
    built: Path, release: str, name: str, rules: str, gaps: list[str]
) -> None:
    folder = built / release / name
    outcome = verify(folder, folder.with_suffix(".tar"))
    assert (outcome["matches"], outcome["digest"], outcome["rules"]) == (True, outcome["expected"], rules)
    assert [gap["code"] for gap in outcome["not_covered"]] == [*gaps, "omitted_files"]


@pytest.mark.parametrize("release", releases_since(V6))
def test_every_released_template_matches(built: Path, release: str) -> None:
    archives = sorted((built / release / "templates").glob("*.tar"))
    assert archives
    assert [
        archive.stem for archive in archives if not verify(archive.with_suffix(""), archive)["matches"]
    ] == []


def test_the_text_names_the_earlier_rules_and_the_ignored_lock(built: Path) -> None:
    archive = built / V6 / "uv.tar"
    digest = sha256(archive.read_bytes()).hexdigest()
    done = run("release", "verify", digest, "--bundle", str(archive), cwd=built / V6 / "uv")
    assert done.returncode == 0
    assert all(word in done.stdout for word in ("0.6.0", "uv.lock", "secrets"))


@pytest.mark.parametrize("lock", [UV_LOCK, "["], ids=["valid", "broken"])
def test_a_lock_that_was_added_after_the_release_gets_a_warning(tmp_path, lock):
    """Such a release cannot be told from one that 0.6.0 built."""
    for path, text in PLAIN.items():
        (tmp_path / path).write_text(text)
    command = "release", "verify", build_project(tmp_path).digest.hex(), "-o", "json"
    assert run(*command, cwd=tmp_path).stderr == ""
    (tmp_path / "uv.lock").write_text(lock)
    done = run(*command, cwd=tmp_path)
    assert json.loads(done.stdout)["rules"] == "0.6.0"
    assert all(words in done.stderr for words in ("Warning:", "uv.lock", "no packages"))


@pytest.mark.parametrize(
    ("release", "name", "path", "text"),
    [
        (V6, "uv", "helper.py", "ANSWER = 43\n"),
        (V6, "git", "helper.py", "ANSWER = 43\n"),
        (V6, "tool-settings", "uv.toml", "offline = true\n"),
        (V7, "macos", "uv.lock", UV_LOCK.replace(HASH, "b" * 64)),
        (V7, "macos", "uv.lock", "["),
    ],
    ids=["code", "code beside an unusable lock", "formerly bundled file", "hash", "broken lock"],
)
def test_changed_source_matches_by_no_rules(
    built: Path, tmp_path: Path, release: str, name: str, path: str, text: str
) -> None:
    folder = shutil.copytree(built / release / name, tmp_path / name)
    (folder / path).write_text(text)
    outcome = verify(folder, built / release / f"{name}.tar", with_bundle=True)
    assert (outcome["matches"], outcome["not_covered"]) == (False, [])
    assert outcome["diff"]


async def test_registering_unchanged_source_keeps_its_earlier_release(built, tmp_path, monkeypatch):
    folder = shutil.copytree(built / V6 / "uv", tmp_path / "uv")
    monkeypatch.chdir(folder)
    local = load_workflow(str(folder / "workflow.py")).compile()
    released = with_release(local, sha256((built / V6 / "uv.tar").read_bytes()).digest())
    latest = SimpleNamespace(version=1, definition=released, definition_hash=definition_hash(released))
    network = SimpleNamespace(latest_workflow=AsyncMock(return_value=latest)), SimpleNamespace(releases=None)
    warnings = []
    assert await definition_to_register(*network, bytes(20), local, warnings.append) == released
    assert ["uv.lock" in warning for warning in warnings] == [True]

    (folder / "helper.py").write_text("ANSWER = 43\n")
    with pytest.raises(ConfigError) as caught:
        await definition_to_register(*network, bytes(20), local, warnings.append)
    assert caught.value.reason is Reason.RELEASE_DIFFERS


def test_a_bundle_cannot_add_a_dependency_that_the_source_lacks(built: Path, tmp_path: Path) -> None:
    data = (built / V6 / "uv.tar").read_bytes()
    bundle = open_bundle(data, sha256(data).digest())
    manifest = replace(bundle.manifest, dependencies=(Dependency("other", "1.0", (HASH,)),))
    (archive := tmp_path / "other.tar").write_bytes(pack_bundle(manifest, bundle.files).data)
    assert not verify(built / V6 / "uv", archive, with_bundle=True)["matches"]
