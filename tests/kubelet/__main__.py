"""`python -m kubelet [PYTEST ARGUMENTS]`: installs Docker if necessary, then tests the Helm chart on a real kubelet."""

import subprocess
import sys
from pathlib import Path

from containers.engine import engine, is_running
from support.system_tools import CONTAINER_TOOLS, UnavailableError, install, report


def main() -> int:
    """Return pytest's exit code. A machine on which no engine can run fails only in CI."""
    try:
        if not is_running():
            install(CONTAINER_TOOLS)
        with engine():
            command = [sys.executable, "-m", "pytest", str(Path(__file__).parent), *sys.argv[1:]]
            return subprocess.run(command, check=False).returncode
    except UnavailableError as error:
        return report(error)


if __name__ == "__main__":
    sys.exit(main())
