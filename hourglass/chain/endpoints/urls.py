"""Endpoints' URLs: which are valid, and what logs and errors may show of them, since they contain keys."""

import re
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import unquote, urlsplit

LEAST_SECRET = 8
"""Shorter parts of an endpoint's URL are versions and network names, not keys."""
IPC_SCHEME, IPC_SUFFIX = "ipc://", ".ipc"


def masked(url: str) -> str:
    """Scheme and host only: paths and user info of endpoints contain keys. A socket's path is not secret."""
    if (socket := socket_path(url)) is not None:
        return f"{IPC_SCHEME}{socket}"
    parts = urlsplit(url)
    port = f":{parts.port}" if parts.port else ""
    return f"{parts.scheme}://{parts.hostname or ''}{port}"


def socket_path(endpoint: str) -> Path | None:
    """The path of a local endpoint that is named by its IPC socket: `/run/geth.ipc`, `ipc:///run/geth.ipc`."""
    path = endpoint.removeprefix(IPC_SCHEME)
    # Two leading slashes are a URL without its scheme, which may contain a key.
    is_path = path.startswith(("/", "~")) or path.endswith(IPC_SUFFIX)
    return Path(path) if is_path and not path.startswith("//") and "://" not in path else None


def is_endpoint(url: str) -> bool:
    """Is the URL of a supported kind? Returns no explanation: the part after the host may be a key."""
    return is_http(url) or _has_host(url, ("ws", "wss")) or socket_path(url) is not None


def is_http(url: str) -> bool:
    """Is it a valid http or https URL?"""
    return _has_host(url, ("http", "https"))


def _has_host(url: str, schemes: tuple[str, ...]) -> bool:
    try:
        parts = urlsplit(url)
        # The name as it is looked up: a part may be empty, or too long.
        host = (parts.hostname or "").encode("idna")
        return parts.scheme in schemes and bool(host) and parts.port != 0
    except ValueError:
        return False


def said_by(url: str, words: object, headers: Iterable[str] = ()) -> str:
    """An endpoint's error text without secrets: some endpoints repeat the request, and with it the key in the URL or
    in the values of `headers`."""
    parts, text = urlsplit(url), str(words)
    keys = re.split(r"[/?&=]", f"{parts.path}?{parts.query}")
    for value in headers:
        # Replace the whole value first, otherwise a part of it would remain.
        text = text.replace(value, "…")
        keys += value.split()
    for secret in filter(None, (parts.password, *(one for one in keys if len(one) >= LEAST_SECRET))):
        text = text.replace(secret, "…").replace(unquote(secret), "…")
    return "".join(letter if letter.isprintable() else " " for letter in text)
