"""Sends one request to a package index. An agent runs this code in the creator's host process."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from functools import partial

import aiohttp
from yarl import URL

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.runtime.bounded_connector import BoundedConnector
from hourglass.runtime.http_fetch import proxy_for

CHUNK_BYTES = 256 * 1024
SILENCE_S = 30.0
"""The number of seconds to wait for the package index. The timeout applies to connecting and to each read."""


@dataclass(frozen=True, slots=True, repr=False)  # the URL may contain credentials
class IndexResponse:
    """A response whose body has not been read yet."""

    status: int
    content_type: str
    url: str
    """The URL after any redirects."""
    read: Callable[[], Awaitable[bytes]]
    """Returns the next chunk of the body, or empty bytes at its end."""


RequestIndex = Callable[[str, str], AbstractAsyncContextManager[IndexResponse]]
"""Opens the response for a URL and an `Accept` header, as `request_index` does."""


@asynccontextmanager
async def request_index(
    url: str, accept: str, default_proxy: str | None = None
) -> AsyncIterator[IndexResponse]:
    """Open the response to a GET request. Raises ReleaseError(INDEX_UNREACHABLE), also for a failed read.

    The operator chooses the index, so the proxy variables apply. `default_proxy` is used if they name no proxy.
    """

    async def route(
        request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        # Decided again after each redirect: an internal index may redirect to a public file server.
        if (proxy := proxy_for(str(request.url), default_proxy)) is not None:
            request.update_proxy(URL(proxy), None, None)
        return await send(request)

    timeout = aiohttp.ClientTimeout(total=None, sock_connect=SILENCE_S, sock_read=SILENCE_S)
    try:
        async with (
            aiohttp.ClientSession(connector=BoundedConnector(), timeout=timeout) as session,
            session.get(url, headers={"Accept": accept}, middlewares=(route,)) as response,
        ):
            read = partial(response.content.read, CHUNK_BYTES)
            yield IndexResponse(response.status, response.content_type, str(response.url), read)
    except (aiohttp.ClientError, TimeoutError, ValueError, IndexError) as error:
        raise index_failure(error) from None


def index_failure(error: Exception) -> ReleaseError:
    """Describe a failed request by the error's type only. The message may contain the URL with its credentials."""
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return ReleaseError(Reason.INDEX_UNREACHABLE, f"The operator's proxy returned status {error.status}.")
    return ReleaseError(
        Reason.INDEX_UNREACHABLE, f"The request to the index failed with {type(error).__name__}."
    )
