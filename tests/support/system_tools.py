"""The system programs that tests need. `make system-tools` installs the missing ones with apt.

A test calls `require` for the programs that it runs. If one is missing, the test is skipped with the reason. If the
variable `CI` is set, the test fails instead, so that a green run means that every test ran.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from typing import NoReturn

import pytest

INSTALL_COMMAND = "PYTHONPATH=tests .venv/bin/python -m support.system_tools"
LOCK_TIMEOUT_S = 600
"""Seconds to wait for another package manager, such as the automatic upgrade on a machine that has just booted."""
SEARCH_PATH = os.pathsep.join((os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"))
"""The search path for programs. Debian leaves the administrator's programs out of other users' `PATH`."""


class UnavailableError(Exception):
    """A program cannot be installed or started. The message gives the cause."""


@dataclass(frozen=True, slots=True)
class Tool:
    """A system program, and the package of Debian and Ubuntu that provides it."""

    programs: tuple[str, ...]
    """Alternative names. A name of two words is a plugin of the program."""
    packages: tuple[str, ...]
    """Alternative lists of packages. The first list that the distribution has is installed."""

    def find(self) -> list[str] | None:
        """Return the command that runs the program, or None if the program is missing."""
        for program, *plugin in map(str.split, self.programs):
            path = shutil.which(program, path=SEARCH_PATH)
            if path is not None and (not plugin or _succeeds(path, *plugin, "version")):
                return [path, *plugin]
        return None


DOCKERD = Tool(("dockerd",), ("docker.io",))
DOCKER = Tool(("docker",), ("docker-cli", "docker.io"))
COMPOSE = Tool(("docker compose", "docker-compose"), ("docker-compose-v2", "docker-compose"))
IPTABLES = Tool(("iptables",), ("iptables",))
TC = Tool(("tc",), ("iproute2",))
MMDEBSTRAP = Tool(("mmdebstrap",), ("mmdebstrap debian-archive-keyring",))
TINI = Tool(("tini",), ("tini",))
PROMTOOL = Tool(("promtool",), ("promtool", "prometheus"))
SYSTEMD_ANALYZE = Tool(("systemd-analyze",), ("systemd",))
NSPAWN = Tool(("systemd-nspawn",), ("systemd-container",))
CHROMIUM = Tool(("chromium", "chromium-browser", "google-chrome"), ("chromium",))

CONTAINER_TOOLS = (DOCKERD, DOCKER, COMPOSE, IPTABLES, TC, MMDEBSTRAP)
TOOLS = (*CONTAINER_TOOLS, TINI, PROMTOOL, SYSTEMD_ANALYZE, NSPAWN, CHROMIUM)


def is_ci() -> bool:
    """Return True if no test may be skipped for something that the machine lacks."""
    return bool(os.environ.get("CI"))


def unavailable(reason: str) -> NoReturn:
    """Skip the test for something that the machine lacks, or fail the test in CI."""
    if is_ci():
        pytest.fail(f"{reason} (not skipped, because CI is set)", pytrace=False)
    pytest.skip(reason)


def require(tool: Tool) -> list[str]:
    """Return the command that runs the program. If the program is missing, skip the test, or fail the test in CI."""
    return tool.find() or unavailable(f"{tool.programs[0]} is not installed: run `{INSTALL_COMMAND}`")


@cache
def root_prefix() -> list[str] | None:
    """Return the words that run a command as root, or None if this user cannot do so without a password."""
    if os.geteuid() == 0:
        return []
    return ["sudo", "-n"] if shutil.which("sudo") and _succeeds("sudo", "-n", "true") else None


def require_root() -> list[str]:
    """Return the words that run a command as root. Without that right, skip the test, or fail the test in CI."""
    prefix = root_prefix()
    return unavailable("the test needs root, or sudo without a password") if prefix is None else prefix


def install(tools: Sequence[Tool]) -> None:
    """Install the programs that are missing. Raises UnavailableError."""
    if not (missing := [tool for tool in tools if tool.find() is None]):
        return
    names = ", ".join(tool.programs[0] for tool in missing)
    if shutil.which("apt-get") is None or (root := root_prefix()) is None:
        raise UnavailableError(f"cannot install {names}: that needs apt, and root or sudo without a password")
    sys.stdout.write(f"Setting up: {names}\n")
    sys.stdout.flush()
    apt = (*root, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-qq", "-y")
    apt += ("-o", f"DPkg::Lock::Timeout={LOCK_TIMEOUT_S}")
    # One broken package source fails the update, although the others may suffice. Only the installation decides.
    updated = _run(*apt, "update")
    packages = {package for tool in missing for package in _choose_packages(tool)}
    installed = _run(*apt, "install", "--no-install-recommends", *sorted(packages))
    if any(tool.find() is None for tool in missing):
        raise UnavailableError(f"cannot install {names}: {(updated.stderr + installed.stderr).strip()}")


def _choose_packages(tool: Tool) -> list[str]:
    choices = [names.split() for names in tool.packages]
    # For a virtual package, apt-cache succeeds but prints nothing.
    return next((names for names in choices if _run("apt-cache", "show", *names).stdout), choices[-1])


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def _succeeds(*command: str) -> bool:
    return _run(*command).returncode == 0


def report(error: UnavailableError) -> int:
    """Print why tests cannot run, and return the exit code, which is a failure only in CI."""
    sys.stderr.write(f"{'failed' if is_ci() else 'tests will be skipped'}: {error}\n")
    return int(is_ci())


def main() -> int:
    """Install all missing programs, and return the exit code."""
    try:
        install(TOOLS)
    except UnavailableError as error:
        return report(error)
    return 0


if __name__ == "__main__":
    sys.exit(main())
