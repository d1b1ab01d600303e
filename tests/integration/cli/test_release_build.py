"""`hourglass release build` and `hourglass release verify`."""

import json
import shutil
import subprocess
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from support.cases.release_samples import release, source
from support.cases.wheel_samples import locked, write_wheel
from support.commands import error_message, run

from hourglass.errors import ReleaseError
from hourglass.operations.releases import rehearsal

pytestmark = pytest.mark.processes


WORKFLOW = """\
from hourglass import Context, Workflow
from helper import ANSWER

flow = Workflow("{name}", hosts=["{name}.example.com"], secrets=["API_KEY"])

@flow.immediate(operator_set=1, threshold="67%", timeout="1m")
async def answer(ctx: Context) -> int:
    return ANSWER
"""


@pytest.fixture(autouse=True)
def index(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (folder := tmp_path / "wheels").mkdir()
    monkeypatch.setenv("PIP_INDEX_URL", str(folder))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return folder


def write_project(folder: Path, files: dict[str, str]) -> Path:
    for name, text in {"hourglass.yaml": "workflows: [workflow.py]\n", **files}.items():
        (folder / "author" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "author" / name).write_text(text)
    return folder / "author"


def requirement(*wheels: Path) -> str:
    dependency = locked(*wheels)
    return f"{dependency} " + " ".join(f"--hash=sha256:{sha256}" for sha256 in dependency.hashes) + "\n"


@pytest.fixture
def project(tmp_path: Path) -> Path:
    files = {
        "hourglass.yaml": "workflows: [second.py, 'first:flow']\nrelease:\n  exclude: [notes.txt]\n",
        "first.py": WORKFLOW.format(name="first"),
        "second.py": WORKFLOW.format(name="second"),
        "helper.py": "ANSWER = 42\n",
        "notes.txt": "private",
        "requirements.txt": f"six==1.17.0 --hash=sha256:{'a' * 64}\n",
    }
    (tmp_path / "author").mkdir()
    for name, text in files.items():
        (tmp_path / "author" / name).write_text(text)
    return tmp_path / "author"


def test_another_checkout_rebuilds_the_digest_and_shows_differences(project: Path, tmp_path: Path) -> None:
    checkout = shutil.copytree(project, tmp_path / "reviewer")
    built = json.loads(run("release", "build", "--file", "dist/r.tar", "-o", "json", cwd=project).stdout)
    digest, archive = built["digest"], project / "dist" / "r.tar"
    assert [file["path"] for file in built["files"]] == [
        "first.py",
        "helper.py",
        "hourglass.yaml",
        "second.py",
    ]
    assert len({bytes.fromhex(entry.pop("definition")) for entry in built["workflows"]}) == 2
    assert built["workflows"] == [
        {"name": "first", "spec": "first.py:flow"},
        {"name": "second", "spec": "second.py"},
    ]
    assert (built["hosts"], built["secrets"]) == (["first.example.com", "second.example.com"], ["API_KEY"])
    assert (built["dependencies"][0]["name"], built["size"]) == ("six", archive.stat().st_size)

    same = run("release", "verify", digest, cwd=checkout, LC_ALL="C", TZ="Asia/Tokyo", PYTHONHASHSEED="7")
    assert same.returncode == 0, same.stdout + same.stderr

    (checkout / "helper.py").write_text("open('ran', 'w')\n")
    changed = run("release", "verify", digest, "--bundle", str(archive), cwd=checkout)
    assert changed.returncode == 1
    assert "+ANSWER = 42" in changed.stdout
    assert not (checkout / "ran").exists()


def test_omitted_module_is_rejected(project: Path) -> None:
    (project / "hourglass.yaml").write_text("workflows: [first.py]\nrelease: {exclude: [helper.py]}\n")
    assert "import 'helper.py', which the bundle omits" in error_message(run("release", "build", cwd=project))


def test_output_file_may_not_change_the_next_digest(project: Path) -> None:
    assert "part of the next bundle" in error_message(
        run("release", "build", "--file", "first.py", cwd=project)
    )
    assert (project / "first.py").read_text() == WORKFLOW.format(name="first")


@pytest.mark.parametrize(
    ("spec", "file", "helper", "format"),
    [
        ("desk.flow:workflow", "src/desk/flow.py", "src/desk/__init__.py", 1),
        ("desk:workflow", "src/desk/__init__.py", "src/desk/__init__.py", 1),
        ("desk.oracle.flow:workflow", "desk/oracle/flow.py", "desk/empty.py", 2),
        ("workflow.py", "workflow.py", "src/desk/__init__.py", 2),
    ],
)
def test_usual_layout_builds_and_loads(
    tmp_path: Path, spec: str, file: str, helper: str, format: int
) -> None:
    files = {
        "hourglass.yaml": f"workflows: ['{spec}']\n",
        helper: "",
        str(Path(helper).with_name("prices.py")): "PRICE = b'1'\n",
        file: "from desk.prices import PRICE\nprint('loaded')\n" + source("PRICE"),
    }
    built = run("release", "build", "-o", "json", cwd=write_project(tmp_path, files))
    assert built.returncode == 0, built.stderr
    assert "!" not in built.stderr
    assert json.loads(built.stdout)["format"] == format


@pytest.mark.parametrize(
    ("top", "named"),
    [
        ("import pytest", "'pytest' is neither bundled nor locked"),
        (
            "import pathlib; pathlib.Path(__file__).parent.joinpath('build/Pool.json').read_text()",
            "Pool.json",
        ),
    ],
)
def test_release_that_cannot_load_at_operators_does_not_build(tmp_path: Path, top: str, named: str) -> None:
    folder = write_project(tmp_path, {"workflow.py": f"{top}\n" + source("b''"), "build/Pool.json": "[]"})
    message = error_message(run("release", "build", cwd=folder))
    assert "cannot load the release" in message
    assert named in message


def test_project_with_its_own_agent_module_is_loaded_in_the_sandbox(tmp_path: Path) -> None:
    outside = tmp_path / "outside.txt"
    outside.write_text("")
    top = f"open({str(outside)!r}).close()\n"
    folder = write_project(tmp_path / "project", {"workflow.py": top + source("b''"), "agent.py": ""})
    assert "PermissionError" in error_message(run("release", "build", cwd=folder))


@pytest.mark.parametrize(
    ("rival", "cause"), [("", "agent.releases"), ("print('hello'); raise SystemExit", "exited with 0")]
)
async def test_loader_that_ends_without_a_verdict_gets_a_warning(tmp_path, monkeypatch, rival, cause):
    (tmp_path / "agent.py").write_text(rival)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    warning = await rehearsal.load_bundle(release("", code=source("b''")), None, 1)
    assert "not test-loaded in the sandbox" in warning
    assert cause in warning


async def test_system_without_a_sandbox_hides_the_same_packages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rehearsal, "_load_confined", AsyncMock(return_value=None))
    assert await rehearsal.load_bundle(release("", code="import httpx\n" + source("b''")), None, 1) is None
    with pytest.raises(ReleaseError, match="'pytest' is neither bundled nor locked"):
        await rehearsal.load_bundle(release("", code="import pytest\n" + source("b''")), None, 1)


