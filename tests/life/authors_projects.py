"""Creates the projects that authors wrote from the manual alone, and runs their lives.

responder/   a lending market's responder of seven phases
escrow/      an escrow for solar power, with two waits
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from support.chain.foundry import COMPILER, forge

from hourglass.operations.project.templates import write_project


def write_service(name, folder, edit=None):
    """Write and compile a project. `edit` is a file, a text in it, and the text's replacement."""
    write_project(folder, "blank")
    source = Path(__file__).with_name(name)
    shutil.copytree(source, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    (folder / "stories.py").replace(folder / "tests/test_life.py")
    if edit is not None:
        file, right, wrong = edit
        text = (folder / file).read_text()
        assert text.count(right) == 1
        (folder / file).write_text(text.replace(right, wrong))
    subprocess.run([forge(), "build"], cwd=folder, env=os.environ | COMPILER, capture_output=True, check=True)


def run_life(folder, **variables):
    """Return the exit code and the output of the project's life, given these environment variables."""
    settings = os.environ | {name: str(value) for name, value in variables.items()}
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", "tests/test_life.py"]
    done = subprocess.run(command, cwd=folder, env=settings, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr
