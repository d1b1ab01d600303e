"""Explains the errors that the sandbox causes in workflow code.

The kernel denies an operation with a bare error number, which libraries report as a server's outage or a missing
folder. This module changes only messages. It enforces nothing, and every exception keeps its class.
"""

import errno
import os
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import wraps
from typing import Any

NO_SOCKETS = "The sandbox forbids sockets: use `ctx.http` or `ctx.chain`."
NO_TEMPORARY_FILES = "The sandbox forbids temporary files: use memory, such as `io.BytesIO`."
NO_ACCESS = "The sandbox forbids writes, reads outside the release, processes and unusual flags: use memory or threads."
NO_EPOLL = "The sandbox forbids epoll, which Polars needs: use pandas or DuckDB."
NATIVE_RESOLVERS = ("aiodns", "pycares")
"""Packages that open their sockets in C. aiohttp uses them if they are installed, as they are with ccxt."""
DENIALS = tuple(map(os.strerror, (errno.EPERM, errno.EACCES)))
MAX_CAUSES = 100
EXPLAINED_WITHIN = 120
"""An explanation within this many characters of a message's start is not repeated."""
RECENT_S = 5.0
"""How long a denial that the code has caught counts as a possible cause of another exception."""

_is_confined = False
_last_denied: dict[str, float] = {}
"""The time at which each explanation was last given."""


def explain_denials() -> None:
    """Make the standard library's errors name the sandbox. Call this once, in a confined process.

    The kernel denies an operation with a bare error number, which libraries report as a server's outage or a missing
    folder. This function changes only messages. It enforces nothing, and every exception keeps its class.
    """
    global _is_confined
    _is_confined = True
    socket.socket.__init__ = _explained(socket.socket.__init__, NO_SOCKETS)  # type: ignore[method-assign]
    for name in ("getaddrinfo", "gethostbyname", "gethostbyname_ex"):
        setattr(socket, name, _explained(getattr(socket, name), NO_SOCKETS))
    # Every function of `tempfile` calls the first of these, unless it is given a folder.
    for name in ("_get_default_tempdir", "_mkstemp_inner", "mkdtemp"):
        if hasattr(tempfile, name):
            setattr(tempfile, name, _explained(getattr(tempfile, name), NO_TEMPORARY_FILES))


def _explained(function: Callable[..., Any], explanation: str) -> Callable[..., Any]:
    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        try:
            return function(*args, **kwargs)
        except OSError as error:
            if _is_probe(args, kwargs) or error.errno in (errno.EMFILE, errno.EBADF):
                raise
            error.strerror = explanation
            error.args = (error.errno, explanation)
            if explanation not in _last_denied:
                # The code may catch the error and fall back to something else.
                with suppress(OSError, ValueError):
                    sys.stderr.write(f"{explanation}\n")
            _last_denied[explanation] = time.monotonic()
            raise

    return call


def _is_probe(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    """Return True for calls that are expected to fail, and that would not have opened a connection.

    urllib3 tests for IPv6 when it is imported, and asyncio libraries test whether a host is an IP address.
    """
    return args[1:] == (socket.AF_INET6,) or bool(kwargs.get("flags", 0) & socket.AI_NUMERICHOST)


def add_sandbox_cause(text: str, error: BaseException) -> str:
    """Add the denied operation behind an exception, if there is one, to the exception's text."""
    if not _is_confined:
        return text
    if explanation := _find_explanation(error):
        # The explanation comes first, because a refusal has room for only the start of a library's long message.
        return text if explanation in text[:EXPLAINED_WITHIN] else f"{explanation} {text}"
    for explanation, denied_at in _last_denied.items():
        if time.monotonic() - denied_at < RECENT_S:
            return f"{text.removesuffix('.')}. An earlier error was caught: {explanation}"
    return text


def _find_explanation(error: BaseException) -> str:
    causes = list(iter_causes(error))
    for cause in causes:
        if isinstance(cause, OSError) and cause.strerror in (NO_SOCKETS, NO_TEMPORARY_FILES):
            return str(cause.strerror)
        if type(cause).__module__.partition(".")[0] in NATIVE_RESOLVERS:
            return NO_SOCKETS
    for cause in causes:
        if any(denial in str(cause) for denial in DENIALS):
            if type(cause).__name__ == "PanicException" and "polars" in sys.modules:
                return NO_EPOLL
            if isinstance(cause, PermissionError):
                return NO_ACCESS
    return ""


def iter_causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an exception and those behind it, including the members of groups and causes hidden by `from None`."""
    causes = [error]
    for current in causes:
        yield current
        members = current.exceptions if isinstance(current, BaseExceptionGroup) else ()
        for cause in (current.__cause__, current.__context__, *members):
            if cause is not None and len(causes) < MAX_CAUSES and not any(cause is seen for seen in causes):
                causes.append(cause)
