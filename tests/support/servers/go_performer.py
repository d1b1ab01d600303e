"""Builds the example performer in clients/go."""

import shutil
import subprocess
from pathlib import Path

from support.system_tools import unavailable

ROOT = Path(__file__).parents[3]
GO_MODULE = ROOT / "clients" / "go"
TARGET = ".setup/go-performer"


def require_go() -> None:
    """Skip the test if Go is not installed, or fail it in CI."""
    if shutil.which("go") is None:
        unavailable("the Go package's tests need Go 1.27 or later")


def build_go_performer() -> Path:
    """Return the example's binary, which takes `-port PORT`. It is rebuilt only if its source has changed."""
    require_go()
    subprocess.run(["make", "--silent", TARGET], cwd=ROOT, check=True)
    return ROOT / TARGET
