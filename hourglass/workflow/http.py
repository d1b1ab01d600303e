"""The limits, channel type and error that the handler's HTTP client and the agent share."""

from collections.abc import Awaitable, Callable
from typing import Any

from hourglass.errors import HandlerError

MAX_REQUEST_BYTES = 1024 * 1024
"""The largest request body. An operator may set a lower limit."""
MAX_HEADERS = 100
MAX_HEAD_BYTES = 32 * 1024
"""The limit on a request's method, URL and headers together."""

HttpChannel = Callable[[list[Any]], Awaitable[dict[str, Any]]]
"""Sends `[method, url, headers, body, timeout_s, retries]` to the agent and returns its reply.

The reply has `status`, `headers` and `body`, or else `reason` and `detail`.
"""


class HttpRefusedError(HandlerError):
    """The agent refused a `ctx.http` request or withheld its response. `reason` and `detail` say why.

    Errors that a request raises are also instances of `httpx.TransportError`, so `except httpx.HTTPError` catches them.
    """
