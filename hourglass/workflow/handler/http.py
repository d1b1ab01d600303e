"""Definitions that the agent shares with a handler's HTTP client: size limits, the channel type and the error class."""

from collections.abc import Awaitable, Callable
from typing import Any

from hourglass.errors import HandlerError

MAX_REQUEST_BYTES = 1024 * 1024
"""The largest request body. An operator may set a lower limit."""
MAX_HEADERS = 100
MAX_HEAD_BYTES = 32 * 1024
"""The limit on a request's method, URL and headers together."""

HttpChannel = Callable[[list[Any]], Awaitable[dict[str, Any]]]
"""A function that sends an HTTP request to the agent and returns the agent's reply.

The request is `[method, url, headers, body, timeout_s, retries]`. A successful reply has `status`, `headers` and
`body`. A failed request returns `reason` and `detail`.
"""


class HttpRefusedError(HandlerError):
    """The agent refused a `ctx.http` request or withheld its response. `reason` and `detail` say why.

    Errors that a request raises are also instances of `httpx.TransportError`, so `except httpx.HTTPError` catches them.
    """
