"""Builds this project's wheel outside the checkout."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from support.folders import ROOT

FILES = ("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
BUILD = "import sys; from setuptools import build_meta; build_meta.build_wheel(sys.argv[1])"


def copy_source(folder: Path) -> Path:
    """Copy the files that Git does not ignore into the folder, and return the folder."""
    listed = subprocess.run(FILES, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    for name in filter(None, listed.split("\0")):
        if os.path.lexists(ROOT / name):
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name, follow_symlinks=False)
    return folder


def build_wheel(source: Path, folder: Path) -> Path:
    """Build the wheel into the folder, and return its path."""
    subprocess.run([sys.executable, "-c", BUILD, str(folder)], cwd=source, capture_output=True, check=True)
    (wheel,) = folder.glob("*.whl")
    return wheel


def package_files(source: Path) -> Iterator[str]:
    """Yield the path in the wheel of every file of the packages."""
    for package in ("agent", "aggregator", "hourglass", "messages"):
        for folder, _, names in os.walk(source / package, followlinks=True):
            yield from (str(Path(folder, name).relative_to(source)) for name in names)
