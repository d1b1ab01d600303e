"""Serves an HTTP mock on the loopback interface, for agents that run in other processes."""

import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import httpx
from aiohttp import web

from hourglass.runtime.local_server import serve_locally
from hourglass.testing.mock_http import MockHttp

logger = logging.getLogger(__name__)
FRAMING_HEADERS = ("content-length", "transfer-encoding", "connection")


@asynccontextmanager
async def serve_mock(current_mock: Callable[[], MockHttp | None]) -> AsyncIterator[str]:
    """Run a local HTTP server that forwards requests to a mock, and yield the server's URL.

    `current_mock` is called for each request to get the mock. The URL that the mock sees is built from the request's
    `Host` header.
    """

    async def respond(request: web.Request) -> web.Response:
        if (mock := current_mock()) is None:
            logger.warning("A handler requested %s, but `http` is not set", request.host)
            return web.Response(status=501, text=f"Set `http` to mock {request.host}.")
        transport = mock if isinstance(mock, httpx.AsyncBaseTransport) else httpx.MockTransport(mock)
        url, body = f"https://{request.host}{request.raw_path}", await request.read()
        # aiohttp logs the traceback of a mock that raises, and responds with 500.
        response = await transport.handle_async_request(
            httpx.Request(request.method, url, headers=request.raw_headers, content=body)
        )
        assert isinstance(response.stream, httpx.AsyncByteStream)
        content = b"".join([chunk async for chunk in response.stream])
        await response.aclose()
        headers = [pair for pair in response.headers.multi_items() if pair[0] not in FRAMING_HEADERS]
        return web.Response(status=response.status_code, headers=headers, body=content)

    application = web.Application()
    application.router.add_route("*", "/{path:.*}", respond)
    async with serve_locally(application, shutdown_timeout_s=0.1) as url:
        yield url
