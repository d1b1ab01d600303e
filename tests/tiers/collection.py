"""Lists tests without running them."""

import subprocess
import sys
from pathlib import Path


def collect(root: Path, *arguments: str) -> list[str]:
    """Return the IDs of the tests that pytest selects."""
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-p", "no:cacheprovider", *arguments]
    done = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return [line for line in done.stdout.splitlines() if line.startswith("tests/") and "::" in line]
