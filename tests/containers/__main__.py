"""`python -m containers [PYTEST ARGUMENTS]`: start an engine and build the images once, then run the tests.

`python -m containers --images` only builds the images. A later run skips the build if IMAGES_ARE_BUILT is set.
"""

import os
import subprocess
import sys
from pathlib import Path

from containers.engine import BUILD_IMAGES, IMAGES_BUILT_VARIABLE, engine, is_running
from support.system_tools import CONTAINER_TOOLS, UnavailableError, install, report

HERE = Path(__file__).parent


def main() -> int:
    """Return pytest's exit code. A machine on which no engine can run fails only in CI."""
    try:
        if not is_running():
            install(CONTAINER_TOOLS)
        with engine():
            if IMAGES_BUILT_VARIABLE not in os.environ:
                subprocess.run([BUILD_IMAGES], check=True)
            if sys.argv[1:] == ["--images"]:
                return 0
            command = [sys.executable, "-m", "pytest", str(HERE), *sys.argv[1:]]
            return subprocess.run(
                command, env=os.environ | {IMAGES_BUILT_VARIABLE: "1"}, check=False
            ).returncode
    except UnavailableError as error:
        return report(error)


if __name__ == "__main__":
    sys.exit(main())