def test_build_warns_about_what_handlers_lack_and_what_git_ignores(tmp_path: Path, index: Path) -> None:
    helper = """
from pathlib import Path

def work():
    import cloud.locked, cloud.unlocked, units, scipy
    try:
        import optional
    except ImportError:
        pass
    return (Path(__file__).parent / "docs" / "policy.md").read_bytes()
"""
    files = {
        "workflow.py": "import helper\n" + source("helper.work()"),
        "helper.py": helper,
        "unused.py": "import matplotlib\n",
        "docs/policy.md": "",
        ".gitignore": "secrets.yaml\n",
        "secrets.yaml": "api_key: abc\n",
        "pyproject.toml": '[project]\ndependencies = ["units", "scipy"]\n',
        "requirements.txt": "-e .\n"
        + requirement(write_wheel(index, "units", {"units.py": ""}))
        + requirement(write_wheel(index, "cloud_locked", {"cloud/locked/__init__.py": ""})),
    }
    subprocess.run(["git", "init", "-q", folder := write_project(tmp_path, files)], check=True)
    built = run("release", "build", cwd=folder)
    assert built.returncode == 0, built.stderr
    expected = (
        "Git ignores secrets.yaml,",
        "does not lock scipy from",
        "names 'docs/policy.md'",
        "imports cloud.unlocked,",
        "imports scipy,",
    )
    warnings = " ".join(built.stderr.split()).split("! ")[1:]
    for text, warning in zip(expected, warnings, strict=True):
        assert text in warning


def test_requirements_without_a_wheel_for_the_operators_python_get_a_warning(
    tmp_path: Path, index: Path
) -> None:
    files = {
        "hourglass.yaml": "release: {python: '3.10'}\n",
        "workflow.py": source("b''"),
        "requirements.txt": requirement(write_wheel(index, "units", {"units.py": ""}, tag="py311-none-any")),
    }
    built = run("release", "build", cwd=write_project(tmp_path, files))
    assert built.returncode == 0, built.stderr
    assert "no wheel of units==1.0 for Python 3.10" in built.stderr


@pytest.mark.parametrize(
    ("release", "required", "warns"),
    [
        ("{python: '3.11'}", "'>=3.14'", True),
        ("{python: '3.14'}", "'>=3.11'", False),
        ("{}", "'>=3.11'", True),
        ("{}", "'>=3.14'", False),
        ("{}", "'recent'", False),
        ("{}", "3.11", False),
    ],
)
def test_a_build_for_an_older_python_says_what_it_cannot_check(
    tmp_path: Path, release: str, required: str, warns: bool
) -> None:
    files = {
        "hourglass.yaml": f"workflows: [workflow.py]\nrelease: {release}\n",
        "pyproject.toml": f"[project]\nrequires-python = {required}\n",
        "workflow.py": WORKFLOW.format(name="first"),
        "helper.py": "ANSWER = 42\n",
    }
    built = run("release", "build", cwd=write_project(tmp_path, files))
    assert built.returncode == 0, built.stderr
    assert ("cannot check that the code loads" in " ".join(built.stderr.split())) == warns
