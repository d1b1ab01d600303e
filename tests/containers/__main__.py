"""`python -m containers [PYTEST ARGUMENTS]`: an engine and the images once, then the tests, three files at a time."""

import os
import subprocess
import sys
from pathlib import Path

from containers.engine import BUILT, engine, is_running
from system_tools import CONTAINER_TOOLS, UnavailableError, install, report

HERE = Path(__file__).parent
SIDE_BY_SIDE = ("-n", "3", "--dist", "loadfile", "--no-loadscope-reorder")


def main() -> int:
    """Return pytest's exit code. A machine on which no engine can run fails only in CI."""
    try:
        if not is_running():
            install(CONTAINER_TOOLS)
        with engine():
            subprocess.run([HERE.parents[1] / "deploy" / "build-images"], check=True)
            command = [sys.executable, "-m", "pytest", str(HERE), *SIDE_BY_SIDE, *sys.argv[1:]]
            return subprocess.run(command, env=os.environ | {BUILT: "1"}, check=False).returncode
    except UnavailableError as error:
        return report(error)


if __name__ == "__main__":
    sys.exit(main())
