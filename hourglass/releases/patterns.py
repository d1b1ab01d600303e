"""Matches paths against patterns in the style of .gitignore, with the same result on every platform.

`key_in` recognizes files that probably hold a key. Bundles are public, so the build refuses them."""

import re
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase

KEY_FILES = (
    *(".env", ".env.*", "*.env", ".envrc", ".netrc", ".pypirc"),
    *(
        "*.key",
        "*.keystore",
        "*.keystore.json",
        "utc--*",
        "*.p12",
        "*.pfx",
        "*.jks",
        "*.creds",
        "*.nk",
        "*.seed",
    ),
    *("*.password", "password", "password.txt", "*.token", "*.secret", "id_rsa", "id_ecdsa", "id_ed25519"),
)
"""The usual names of files with credentials, in lower case."""

_CONTENTS = {
    "a PEM private key": rb"-----BEGIN [A-Z ]{0,30}PRIVATE KEY[A-Z ]{0,10}-----(\s|\\n){1,20}[A-Za-z0-9+/]{4}",
    "a raw private key": rb"\A\s*+((0x)?[0-9a-fA-F]{64}|[0-9]{70,78})\s*+\Z",
    "a NATS seed": rb"\bS[UAO][A-Z2-7]{56}\b",
    "a private key in an assignment": (
        rb"(?i)(priv(ate)?|secret|signing)[_-]?key[\"']?(: ?\w{1,10})? {0,4}[:=] {0,4}[\"']?(0x)?[0-9a-f]{64}\b"
    ),
}
_KEYSTORE = (rb'(?i)"crypto"\s{0,9}:\s{0,99}\{', rb'"kdf"\s{0,9}:', rb'"cipher"\s{0,9}:')


class Patterns:
    """A set of patterns. `*`, `?` and `[a-z]` match within a name, and `**` matches any number of folders.

    A pattern with a leading or inner slash is relative to the root. Any other matches a name at any depth. A trailing
    slash restricts a pattern to folders.
    """

    def __init__(self, patterns: Iterable[str]) -> None:
        self._names: list[tuple[str, bool]] = []
        self._anchored: list[tuple[list[str], bool]] = []
        for pattern in patterns:
            body = pattern.removesuffix("/")
            is_folder_only = pattern.endswith("/")
            if "/" in body:
                self._anchored.append((body.removeprefix("/").split("/"), is_folder_only))
            else:
                self._names.append((body, is_folder_only))

    def matches(self, path: str, is_folder: bool) -> bool:
        """Return True if a pattern matches this path itself. Its parent folders are not considered."""
        names = path.split("/")
        return any(
            fnmatchcase(names[-1], name) for name, folder_only in self._names if is_folder or not folder_only
        ) or any(
            len(parts) in _positions(parts, names)
            for parts, folder_only in self._anchored
            if is_folder or not folder_only
        )

    def reaches_into(self, folder: str) -> bool:
        """Return True if one of the patterns could match a path inside this folder. Only patterns that are relative to
        the root are considered.
        """
        names = folder.split("/")
        return any(_positions(parts, names) - {len(parts)} for parts, _ in self._anchored if parts[0] != "**")


def _positions(parts: Sequence[str], names: Sequence[str]) -> set[int]:
    """Match a path against the start of a pattern. Return every number of pattern components that can match the whole
    path.
    """
    positions = _skipping_wildcards(parts, {0})
    for name in names:
        matching = (index for index in positions if index < len(parts) and fnmatchcase(name, parts[index]))
        positions = _skipping_wildcards(parts, {index + (parts[index] != "**") for index in matching})
    return positions


def _skipping_wildcards(parts: Sequence[str], positions: set[int]) -> set[int]:
    for index, part in enumerate(parts):
        if part == "**" and index in positions:
            positions.add(index + 1)
    return positions


_KEY_FILES = Patterns(KEY_FILES)


def key_in(path: str, content: bytes) -> str | None:
    """Describe the kind of key that the file appears to hold, or return None. This is a heuristic."""
    if _KEY_FILES.matches(path.lower(), is_folder=False):
        return "a credentials file"
    if content.startswith((b"\xff\xfe", b"\xfe\xff")):  # as PowerShell's `>` writes files
        content = content.decode("utf-16", "replace").encode()
    content = content.removeprefix(b"\xef\xbb\xbf")
    if all(re.search(field, content) for field in _KEYSTORE):
        return "a keystore"
    return next((kind for kind, pattern in _CONTENTS.items() if re.search(pattern, content)), None)
