"""Lets a developer whose system has no sandbox run their own releases on a local network.

A local chain's keys are public, so any program that reaches its port, even a web page, can announce a release. The
chain therefore cannot decide what runs unconfined. A folder that only the user can write decides instead:

1. `hourglass dev` and `hourglass avs rehearse` create the folder if the system has no sandbox.
2. `release publish` to the local chain adds an empty file, named after the digest. The command has already run that
   project's code with the user's permissions.
3. The user's agents on the local chain run only those digests unconfined. See `agent.releases.local_waiver`.
"""

import os
import stat
from dataclasses import dataclass
from pathlib import Path

from hourglass.errors import ConfigError
from hourglass.project.contract_addresses import LOCAL_SOURCE_CHAINS
from hourglass.reasons import Reason
from hourglass.runtime.user_cache import cache_folder

FOLDER_NAME = "unconfined-releases"


@dataclass(frozen=True, slots=True)
class SandboxWaiver:
    """The list of releases that this user has published to a local chain, on a system without the sandbox."""

    folder: Path

    def add(self, digest: bytes) -> None:
        """Record a release that this process has built. Raises OSError."""
        (self.folder / digest.hex()).touch()

    def require_covers(self, digest: bytes) -> None:
        """Raise ConfigError(SANDBOX_UNAVAILABLE) unless the release is on the list."""
        if not (_is_private_folder(self.folder) and (self.folder / digest.hex()).is_file()):
            raise ConfigError(
                Reason.SANDBOX_UNAVAILABLE,
                "Without the sandbox, a local agent runs only the releases that its own user has published on this "
                "machine. If this release is yours, restart the local network and publish it again.",
            )


def create_waiver() -> None:
    """Create this user's list, unless it exists. Raises OSError."""
    (cache_folder() / FOLDER_NAME).mkdir(mode=0o700, parents=True, exist_ok=True)


def find_waiver(chain_id: int) -> SandboxWaiver | None:
    """Return this user's list. Return None if the user has none, or if the chain is not the local chain."""
    if chain_id not in LOCAL_SOURCE_CHAINS:
        return None
    try:
        folder = cache_folder() / FOLDER_NAME
    except RuntimeError:  # a container's user may have no home folder
        return None
    return SandboxWaiver(folder) if _is_private_folder(folder) else None


def _is_private_folder(path: Path) -> bool:
    try:
        status = path.lstat()
    except OSError:
        return False
    is_shared = status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
    return stat.S_ISDIR(status.st_mode) and status.st_uid == os.getuid() and not is_shared
