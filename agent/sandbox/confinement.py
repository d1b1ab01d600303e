"""Describes what a confined process may read, and builds the command that starts one."""

import json
import mimetypes
import os
import re
import sys
import sysconfig
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pydantic import BaseModel

import hourglass
from agent.sandbox.quota import Quota
from hourglass.errors import ConfigError
from hourglass.project.provided_modules import library_folders
from hourglass.reasons import Reason

LAUNCHER = Path(__file__).with_name("launcher.py")
PACKAGE = Path(hourglass.__file__).parent
"""The folder of the `hourglass` package, which sandboxed code may read. In an editable installation, the rest of the
checkout stays unreadable.
"""
MAX_ABI = 7
"""The latest Landlock ABI whose features the sandbox uses."""
SYSTEM_PATHS = (
    *("/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/local/lib", "/etc/ld.so.cache"),
    *("/usr/share/zoneinfo", "/dev/urandom", "/proc/cpuinfo", "/sys/devices/system/cpu"),
    *mimetypes.knownfiles,
    *filter(os.path.isabs, str(sysconfig.get_config_var("TZPATH")).split(os.pathsep)),
)
"""Shared libraries for native wheels, and public data that the standard library and numerical libraries read."""
ENVIRONMENT = {
    "LANG": "C.UTF-8",
    "TZ": "UTC",
    "HOME": "/nonexistent",
    # Each malloc arena and each BLAS thread reserves tens of MiB of the limited address space.
    "MALLOC_ARENA_MAX": "1",
    "OPENBLAS_NUM_THREADS": "1",
    "OMP_NUM_THREADS": "1",
    # DuckDB takes its default threads and megabytes from these. Otherwise it fails on the unreadable cgroup files.
    "SLURM_CPUS_ON_NODE": "1",
    "SLURM_MEM_PER_NODE": "320",
}
"""The base environment variables of a sandboxed process. The configured variables are added, and nothing is inherited
from the agent.
"""
PUBLIC_SETTINGS = frozenset({"ca_file", "readable", "hidden"})
"""Names of the settings whose paths are not secret. Sandboxed code may be allowed to read these paths."""
START_DIRECTORY = "/"
"""The working directory of a process until its sandbox is applied. It must contain none of the author's files.
Variables such as LD_LIBRARY_PATH can hold relative paths, which could otherwise load those files outside the sandbox.
"""


@dataclass(frozen=True, slots=True)
class Confinement:
    """The sandbox of a handler process. Python, its installed packages and system libraries are always readable.

    Attributes:
        readable: The files and folders that the process may read.
        import_paths: Readable folders that precede the agent's own packages on the import path.
        quota: The resource limits. Pass the same `Quota` for all releases of one creator, so that they share it.
        protected: Paths that the process must not be able to read: `protected_paths(config, settings_file)`. The
            process does not start if a readable path covers one. A readable path may lie inside a protected folder.
        directory: The working directory, from which relative workflow specs are resolved. Defaults to the agent's.
        hidden: Files below the readable folders that the process cannot read.
        is_waived: If True, the process gets a confined process's imports, variables and working directory, but no
            restrictions. Only `load_release` sets this, for a release that a `SandboxWaiver` covers.
    """

    readable: tuple[Path, ...] = ()
    import_paths: tuple[Path, ...] = ()
    quota: Quota = field(default_factory=Quota)
    protected: tuple[Path, ...] = ()
    directory: Path | None = None
    hidden: tuple[Path, ...] = ()
    is_waived: bool = False

    def command(
        self, script: Sequence[str], report: int, descriptors: Sequence[int], thread_gate: int | None = None
    ) -> list[str]:
        """Return the command that runs a Python script, given with its arguments, in this sandbox.

        Start it in START_DIRECTORY. The launcher writes its report to the descriptor `report`, and keeps only
        `descriptors` open. An author's code needs `thread_gate`, the peer of the socket that `admit_threads` reads.

        Raises:
            ConfigError: SANDBOX_EXPOSES_SECRET, if a readable path covers a protected one.
        """
        own = (*map(Path, script[:1]), *self.readable, *self.import_paths)
        readable = [*runtime_paths(), *(path.absolute() for path in own)]
        require_not_exposed(self.protected, readable)
        policy = {
            "readable": list(map(str, readable)),
            "hidden": [os.path.realpath(path) for path in self.hidden],
            "directory": str(self._working_directory()),
            "libraries": list(map(str, library_folders())),
            "package": str(PACKAGE),
            "memory_mib": self.quota.limits.memory_mib,
            "thread_gate": thread_gate,
            "is_waived": self.is_waived,
            "max_abi": MAX_ABI,
            "parent": os.getpid(),
            "report": report,
            "descriptors": list(descriptors),
        }
        # Without `site`, no .pth file can run code or start a thread before the launcher has confined the process.
        return [sys.executable, "-I", "-S", "-B", str(LAUNCHER), json.dumps(policy), *script]

    def _working_directory(self) -> Path:
        if self.directory is not None:
            return self.directory.absolute()
        with suppress(OSError):  # the agent's own may be deleted, or belong to another user
            if os.access(current := Path.cwd(), os.X_OK):
                return current
        return Path(START_DIRECTORY)


