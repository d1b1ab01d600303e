"""What containers of our images keep to themselves."""

import re
import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from support.system_tools import TINI, require, require_root

DOCKERFILE = Path(__file__).parents[3] / "deploy" / "Dockerfile"
USER = 10_001
"""Whom the images run as."""
READ_PARENT = "tr '\\0' '\\n' < /proc/$PPID/environ; true"


@pytest.mark.processes
def test_handler_code_cannot_read_the_containers_initial_environment() -> None:
    """With `password_env` that is a key's password, and tini, as which every container begins, has it to the end."""
    (tini,) = require(TINI)
    as_user = (*require_root(), "setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")
    environment = ("env", "-i", "PASSWORD=s3cr3t", "PATH=/usr/bin:/bin")
    mode = re.search(r'chmod (\d+) "\$\(command -v tini\)"', DOCKERFILE.read_text("utf-8"))
    with TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        copy = Path(shutil.copy(tini, folder))
        copy.chmod(int(mode[1], 8) if mode else 0o755)
        done = subprocess.run(
            [*as_user, *environment, copy, "-s", "--", "env", "-u", "PASSWORD", "sh", "-c", READ_PARENT],
            capture_output=True,
            text=True,
            check=True,
        )
    assert "s3cr3t" not in done.stdout
