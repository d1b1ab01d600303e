"""Reads `uv.lock`, `pylock.toml` and a hashed `requirements.txt` into manifest entries. Nothing is resolved, so a lock
file always gives the same entries.
"""

import re
import tomllib
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote

from packaging.markers import InvalidMarker, Marker
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name
from packaging.version import InvalidVersion, Version

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.limits import MAX_MARKER_LENGTH
from hourglass.releases.manifest import Dependency
from hourglass.releases.text import describe_toml_error, quoted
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
UV_LOCK = "uv.lock"
PYLOCK = "pylock.toml"
LOCK_FILES = (REQUIREMENTS, PYLOCK, UV_LOCK)
"""The lock files that a project may have. The first that exists is used."""
MAX_ALTERNATIVES = 64
"""The maximum number of different conditions under which `uv.lock` may need one package."""

Table = Mapping[str, Any]
Condition = frozenset[str]
"""Environment markers that must all hold."""
_OPERAND = r"""(?:'[^']*'|"[^"]*"|\b[a-z_.]+\b)"""
_COMPARISON = re.compile(rf"({_OPERAND})\s*([<>=!~]+|\bin\b|\bnot\s+in\b)\s*({_OPERAND})")
_TOKEN = re.compile(rf"\b(?:and|or)\b|{_COMPARISON.pattern}|\S")

Selection = Mapping[str, set[str]]
"""The selected names, by marker variable."""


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
    pinned: dict[tuple[str, str], Dependency] = {}
    for number, line in _logical_lines(text):
        if _PROVIDED.fullmatch(line):
            continue
        try:
            dependency = _dependency(line)
            if pinned.setdefault((dependency.name, dependency.marker), dependency) != dependency:
                raise _not_locked(f"{dependency.name} is pinned twice. Keep one entry.")
        except ReleaseError as error:
            raise _not_locked(f"{REQUIREMENTS}, line {number}: {error.detail}") from None
    return tuple(pinned[key] for key in sorted(pinned))


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each entry with its first line number, without comments and with single spaces."""
    first = 0
    words = list[str]()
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
    except InvalidVersion, InvalidMarker, RecursionError:
        raise _not_locked(f"{quoted(requirement)} has an invalid version or environment marker.") from None
    return dependency


@dataclass(frozen=True, slots=True)
class Lock:
    """The content of a lock file. `requirements.txt` has only dependencies."""

    file: str = ""
    dependencies: tuple[Dependency, ...] = ()
    requires_python: str = ""
    """The Python versions for which the dependencies were resolved."""
    wheels: Mapping[str, str] = field(default_factory=dict)
    """The file name of each wheel, by its SHA-256."""
    indexes: tuple[str, ...] = ()
    """The index of each package that names one."""
    environments: tuple[str, ...] = ()
    """The markers of the platforms for which the dependencies were resolved. Empty means all platforms."""


def parse_lock(file: str, data: bytes) -> Lock:
    """Parse one of the LOCK_FILES. Raises ReleaseError(REQUIREMENTS_NOT_LOCKED)."""
    if file == REQUIREMENTS:
        return Lock(file, parse_requirements(data))
    parse: Callable[[Table], Lock] = _parse_uv_lock if file == UV_LOCK else _parse_pylock
    try:
        return parse(tomllib.loads(decode_text(data)))
    except ReleaseError as error:
        raise _not_locked(f"{file}: {error.detail}") from None
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise _not_locked(f"{file} is not a valid lock file: {describe_toml_error(error)}.") from None


def _parse_uv_lock(lock: Table) -> Lock:
    if lock["version"] != 1:
        raise _not_locked(f"version {quoted(lock['version'])} is not supported. Export it with `uv export`.")
    packages = lock.get("package", [])
    needed = []
    for number, conditions in _conditions(packages).items():
        package = packages[number]
        if "registry" not in package["source"]:
            raise _not_from_an_index(package["name"])
        hashes = [
            (wheel.get("filename") or _file_name(wheel), wheel.get("hash", "").removeprefix("sha256:"))
            for wheel in package.get("wheels", ())
        ]
        needed.append((package, _marker(package["name"], conditions), hashes))
    indexes = (package["source"].get("registry") for package in packages)
    return _lock(UV_LOCK, lock, needed, indexes)


def _conditions(packages: list[Table]) -> dict[int, set[Condition]]:
    """Follow the project's dependencies, without its groups and extras. Return the alternative conditions under which
    each package is needed, by the package's position.
    """
    roots = [
        package
        for package in packages
        if "." in (package["source"].get("editable"), package["source"].get("virtual"))
    ]
    if not roots and packages:
        raise _not_locked("the folder is a workspace, not a project. Export one member with `uv export`.")
    reached: dict[tuple[int, str], set[Condition]] = {}
    pending = [(edge, Condition()) for root in roots for edge in root.get("dependencies", ())]
    while pending:
        edge, condition = pending.pop(0)
        if edge["name"] == OWN_PACKAGE:
            continue
        condition |= {edge["marker"]} if "marker" in edge else set()
        number = _target(packages, edge)
        package = packages[number]
        for extra in ("", *edge.get("extra", ())):
            known = reached.setdefault((number, extra), set())
            if any(other <= condition for other in known):
                continue
            known -= {other for other in known if condition < other}
            known.add(condition)
            if len(known) > MAX_ALTERNATIVES:
                raise _too_complex(package["name"])
            edges = (
                package.get("optional-dependencies", {}).get(extra) if extra else package.get("dependencies")
            )
            pending += [(following, condition) for following in edges or ()]
    return {
        number: conditions
        for (number, extra), conditions in reached.items()
        if not extra and packages[number] not in roots
    }


def _target(packages: list[Table], edge: Table) -> int:
    """Return the position of an edge's package. An edge has a version and source only if its name is ambiguous."""
    keys = [key for key in ("name", "version", "source") if key in edge]
    (number,) = (
        number
        for number, package in enumerate(packages)
        if all(package.get(key) == edge[key] for key in keys)
    )
    return number


