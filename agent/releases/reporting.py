"""Serves bundles in the status API, so that an operator can review releases from another machine."""

import asyncio
from contextlib import suppress

from aiohttp import web

from agent.releases.port import Releases
from hourglass.monitoring.status_server import reject_dns_rebinding
from hourglass.workflow.identifiers import Address, ReleaseId

MAX_DOWNLOADS = 2
"""Maximum number of bundles that the status API sends at a time. Each is held in memory."""
DOWNLOAD_TIMEOUT_S = 60.0
CHUNK_BYTES = 64 * 1024


def release_routes(releases: Releases) -> list[web.RouteDef]:
    """Return the route that serves the bundles of announced releases. It never starts a download."""
    downloads = asyncio.Semaphore(MAX_DOWNLOADS)

    async def bundle(request: web.Request) -> web.StreamResponse:
        creator, digest = (bytes.fromhex(request.match_info[name][2:]) for name in ("creator", "digest"))
        if downloads.locked():
            return web.json_response({"error": "Other bundles are being sent. Retry later."}, status=503)
        async with downloads:
            if (file := releases.bundle_file(ReleaseId(Address(creator), digest))) is not None:
                with suppress(FileNotFoundError):  # evicted meanwhile
                    return await _send(request, await asyncio.to_thread(file.read_bytes))
        return web.json_response({"error": "The agent does not have this bundle."}, status=404)

    return [
        web.get(
            "/releases/{creator:0x[0-9a-fA-F]{40}}/{digest:0x[0-9a-fA-F]{64}}",
            reject_dns_rebinding(bundle),
            allow_head=False,
        )
    ]


async def _send(request: web.Request, data: bytes) -> web.StreamResponse:
    """Send the whole body before returning, so that a slow client counts towards `MAX_DOWNLOADS`."""
    response = web.StreamResponse(headers={"Content-Type": "application/x-tar"})
    response.content_length = len(data)
    try:
        async with asyncio.timeout(DOWNLOAD_TIMEOUT_S):
            await response.prepare(request)
            for start in range(0, len(data), CHUNK_BYTES):
                await response.write(data[start : start + CHUNK_BYTES])
                await asyncio.sleep(0)  # a write to a fast client does not yield to other tasks
    except TimeoutError, ConnectionError:
        if request.transport is not None:
            request.transport.abort()
    return response
