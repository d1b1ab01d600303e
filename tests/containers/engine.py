"""Provides a Docker engine for the tests, and starts one if none is running."""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.system_tools import DOCKER, DOCKERD, INSTALL_COMMAND, UnavailableError
from support.waiting import TIMEOUT_S, eventually_blocking

BUILD_IMAGES = Path(__file__).parents[2] / "deploy" / "build-images"
BUILD_PREVIOUS_IMAGES = (BUILD_IMAGES, "--previous", "agent", "aggregator")
IMAGES_BUILT_VARIABLE = "IMAGES_ARE_BUILT"
"""The environment variable that is set once the images are built."""


@contextmanager
def engine() -> Iterator[None]:
    """Provide a running engine for the duration of the context. Raises UnavailableError."""
    if is_running():
        yield
        return
    if (dockerd := DOCKERD.find()) is None:
        raise UnavailableError(f"dockerd is not installed: run `{INSTALL_COMMAND}`")
    if os.geteuid() != 0:
        raise UnavailableError("no Docker engine responds to this user, and only root can start one")
    with tempfile.NamedTemporaryFile(prefix="dockerd-") as log:
        process = subprocess.Popen(dockerd, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            _wait(process, Path(log.name))
            yield
        finally:
            process.terminate()
            process.wait(TIMEOUT_S)


def is_running() -> bool:
    """Return True if an engine responds to this user."""
    if (docker := DOCKER.find()) is None:
        return False
    done = subprocess.run([*docker, "version"], capture_output=True, check=False, timeout=TIMEOUT_S)
    return done.returncode == 0


def _wait(process: subprocess.Popen[bytes], log: Path) -> None:
    def last_line() -> str:
        return log.read_text("utf-8", errors="replace").strip().rpartition("\n")[2]

    eventually_blocking(
        lambda: process.poll() is not None or is_running(), "dockerd to start", details=last_line
    )
    if not is_running():
        raise UnavailableError(f"dockerd does not start: {last_line()}")
