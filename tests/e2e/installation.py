"""Installs the package once per test run, with the README's commands, and gives each test a copy."""

import fcntl
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.guides.pages import blocks
from support.machines.wheels import copy_source
from support.waiting import TIMEOUT_S


def split_readme_commands() -> tuple[str, str]:
    """Return the README's installation as one line, and the commands that follow it."""
    (block,) = blocks("README.md", "sh", "## Build your own service")
    create, install, rest = block.split("\n", 2)
    assert install.startswith("pip install "), install
    return f"{create} && {install}", rest


def copy_installation(folder: Path, factory: pytest.TempPathFactory) -> None:
    """Create `.venv` in the folder. Packages that a test adds to it reach no other test."""
    shared, own = _install_once(factory), folder / ".venv"
    shutil.copytree(shared, own, symlinks=True, copy_function=os.link)
    for script in (own / "bin").iterdir():
        if not script.is_symlink() and bytes(shared) in (text := script.read_bytes()):
            script.unlink()
            script.write_bytes(text.replace(bytes(shared), bytes(own)))
            script.chmod(0o755)


def _install_once(factory: pytest.TempPathFactory) -> Path:
    # Each xdist worker has a folder inside that of the run.
    run = factory.getbasetemp().parent if "PYTEST_XDIST_WORKER" in os.environ else factory.getbasetemp()
    folder = run / "installation"
    with (run / "installation.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            _install(folder)
            (folder / "complete").touch()
    return folder / ".venv"


def _install(folder: Path) -> None:
    source = copy_source(folder / "hourglass-workflow")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    finished = subprocess.run(
        ["bash", "-c", split_readme_commands()[0]],
        cwd=folder,
        env=inherited | {"PATH": f"{Path(sys.executable).parent}:{inherited['PATH']}"},
        capture_output=True,
        text=True,
        timeout=5 * TIMEOUT_S,
        check=False,
    )
    assert finished.returncode == 0, finished.stdout + finished.stderr
    # The installed package must work without its source.
    shutil.rmtree(source)
