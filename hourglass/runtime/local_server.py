"""Runs the HTTP servers of local networks, forks, mocks and benchmarks."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from aiohttp import web


@asynccontextmanager
async def serve_locally(
    application: web.Application, host: str = "127.0.0.1", port: int = 0, shutdown_timeout_s: float = 60.0
) -> AsyncIterator[str]:
    """Serve an application, by default on a free loopback port, and yield its URL."""
    runner = web.AppRunner(application, access_log=None, shutdown_timeout=shutdown_timeout_s)
    await runner.setup()
    try:
        await web.TCPSite(runner, host, port).start()
        yield f"http://{host}:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()