def _marker(name: str, conditions: set[Condition]) -> str:
    terms = sorted(
        " and ".join(
            f"({part})" if " or " in part and len(condition) > 1 else part for part in sorted(condition)
        )
        for condition in conditions
    )
    if len(marker := " or ".join(terms)) > MAX_MARKER_LENGTH:
        raise _too_complex(name)
    return marker


def _parse_pylock(lock: Table) -> Lock:
    if Version(lock["lock-version"]).major != 1:
        raise _not_locked(f"version {quoted(lock['lock-version'])} is not supported.")
    packages = lock.get("packages", [])
    needed = _pylock_entries(packages, _strings(lock.get("default-groups", [])))
    return _lock(PYLOCK, lock, needed, (package.get("index") for package in packages))


def _pylock_entries(
    packages: list[Table], default_groups: tuple[str, ...]
) -> Iterator[tuple[Table, str, list[tuple[str, str]]]]:
    for package in packages:
        if package["name"] == OWN_PACKAGE or package.get("directory", {}).get("path") in (".", "./", ""):
            continue
        if (marker := resolve_groups(package.get("marker", ""), default_groups)) is None:
            continue
        if package.keys() & {"vcs", "directory", "archive"}:
            raise _not_from_an_index(package["name"])
        wheels = package.get("wheels", ())
        hashes = [
            (wheel.get("name") or _file_name(wheel), wheel["hashes"].get("sha256", "")) for wheel in wheels
        ]
        yield package, marker, hashes


