"""Validates RPC endpoint URLs, and redacts the API keys in them from logs and errors."""

import re
from base64 import b64encode
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import unquote, urlsplit

from hourglass.secrets.oblivious import replace_secret
from hourglass.settings.urls import UrlRule, has_host

MIN_SECRET_LENGTH = 8
"""Minimum length of a URL segment that is treated as a secret. Shorter segments are versions and network names."""
MAX_MESSAGE_LENGTH = 32_768
"""Characters of an error message that are searched and kept. A reverting contract can choose a very long message."""
IPC_SCHEME = "ipc://"
IPC_SUFFIX = ".ipc"


def mask_url(url: str) -> str:
    """Return only a URL's scheme, host and port, because the rest may contain API keys. IPC paths are shown in full."""
    if (socket := socket_path(url)) is not None:
        return f"{IPC_SCHEME}{socket}"
    parts = urlsplit(url)
    port = f":{parts.port}" if parts.port else ""
    return f"{parts.scheme}://{parts.hostname or ''}{port}"


def socket_path(endpoint: str) -> Path | None:
    """Return the socket path of an IPC endpoint, such as `/run/geth.ipc` or `ipc:///run/geth.ipc`, or else None."""
    path = endpoint.removeprefix(IPC_SCHEME)
    # Two leading slashes indicate a URL without a scheme, which may contain an API key.
    is_path = path.startswith(("/", "~")) or path.endswith(IPC_SUFFIX)
    return Path(path) if is_path and not path.startswith("//") and "://" not in path else None


RPC_URL = UrlRule(
    ("http", "https", "ws", "wss"),
    "a URL like https://rpc.example.org or wss://rpc.example.org, or the path of an IPC socket",
    socket_path,
    "keep one, and list the others as entries of `fallback_rpc_urls` in the settings",
)


def is_http(url: str) -> bool:
    """Return True if `url` is a valid http or https URL."""
    return has_host(url, ("http", "https"))


def redact_secrets(url: str, message: object, headers: Iterable[str] = ()) -> str:
    """Redact secrets from an endpoint's error message.

    Some endpoints echo the request, including the API key in the URL or in the values of `headers`.
    """
    parts = urlsplit(url)
    text = str(message)
    is_cut = len(text) > MAX_MESSAGE_LENGTH
    text = text[:MAX_MESSAGE_LENGTH]
    longest = 2 * len(url)  # leaves room for the base64 of the credentials
    keys = re.split(r"[/?&=]", f"{parts.path}?{parts.query}")
    credentials = [parts.password or ""]
    if parts.username is not None:
        keys.append(parts.username)
        basic = unquote(f"{parts.username}:{parts.password or ''}")
        credentials.insert(0, b64encode(basic.encode()).decode().rstrip("=") if basic != ":" else "")
    for value in headers:
        # Replace the whole value first, otherwise a part of it would remain.
        text = replace_secret(text, value, "…")
        keys += value.split()
        longest = max(longest, len(value))
    for secret in filter(None, (*credentials, *(key for key in keys if len(key) >= MIN_SECRET_LENGTH))):
        text = replace_secret(replace_secret(text, secret, "…"), unquote(secret), "…")
    if is_cut:
        text = f"{text[:-longest]}…"  # the cut may have split a secret
    return "".join(letter if letter.isprintable() else " " for letter in text)
