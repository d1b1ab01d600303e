"""`hourglass release build` and `hourglass release verify`."""

import json
import shutil
from pathlib import Path

import pytest
from commands import refusal, run

WORKFLOW = """\
from hourglass import Context, Workflow
from helper import ANSWER

flow = Workflow("{name}", hosts=["{name}.example.com"], secrets=["API_KEY"])

@flow.immediate(operator_set=1, threshold="67%", timeout="1m")
async def answer(ctx: Context) -> int:
    return ANSWER
"""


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
    assert "import 'helper.py', which the bundle omits" in refusal(run("release", "build", cwd=project))


def test_output_file_may_not_change_the_next_digest(project: Path) -> None:
    assert "part of the next bundle" in refusal(run("release", "build", "--file", "first.py", cwd=project))
    assert (project / "first.py").read_text() == WORKFLOW.format(name="first")
