"""Runs the code of released versions, taken from Git's history."""

import json
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

from support.folders import ROOT
from support.system_tools import unavailable
from support.waiting import TIMEOUT_S

RELEASES = tuple(json.loads((ROOT / "hourglass/chain/released/index.json").read_bytes()))
"""The commits of all releases, oldest first. Freezing a release's builds adds it."""
PACKAGED = (
    "hourglass",
    "agent",
    "aggregator",
    "messages",
    "contracts/src",
    "clients/typescript/src",
    "clients/go/workflow",
    "deploy/devkit",
)


def released_python() -> str:
    """Return the Python of the releases' images, with their libraries. Today's could hide a change of behaviour."""
    python = ROOT / ".setup/released/bin/python"
    if not (ROOT / ".setup/released/ready").exists():
        unavailable("the environment of earlier releases is missing: run `make ready`")
    return str(python)


def releases_since(commit: str) -> tuple[str, ...]:
    return RELEASES[RELEASES.index(commit) :]


def unpack_release(commit: str, folder: Path, also: Sequence[str] = ()) -> Path:
    """Write the release's packages and the paths in `also` into an existing folder, and return that folder."""
    listed = subprocess.run(
        ["git", "ls-tree", "--name-only", commit, *PACKAGED, *also], cwd=ROOT, capture_output=True, text=True
    )
    if listed.returncode:
        unavailable(f"{commit} is not in this copy's history")
    archive = subprocess.check_output(["git", "archive", commit, *listed.stdout.split()], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    return folder


def run_released(code: Path, program: str, *arguments: str | Path) -> str:
    """Run a Python program that imports the unpacked release instead of the checkout. Return its output."""
    check = f"import hourglass; assert hourglass.__file__.startswith({str(code.resolve())!r})\n"
    return subprocess.check_output(
        [released_python(), "-c", check + program, *arguments], cwd=code, text=True
    )


def run_released_command(code: Path, *arguments: str | Path) -> str:
    """Run the unpacked release's `hourglass` command, which must succeed. Return its output."""
    finished = subprocess.run(
        [released_python(), "-m", "hourglass.cli", *arguments],
        stdin=subprocess.DEVNULL,
        cwd=code,
        env={**os.environ, "COLUMNS": "240", "PYTHONPATH": str(code)},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    assert finished.returncode == 0, finished.stdout + finished.stderr
    return finished.stdout


def generate_projects(code: Path, folder: Path) -> list[Path]:
    """Create a project from each template with the release's own `hourglass new`. Return their folders."""
    names = sorted(path.parent.name for path in code.glob("hourglass/templates/*/hourglass.yaml"))
    program = """
import pathlib, sys
for name in sys.argv[2:]:
    from hourglass.cli.project.new import new
    new(pathlib.Path(sys.argv[1], name), name)
"""
    run_released(code, program, folder, *names)
    return [folder / name for name in names]