class MissingSandboxError(ConfigError):
    """Raised when the system lacks what the sandbox needs, as opposed to a launcher that crashed."""


def require_linux() -> None:
    """Raise ConfigError(SANDBOX_UNAVAILABLE) on another operating system, or without /proc."""
    if sys.platform != "linux":
        require_confined({"unconfined": f"the sandbox needs Linux, and this system is {sys.platform}"})
    if not os.path.exists("/proc/self/stat"):
        require_confined({"unconfined": "the sandbox needs /proc, which is not mounted"})


def require_confined(report: dict[str, Any] | None) -> int:
    """Return the Landlock ABI version in the launcher's report. Raises ConfigError(SANDBOX_UNAVAILABLE)."""
    match report:
        case {"confined": int(abi)}:
            return abi
        case {"unconfined": str(cause)}:
            raise MissingSandboxError(Reason.SANDBOX_UNAVAILABLE, f"Cause: {cause}.")
    raise ConfigError(Reason.SANDBOX_UNAVAILABLE, "The process exited before it was confined.")


def confined_environment(configured: Mapping[str, str]) -> dict[str, str]:
    """Return the full environment of a confined process."""
    # Some Python builds find their own shared library only through this variable.
    loader = {name: os.environ[name] for name in ("LD_LIBRARY_PATH",) if name in os.environ}
    variables = ENVIRONMENT | loader | dict(configured)
    # An empty or relative entry would make the loader search the working directory.
    entries = re.split("[:;]", variables.pop("LD_LIBRARY_PATH", ""))
    if absolute := [entry for entry in entries if entry.startswith(("/", "$ORIGIN", "${ORIGIN}"))]:
        variables["LD_LIBRARY_PATH"] = ":".join(absolute)
    return variables


def runtime_paths() -> list[Path]:
    """Return the paths that every confined process may read."""
    python = (Path(sysconfig.get_path("stdlib")), Path(sys.base_prefix, "lib"))
    return [*map(Path, SYSTEM_PATHS), *python, *library_folders(), PACKAGE]


def protected_paths(settings: BaseModel, settings_file: Path | None = None) -> tuple[Path, ...]:
    """Return the settings file and the paths that the settings name: keys, passwords, the journal, releases."""
    return (*_paths_in(settings), *([] if settings_file is None else [settings_file]))


def _paths_in(value: object) -> Iterator[Path]:
    if isinstance(value, Path):
        yield value
    elif isinstance(value, BaseModel):
        yield from _paths_in([setting for name, setting in value if name not in PUBLIC_SETTINGS])
    elif isinstance(value, dict | list | tuple):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _paths_in(item)


def require_not_exposed(protected: Iterable[Path], readable: Iterable[Path]) -> None:
    """Raise ConfigError(SANDBOX_EXPOSES_SECRET) if sandboxed code could read a protected path.

    Like Landlock, the check compares inodes. It therefore also detects access through symbolic links and bind mounts.
    """
    roots = {identity: path for path in readable if (identity := _identity(path)) is not None}
    for secret in protected:
        real = Path(os.path.realpath(secret))
        for ancestor in (real, *real.parents):
            if (identity := _identity(ancestor)) in roots:
                raise ConfigError(
                    Reason.SANDBOX_EXPOSES_SECRET,
                    f"Confined code may read {roots[identity]}, which contains {secret}.",
                )


def _identity(path: Path) -> tuple[int, int] | None:
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino
