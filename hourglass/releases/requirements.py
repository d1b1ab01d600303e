"""Reads a hashed `requirements.txt`, as pip-compile and uv write it, into manifest entries."""

import re
from collections.abc import Iterator

from packaging.markers import InvalidMarker, Marker
from packaging.version import InvalidVersion, Version

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.manifest import Dependency
from hourglass.releases.text import quoted
from hourglass.secrets.files import decode_text

REQUIREMENTS = "requirements.txt"
OWN_PACKAGE = "hourglass-workflow"

_COMMENT = re.compile(r"(^|\s)#.*")
_HASH = re.compile(r" --hash[= ](\S*)")
_PROVIDED = re.compile(
    r"((-e|--editable)[ =]?)?(\./?(\[.*\])?|(\S*/)?hourglass[-_]workflow/?)|hourglass[-_.]workflow(\[.*\])? ?(==|@).*",
    re.IGNORECASE,
)
"""The entries of `uv export` that need no wheel: the project, which is bundled, and Hourglass, which agents have."""
_PIN = re.compile(
    r"(?P<name>[A-Za-z0-9][A-Za-z0-9._-]*) ?(\[[A-Za-z0-9._, -]*\])? ?== ?(?P<version>[A-Za-z0-9.!+_-]+)"
    r" ?(; ?(?P<marker>.+))?"
)


def parse_requirements(data: bytes) -> tuple[Dependency, ...]:
    """Parse a lock file. Extras are dropped, because a lock file already lists the packages that they require.

    Args:
        data: The file's content, in UTF-8 or with a byte order mark.

    Returns:
        The dependencies, in the manifest's order.

    Raises:
        ReleaseError: REQUIREMENTS_NOT_LOCKED, with the number of the first line that is not a hashed pin.
    """
    try:
        text = decode_text(data)
    except ValueError as error:
        raise ReleaseError(Reason.REQUIREMENTS_NOT_LOCKED, f"{REQUIREMENTS}: {error}.") from None
    found: dict[tuple[str, str], Dependency] = {}
    for number, line in _logical_lines(text):
        if _PROVIDED.fullmatch(line):
            continue
        try:
            dependency = _dependency(line)
            if found.setdefault((dependency.name, dependency.marker), dependency) != dependency:
                raise _not_locked(f"{dependency.name} is pinned twice. Keep one entry.")
        except ReleaseError as error:
            raise _not_locked(f"{REQUIREMENTS}, line {number}: {error.detail}") from None
    return tuple(found[key] for key in sorted(found))


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each entry with its first line number, without comments and with single spaces."""
    first, words = 0, list[str]()
    for number, physical in enumerate((*re.split(r"\r\n?|\n", text), ""), start=1):
        line = _COMMENT.sub("", physical).strip()
        first = first if words else number
        words += line.removesuffix("\\").split()
        if words and not line.endswith("\\"):
            yield first, " ".join(words)
            words = []


def _dependency(line: str) -> Dependency:
    # Errors never quote a URL or an option's value, which may contain a password.
    requirement = _HASH.sub("", line)
    if requirement.startswith(("-e", "--editable")):
        raise _not_locked(
            "editable installs of other projects are not supported. Move the code into the project's src folder, or "
            "export with --no-dev if handlers do not import it."
        )
    if option := re.search(r"(?:^| )(--?[A-Za-z][A-Za-z-]{0,30})", requirement):
        raise _not_locked(
            f"the option {option[1]} is not supported, because operators choose the index and how to install. "
            "Delete it, or pass --no-emit-options to pip-compile."
        )
    if re.search(r"[@/\\]|\.(whl|zip|tar\.gz)\b", requirement.partition(";")[0]):
        raise _not_locked(
            "URLs, repositories and paths are not supported. Publish a wheel to a package index, or move the code "
            "into the project's src folder. Export with --no-dev if handlers do not import it."
        )
    pin = _PIN.fullmatch(requirement)
    if pin is None:
        raise _not_locked(f"{quoted(requirement)} is not pinned as NAME==VERSION.")
    name = re.sub(r"[-_.]+", "-", pin["name"]).lower()
    hashes = {value.lower() for value in _HASH.findall(line)}
    if not hashes or not all(value.startswith("sha256:") for value in hashes):
        raise _not_locked(f"{quoted(name)} needs hashes, all of the form --hash=sha256:HEX.")
    try:
        version = str(Version(pin["version"]))
        sha256s = tuple(sorted(value.removeprefix("sha256:") for value in hashes))
        # Keep the marker as written: its normal form depends on the version of `packaging`.
        dependency = Dependency(name, version, sha256s, pin["marker"] or "")
        if dependency.marker:
            Marker(dependency.marker)
    except (InvalidVersion, InvalidMarker, RecursionError):
        raise _not_locked(f"{quoted(requirement)} has an invalid version or environment marker.") from None
    return dependency


def _not_locked(detail: str) -> ReleaseError:
    return ReleaseError(Reason.REQUIREMENTS_NOT_LOCKED, detail)
