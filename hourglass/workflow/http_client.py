"""The httpx client behind `ctx.http`.

The client runs in the handler's process, where the handler could bypass its checks. The agent therefore does not rely
on these checks.
"""

from typing import Self

import httpx

from hourglass.reasons import Reason, reason_by_code
from hourglass.workflow.http import (
    MAX_HEAD_BYTES,
    MAX_HEADERS,
    MAX_REQUEST_BYTES,
    HttpChannel,
    HttpRefusedError,
)
from hourglass.workflow.permissions import PLACEHOLDER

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


class RefusedRequestError(HttpRefusedError, httpx.TransportError):
    """An `HttpRefusedError` that httpx and SDKs treat as a transport error."""

    def __init__(self, reason: Reason, detail: str = "") -> None:
        # The constructors of the two base classes have incompatible signatures.
        Exception.__init__(self, reason, detail)
        self.reason, self.detail, self.advice = reason, detail, reason.advice
        self._request = None


class AgentTransport(httpx.AsyncBaseTransport):
    """Sends each request to the agent, and returns the complete response."""

    def __init__(self, channel: HttpChannel) -> None:
        self._channel = channel

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Have the agent perform one request. Raises `httpx.TransportError`."""
        url, headers = str(request.url), _headers_of(request)
        if request.extensions[ORIGIN] is None and PLACEHOLDER.search(url):
            raise RefusedRequestError(
                Reason.SECRET_NOT_ALLOWED,
                "After a redirect to another origin, a URL may not contain a secret.",
            )
        size = len(request.method) + len(url) + sum(len(name) + len(value) for name, value in headers)
        if size > MAX_HEAD_BYTES or len(headers) > MAX_HEADERS:
            raise RefusedRequestError(
                Reason.HTTP_LIMIT_EXCEEDED,
                f"The URL and {len(headers)} headers have {size:,} bytes; the limits are {MAX_HEADERS} headers and "
                f"{MAX_HEAD_BYTES:,} bytes.",
            )
        timeout_s = request.extensions.get("timeout", {}).get("read")
        retries = request.extensions.get("retries")
        reply = await self._channel(
            [request.method, url, headers, await _body_of(request), timeout_s, retries]
        )
        if "status" in reply:
            return httpx.Response(
                reply["status"],
                headers=[(name, value) for name, value in reply["headers"]],
                stream=httpx.ByteStream(reply["body"]),
            )
        reason = reason_by_code(reply["reason"]) or Reason.HANDLER_FAILED
        if reason is Reason.HTTP_TIMED_OUT:
            raise httpx.ReadTimeout(reply["detail"])
        if reason is Reason.HTTP_UNREACHABLE:
            raise httpx.ConnectError(reply["detail"])
        if reason is Reason.HTTP_FAILED:
            raise httpx.ReadError(reply["detail"])
        raise RefusedRequestError(reason, reply["detail"])


class AgentClient(httpx.AsyncClient):
    """An httpx client that sends all requests through the agent.

    Closing the client has no effect. The handler can therefore still use it after an SDK has closed it.
    """

    def __init__(self, channel: HttpChannel) -> None:
        super().__init__(
            transport=AgentTransport(channel),
            trust_env=False,
            timeout=DEFAULT_TIMEOUT_S,
            follow_redirects=True,
            max_redirects=MAX_REDIRECTS,
        )

    async def aclose(self) -> None:
        """Do nothing, so that the client stays usable."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass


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


async def _body_of(request: httpx.Request) -> bytes:
    body = bytearray()
    assert isinstance(request.stream, httpx.AsyncByteStream)  # AsyncClient has checked this
    async for chunk in request.stream:
        if len(body) + len(chunk) > MAX_REQUEST_BYTES:
            raise RefusedRequestError(
                Reason.HTTP_LIMIT_EXCEEDED,
                f"The request body exceeds the limit of {MAX_REQUEST_BYTES:,} bytes.",
            )
        body += chunk
    return bytes(body)
