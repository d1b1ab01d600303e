"""Checks that a lock file is current, and that operators can install it whatever the author's machine is."""

import tomllib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from packaging.markers import Marker
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.tags import Tag, compatible_tags, cpython_tags
from packaging.utils import canonicalize_name, parse_wheel_filename

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.lock_files import OWN_PACKAGE, REQUIREMENTS, Lock
from hourglass.releases.manifest import Dependency
from hourglass.releases.text import describe_toml_error, quoted
from hourglass.secrets.files import decode_text

PYPROJECT = "pyproject.toml"
PROVIDED_PACKAGES = (OWN_PACKAGE, "httpx")
"""The packages that every agent provides to releases."""
GLIBC_MINOR = 36
"""The minor version of glibc in the agent's image, which is based on Debian 12."""
TYPICAL_PATCH = 99
"""The patch number with which markers are evaluated. Images are rebuilt with the latest patch release."""


@dataclass(frozen=True, slots=True)
class OperatorPlatform:
    """An operator's Python on Linux."""

    python: str
    machine: str = "x86_64"

    def __str__(self) -> str:
        return f"Python {self.python} on Linux {self.machine}"

    def needs(self, marker: object) -> bool:
        """Return True if an environment marker is absent, or holds on this platform."""
        full_version = f"{self.python}.{TYPICAL_PATCH}"
        return not marker or Marker(str(marker)).evaluate(
            {
                "implementation_name": "cpython",
                "implementation_version": full_version,
                "os_name": "posix",
                "platform_machine": self.machine,
                "platform_python_implementation": "CPython",
                "platform_system": "Linux",
                "python_full_version": full_version,
                "python_version": self.python,
                "sys_platform": "linux",
            }
        )

    def supports_any(self, wheels: Iterable[str]) -> bool:
        """Return True if this platform can install one of the wheels with these file names."""
        tags = self._tags()
        for name in wheels:
            try:
                if tags & parse_wheel_filename(name)[3]:
                    return True
            except ValueError:  # a source archive
                continue
        return False

    def _tags(self) -> set[Tag]:
        version = tuple(map(int, self.python.split(".")))
        systems = [f"manylinux_2_{minor}" for minor in range(5, GLIBC_MINOR + 1)]
        systems += ["manylinux2014", "manylinux2010", "manylinux1", "linux"]
        platforms = [f"{system}_{self.machine}" for system in systems]
        name = f"cp{self.python.replace('.', '')}"
        return {*cpython_tags(version, [name], platforms), *compatible_tags(version, name, platforms)}


def check_platforms(lock: Lock, python: str) -> Iterator[str]:
    """Check `uv.lock` or `pylock.toml` against the operators' Python, and yield warnings about arm64.

    Raises:
        ReleaseError: The lock file excludes this Python version or Linux on x86-64, or a package has no wheel for them.
    """
    if lock.file == REQUIREMENTS or not lock.dependencies:
        return
    if f"{python}.{TYPICAL_PATCH}" not in SpecifierSet(lock.requires_python):
        raise ReleaseError(
            Reason.REQUIREMENTS_NOT_LOCKED,
            f"{lock.file} is resolved for Python {lock.requires_python}, but operators run Python {python}. Set "
            f'`requires-python = ">={python}"` in {PYPROJECT}, and lock again. If all your operators run another '
            "version, set `release.python` in hourglass.yaml.",
        )
    usual = OperatorPlatform(python)
    arm = OperatorPlatform(python, "aarch64")
    if not _is_resolved_for(lock, usual):
        raise ReleaseError(
            Reason.REQUIREMENTS_NOT_LOCKED,
            f"{lock.file} is resolved only for {quoted(' or '.join(lock.environments))}, but operators run {usual}. "
            f"Lock again for that platform too. With uv, extend or remove `tool.uv.environments` in {PYPROJECT}.",
        )
    if missing := _without_wheel(lock, usual):
        raise ReleaseError(Reason.WHEEL_UNAVAILABLE, f"{lock.file} has no wheel of {missing} for {usual}.")
    if not _is_resolved_for(lock, arm):
        yield f"{lock.file} is not resolved for {arm}, so the release may lack packages for operators on arm64."
    elif missing := _without_wheel(lock, arm):
        yield f"{lock.file} has no wheel of {missing} for {arm}, so operators on arm64 cannot run the release."


def _is_resolved_for(lock: Lock, platform: OperatorPlatform) -> bool:
    try:
        return not lock.environments or any(map(platform.needs, lock.environments))
    except ValueError, KeyError, RecursionError:
        raise ReleaseError(
            Reason.REQUIREMENTS_NOT_LOCKED,
            f"{lock.file} lists the environments {quoted(list(lock.environments))}, which are not all valid markers. "
            "Lock again.",
        ) from None


def _without_wheel(lock: Lock, platform: OperatorPlatform) -> str:
    return ", ".join(
        f"{dependency.name}=={dependency.version}"
        for dependency in lock.dependencies
        if platform.needs(dependency.marker)
        and not platform.supports_any(lock.wheels.get(sha256, "") for sha256 in dependency.hashes)
    )


def declares_python(pyproject: bytes, python: str) -> bool:
    """Return True if `pyproject.toml` is valid and has a `requires-python` that allows this version."""
    try:
        allowed = SpecifierSet(tomllib.loads(decode_text(pyproject))["project"]["requires-python"])
        return f"{python}.{TYPICAL_PATCH}" in allowed
    except ValueError, TypeError, AttributeError, LookupError:
        return False


def check_declared(lock: Lock, pyproject: bytes, python: str) -> Iterator[str]:
    """Yield a warning if `pyproject.toml` has dependencies that the lock file does not satisfy."""
    platform = OperatorPlatform(python)
    try:
        declared = map(
            Requirement, tomllib.loads(decode_text(pyproject)).get("project", {}).get("dependencies", ())
        )
        unlocked = [
            f"{requirement.name}{requirement.specifier}"
            for requirement in declared
            if platform.needs(requirement.marker) and not _is_locked(requirement, lock.dependencies, platform)
        ]
    except (ValueError, TypeError, AttributeError) as error:
        yield f"{PYPROJECT} is not valid, so its dependencies were not checked: {describe_toml_error(error)}."
        return
    if unlocked:
        state = f"{lock.file} does not lock" if lock.file else "the project has no lock file for"
        remedy = "Export it again" if lock.file not in ("", "uv.lock") else "Run `uv lock`"
        yield f"Operators install only locked packages, and {state} {', '.join(unlocked)} from {PYPROJECT}. {remedy}."


def _is_locked(requirement: Requirement, locked: Iterable[Dependency], platform: OperatorPlatform) -> bool:
    name = canonicalize_name(requirement.name)
    return name in PROVIDED_PACKAGES or any(
        dependency.name == name
        and platform.needs(dependency.marker)
        and requirement.specifier.contains(dependency.version, prereleases=True)
        for dependency in locked
    )


def check_export(used: Lock, source: Lock) -> Iterator[str]:
    """Yield a warning if the lock file in use lacks versions of `uv.lock`, which is what the author tests with."""
    pins = {(dependency.name, dependency.version) for dependency in used.dependencies}
    differing = [
        f"{dependency.name}=={dependency.version}"
        for dependency in source.dependencies
        if (dependency.name, dependency.version) not in pins
    ]
    if differing:
        yield (
            f"The release uses {used.file}, which lacks {', '.join(differing[:5])} of {source.file}. Delete "
            f"{used.file}, or export it again."
        )
