"""Creates the project of a lending market's responder, which has seven phases and a contract of its own."""

import os
import shutil
import subprocess
from pathlib import Path

from support.chain.foundry import COMPILER, forge

from hourglass.operations.project.templates import write_project

SOURCE = Path(__file__).with_name("responder")


def write_responder(folder, edit=None):
    """Write and compile the project. `edit` is a file, a text in it, and the text's replacement."""
    write_project(folder, "blank")
    shutil.copytree(SOURCE, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    (folder / "stories.py").replace(folder / "tests/test_life.py")
    if edit is not None:
        file, right, wrong = edit
        text = (folder / file).read_text()
        assert text.count(right) == 1
        (folder / file).write_text(text.replace(right, wrong))
    subprocess.run([forge(), "build"], cwd=folder, env=os.environ | COMPILER, capture_output=True, check=True)
