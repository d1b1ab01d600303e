"""Removes the paths of an operator's host from text that other parties read.

This guards against accidents only: code can read its own path, and encode it.
"""

import re
from collections.abc import Iterable

from hourglass.secrets.redaction import REDACTED

SYSTEM_FOLDERS = "home|root|Users|Volumes|private|srv|opt|var|tmp|usr|etc|mnt|media|run|data|app|nix|snap"
# Third parties choose these texts, so each alternative takes linear time.
ABSOLUTE_PATH = re.compile(
    rf"""(?<=['"])/[^'"/\n]+/[^'"\n]*(?=['"])
    |(?<![^\s(\[=,`])(?<!url:\ )/(?:(?:{SYSTEM_FOLDERS})/[^\s'"`,:;()\]]*|[^\s'"`,:;()\[\]=]+\.(?:py|so)\b)""",
    re.VERBOSE,
)
"""Matches a quoted absolute path, or a bare one that is clearly a file's and not a URL's."""
HOME_DEPTH = 2
"""The depth of a home folder, whose name is the user's."""


def make_relative(text: str, folders: Iterable[str]) -> str:
    """Rewrite the paths inside these folders as relative paths."""
    roots = sorted({folder.rstrip("/") for folder in folders} - {""}, key=len, reverse=True)
    present = [re.escape(root) for root in roots if root in text]
    if not present:
        return text
    pattern = rf"(?<![\w.-])(?:{'|'.join(present)})(?:(/)|(?![\w-]))"
    return re.sub(pattern, lambda path: "" if path[1] else ".", text)


def hide_paths(text: str) -> str:
    """Replace the folders of each absolute path with an ellipsis.

    This guards text for other parties against accidents only: code can read its own path, and encode it.
    """
    return ABSOLUTE_PATH.sub(_hide_folders, text)


def _hide_folders(path: re.Match[str]) -> str:
    parts = path[0].strip("/").split("/")
    is_file = len(parts) > HOME_DEPTH or ("." in parts[-1] and parts[0] not in ("home", "Users"))
    return f"{REDACTED}/{parts[-1]}" if is_file else REDACTED
