"""The clients behind `ctx.http` and `ctx.httpx2`.

A client runs in the handler's process, where the handler could bypass its checks. The agent therefore does not rely
on these checks.
"""

from collections.abc import AsyncIterable, Callable
from functools import cache
from types import ModuleType
from typing import TYPE_CHECKING, Any, Self

import httpx

from hourglass.reasons import Reason, reason_by_code
from hourglass.workflow.handler.http import (
    MAX_HEAD_BYTES,
    MAX_HEADERS,
    MAX_REQUEST_BYTES,
    HttpChannel,
    HttpRefusedError,
)
from hourglass.workflow.handler.permissions import PLACEHOLDER

DEFAULT_TIMEOUT_S = 30.0
MAX_REDIRECTS = 5
ORIGIN = "hourglass_origin"
"""The key in `request.extensions` that stores the origin of the first request. httpx copies the entry to every
redirected request.
"""
CROSS_ORIGIN_HEADERS = frozenset({"accept", "accept-language", "cache-control", "content-type", "user-agent"})
"""The only headers that are kept when a request is redirected to another origin. By default, httpx would also forward
credentials such as `X-API-Key`.
"""


@cache
def client_type(library: ModuleType) -> Callable[[HttpChannel], httpx.AsyncClient]:
    """Return a subclass of the library's `AsyncClient` that sends all requests through the agent.

    `library` is httpx or its fork httpx2. They have one API but share no classes, and SDKs check a client's class.
    """
    if TYPE_CHECKING:
        http = httpx
    else:
        http = library
    network_errors = {
        Reason.HTTP_TIMED_OUT: http.ReadTimeout,
        Reason.HTTP_UNREACHABLE: http.ConnectError,
        Reason.HTTP_FAILED: http.ReadError,
    }

    class RefusedRequestError(HttpRefusedError, http.TransportError):
        """An `HttpRefusedError` that the library and SDKs treat as a transport error."""

        __qualname__ = "RefusedRequestError"

        def __init__(self, reason: Reason, detail: str = "") -> None:
            # The constructors of the two base classes have incompatible signatures.
            Exception.__init__(self, reason, detail)
            self.reason = reason
            self.detail = detail
            self.advice = reason.advice
            self._request = None

    class AgentTransport(http.AsyncBaseTransport):
        """Sends each request to the agent, and returns the complete response."""

        def __init__(self, channel: HttpChannel) -> None:
            self._channel = channel

        async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
            reply = await _send(request, self._channel)
            if "status" in reply:
                headers = [(name, value) for name, value in reply["headers"]]
                return http.Response(reply["status"], headers=headers, stream=http.ByteStream(reply["body"]))
            reason = reason_by_code(reply["reason"]) or Reason.HANDLER_FAILED
            if reason in network_errors:
                raise network_errors[reason](reply["detail"])
            raise RefusedRequestError(reason, reply["detail"])

    class AgentClient(http.AsyncClient):
        """Closing this client has no effect, so the handler can still use it after an SDK has closed it."""

        def __init__(self, channel: HttpChannel) -> None:
            super().__init__(
                transport=AgentTransport(channel),
                trust_env=False,
                timeout=DEFAULT_TIMEOUT_S,
                follow_redirects=True,
                max_redirects=MAX_REDIRECTS,
            )

        async def aclose(self) -> None:
            pass

        async def __aenter__(self) -> Self:
            return self

        async def __aexit__(self, *_: object) -> None:
            pass

    return AgentClient


AgentClient = client_type(httpx)


async def _send(request: httpx.Request, channel: HttpChannel) -> dict[str, Any]:
    """Return the agent's reply to the request, or a refusal in the same format."""
    url = str(request.url)
    headers = _headers_of(request)
    if request.extensions[ORIGIN] is None and PLACEHOLDER.search(url):
        return _refusal(
            Reason.SECRET_NOT_ALLOWED, "After a redirect to another origin, a URL may not contain a secret."
        )
    size = len(request.method) + len(url) + sum(len(name) + len(value) for name, value in headers)
    if size > MAX_HEAD_BYTES or len(headers) > MAX_HEADERS:
        return _refusal(
            Reason.HTTP_LIMIT_EXCEEDED,
            f"The URL and {len(headers)} headers have {size:,} bytes; the limits are {MAX_HEADERS} headers and "
            f"{MAX_HEAD_BYTES:,} bytes.",
        )
    body = bytearray()
    assert isinstance(request.stream, AsyncIterable)  # AsyncClient has checked this
    async for chunk in request.stream:
        if len(body) + len(chunk) > MAX_REQUEST_BYTES:
            return _refusal(
                Reason.HTTP_LIMIT_EXCEEDED,
                f"The request body exceeds the limit of {MAX_REQUEST_BYTES:,} bytes.",
            )
        body += chunk
    timeout_s = request.extensions.get("timeout", {}).get("read")
    return await channel(
        [request.method, url, headers, bytes(body), timeout_s, request.extensions.get("retries")]
    )


def _refusal(reason: Reason, detail: str) -> dict[str, Any]:
    return {"reason": reason.code, "detail": detail}


def _headers_of(request: httpx.Request) -> list[list[str]]:
    origin = (request.url.scheme, request.url.host, request.url.port)
    if request.extensions.setdefault(ORIGIN, origin) != origin:
        # Never equal again: a chain that returns to the first origin has a path that another server chose.
        request.extensions[ORIGIN] = None
    is_same_origin = request.extensions[ORIGIN] is not None
    headers = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in request.headers.raw]
    return [
        [name, value] for name, value in headers if is_same_origin or name.lower() in CROSS_ORIGIN_HEADERS
    ]
