"""The rules for the paths and Python sources in a bundle."""

import re
from collections.abc import Iterable

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.limits import MAX_NAME_LENGTH, MAX_PATH_DEPTH, MAX_PATH_LENGTH
from hourglass.releases.text import quoted

# ASCII only: file systems normalize and case-fold other characters differently.
_NAME = re.compile(r"(?! )[A-Za-z0-9._+=@,() -]+(?<![ .])")
_COMPILED = re.compile(r"(^|/)__pycache__(/|$)|\.(py[cod]|so(\.\d+)*|dylib|dll)$", re.IGNORECASE)
_CODING = re.compile(rb"[ \t\f]*#.*?coding[:=][ \t]*([-\w.]+)")
"""A source encoding declaration (PEP 263)."""


def check_path(path: str) -> None:
    """Raise ReleaseError unless the path is relative, portable, within the limits and not compiled code."""
    names = path.split("/")
    if len(path) > MAX_PATH_LENGTH or len(names) > MAX_PATH_DEPTH or max(map(len, names)) > MAX_NAME_LENGTH:
        raise ReleaseError(
            Reason.BUNDLE_UNSAFE_ENTRY,
            f"{quoted(path)} exceeds {MAX_PATH_LENGTH} characters, {MAX_PATH_DEPTH} levels, "
            f"or {MAX_NAME_LENGTH} characters in one name.",
        )
    if ".." in names or path.startswith("/"):
        raise ReleaseError(Reason.BUNDLE_UNSAFE_ENTRY, f"{quoted(path)} points outside the bundle.")
    if not all(_NAME.fullmatch(name) for name in names):
        raise ReleaseError(
            Reason.BUNDLE_UNSAFE_ENTRY,
            f"{quoted(path)} is not a portable path. Names consist of ASCII letters, digits, inner spaces and "
            "._+=@,()- and do not end with a dot.",
        )
    if _COMPILED.search(path):
        raise ReleaseError(
            Reason.BUNDLE_UNSAFE_ENTRY,
            f"{quoted(path)} is compiled code, which Python could import instead of the reviewed source.",
        )


def check_distinct(paths: Iterable[str]) -> None:
    """Raise ReleaseError if two paths collide on any file system, including a case-insensitive one."""
    seen: dict[str, tuple[str, bool]] = {}
    for path in paths:
        names = path.split("/")
        for depth in range(1, len(names) + 1):
            prefix = "/".join(names[:depth])
            is_file = depth == len(names)
            earlier = seen.get(prefix.lower())
            if earlier is not None and (is_file or earlier != (prefix, False)):
                raise ReleaseError(
                    Reason.BUNDLE_UNSAFE_ENTRY, f"{quoted(path)} collides with {quoted(earlier[0])}."
                )
            seen[prefix.lower()] = prefix, is_file


def check_source(path: str, content: bytes) -> None:
    """Check that a file cannot hide code from a reviewer, and raise ReleaseError otherwise.

    An encoding such as UTF-7, or a carriage return, can make Python run text that looks like a comment. Native
    libraries and programs cannot be reviewed, so they are rejected whatever their file name.
    """
    if content.startswith(b"\x7fELF"):
        raise ReleaseError(
            Reason.BUNDLE_UNSAFE_ENTRY,
            f"{quoted(path)} is compiled code, which operators cannot review. Depend on a wheel instead.",
        )
    if not path.lower().endswith(".py"):
        return
    declared = (_CODING.match(line) for line in content.removeprefix(b"\xef\xbb\xbf").split(b"\n", 2)[:2])
    try:
        content.decode()
        is_utf8 = all(match[1].lower() in (b"utf-8", b"utf8", b"utf_8") for match in declared if match)
    except UnicodeDecodeError:
        is_utf8 = False
    if not is_utf8 or b"\r" in content or b"\0" in content:
        raise ReleaseError(
            Reason.BUNDLE_UNSAFE_ENTRY,
            f"{quoted(path)} must be UTF-8 text with LF line endings, and declare no other encoding.",
        )
