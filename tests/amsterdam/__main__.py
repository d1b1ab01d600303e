"""`python -m amsterdam [PYTEST ARGUMENTS]`: builds geth and a chain with the fork's rules, then runs their tests."""

import shutil
import subprocess
import sys
from pathlib import Path

from support.system_tools import UnavailableError, report

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
NODE = Path(".setup") / "amsterdam-node"


def main() -> int:
    """Return the exit code of make or pytest. Without Go, the run fails only in CI."""
    if shutil.which("go") is None:
        return report(UnavailableError(f"the Amsterdam fork's rules need Go, to build {HERE / 'node'}"))
    built = subprocess.run(["make", "--no-print-directory", str(NODE), ".setup/geth"], cwd=ROOT, check=False)
    if built.returncode:
        return built.returncode
    return subprocess.run([sys.executable, "-m", "pytest", str(HERE), *sys.argv[1:]], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
