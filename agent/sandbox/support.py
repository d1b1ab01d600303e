"""Finds out whether this host can confine a process, by confining one."""

import asyncio
import os
import socket
import subprocess
from typing import Any

import msgpack

from agent.sandbox.confinement import START_DIRECTORY, Confinement, confined_environment
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

PROBE_TIMEOUT_S = 30.0
STDOUT = 1


def require_confined(report: dict[str, Any] | None) -> int:
    """Return the Landlock ABI version in the launcher's report. Raises ConfigError(SANDBOX_UNAVAILABLE)."""
    match report:
        case {"confined": int(abi)}:
            return abi
        case {"unconfined": str(cause)}:
            raise ConfigError(Reason.SANDBOX_UNAVAILABLE, f"Cause: {cause}.")
    raise ConfigError(Reason.SANDBOX_UNAVAILABLE, "The process exited before it was confined.")


async def probe_sandbox() -> int:
    """Confine a process that runs nothing, and return the Landlock ABI version that it used.

    Raises:
        ConfigError: SANDBOX_UNAVAILABLE, with the cause.
    """
    if os.name != "posix":
        return require_confined({"unconfined": "the sandbox needs Linux"})
    ours, theirs = socket.socketpair()
    try:
        probe = await asyncio.to_thread(
            subprocess.run,
            Confinement().command((), STDOUT, (), theirs.fileno()),
            pass_fds=(theirs.fileno(),),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            env=confined_environment({}),
            cwd=START_DIRECTORY,
            start_new_session=True,
            timeout=PROBE_TIMEOUT_S,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return require_confined({"unconfined": f"the test process failed with {type(error).__name__}"})
    finally:
        ours.close()
        theirs.close()
    return require_confined(msgpack.unpackb(probe.stdout) if probe.stdout else None)