def _lock(
    file: str,
    lock: Table,
    needed: Iterable[tuple[Table, str, list[tuple[str, str]]]],
    indexes: Iterable[str | None],
) -> Lock:
    dependencies = []
    wheels = dict[str, str]()
    for package, marker, files in needed:
        hashed = {sha256.lower(): name for name, sha256 in files if sha256}
        # A package without wheels may be meant for another platform. Its source archive's hash keeps the entry valid.
        source = package.get("sdist", {})
        source_hash = source.get("hash", "").removeprefix("sha256:") or source.get("hashes", {}).get("sha256")
        hashes = tuple(sorted(hashed)) or ((source_hash,) if source_hash else ())
        if not hashes:
            raise _not_locked(
                f"{quoted(package['name'])} has no SHA-256 hashes. Lock it from an index that lists them."
            )
        if marker:
            Marker(marker)
        name = canonicalize_name(package["name"])
        version = str(Version(package["version"]))
        dependencies.append(Dependency(name, version, hashes, marker))
        wheels |= hashed
    dependencies.sort(key=lambda dependency: (dependency.name, dependency.marker))
    requires_python = str(SpecifierSet(lock.get("requires-python", "")))
    environments = _strings(lock.get("supported-markers" if file == UV_LOCK else "environments", []))
    named_indexes = tuple(map(str, filter(None, indexes)))
    return Lock(file, tuple(dependencies), requires_python, wheels, named_indexes, environments)


def _strings(value: object) -> tuple[str, ...]:
    """Read a list without validating it. Version 0.7.0 ignored these lists, and its digests must stay verifiable."""
    return tuple(map(str, value if isinstance(value, list) else [value]))


def _file_name(wheel: Table) -> str:
    return unquote((wheel.get("url") or wheel["path"]).partition("?")[0].rpartition("/")[2])


def _not_from_an_index(name: str) -> ReleaseError:
    return _not_locked(
        f"{quoted(name)} comes from a URL, a repository or a path. Publish its wheel to a package index, or move its "
        "code into the project's src folder."
    )


def _too_complex(name: str) -> ReleaseError:
    return _not_locked(
        f"the conditions under which {quoted(name)} is needed are too many for a release. Let uv simplify them: "
        "`uv export --no-dev -o requirements.txt`."
    )


def _not_locked(detail: str) -> ReleaseError:
    return ReleaseError(Reason.REQUIREMENTS_NOT_LOCKED, detail)


def resolve_groups(marker: str, default_groups: Iterable[str]) -> str | None:
    """Select the default groups and no extras, as an installer does by default.

    Agents know neither variable, so a manifest may keep only the tests of the platform. Those are kept as written,
    because they are part of the digest and the normal form of `packaging` depends on its version.

    Returns:
        The rest of the marker, which is empty if the package is always needed, or None if the package is never needed.

    Raises:
        ValueError: The marker is malformed.
    """
    if "dependency_groups" not in marker and "extras" not in marker:
        return marker
    selection: Selection = {"dependency_groups": set(map(canonicalize_name, default_groups)), "extras": set()}
    tokens = deque(match[0] for match in _TOKEN.finditer(marker))
    rest = _disjunction(tokens, selection)
    if tokens:
        raise ValueError(f"Expected the end of the marker, not {tokens[0]!r}.")
    return rest


def _disjunction(tokens: deque[str], selection: Selection) -> str | None:
    terms = [_conjunction(tokens, selection)]
    while _consume(tokens, "or"):
        terms.append(_conjunction(tokens, selection))
    return "" if "" in terms else " or ".join(filter(None, terms)) or None


def _conjunction(tokens: deque[str], selection: Selection) -> str | None:
    terms = [_term(tokens, selection)]
    while _consume(tokens, "and"):
        terms.append(_term(tokens, selection))
    return None if None in terms else " and ".join(filter(None, terms))


def _term(tokens: deque[str], selection: Selection) -> str | None:
    if _consume(tokens, "("):
        inner = _disjunction(tokens, selection)
        if not _consume(tokens, ")"):
            raise ValueError("Expected a closing parenthesis.")
        return inner and f"({inner})"
    if not tokens or (comparison := _COMPARISON.fullmatch(tokens.popleft())) is None:
        raise ValueError("Expected a comparison.")
    left, operator, right = comparison.groups()
    if left not in selection and right not in selection:
        return comparison[0]
    if left[0] not in "'\"" or not operator.endswith("in"):
        raise ValueError(f"Expected a test such as `'name' in extras`, not {comparison[0]!r}.")
    return "" if (canonicalize_name(left[1:-1]) in selection[right]) == (operator == "in") else None


def _consume(tokens: deque[str], expected: str) -> bool:
    if is_next := bool(tokens) and tokens[0] == expected:
        tokens.popleft()
    return is_next
