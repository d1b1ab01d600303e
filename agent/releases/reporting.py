"""Presents releases in the status API, so that an operator can review them from another machine."""

import asyncio
from contextlib import suppress

from aiohttp import web
from typing_extensions import TypedDict

from agent.releases.port import ReleaseId, Releases
from hourglass.monitoring.status_server import reject_dns_rebinding
from hourglass.workflow.identifiers import Address

MAX_DOWNLOADS = 2
"""Maximum number of bundles that the status API sends at a time. Each is held in memory."""
DOWNLOAD_TIMEOUT_S = 60.0
CHUNK_BYTES = 64 * 1024


class ReleaseRow(TypedDict):
    """The state of one announced release on this agent."""

    creator: str
    project: str
    digest: str
    announced_at: int
    state: str
    """`announced`, `waiting_for_delay`, `waiting_for_approval`, `rejected`, `installing`, `missing_secret`,
    `missing_endpoint`, `failed` or `ready`.
    """
    detail: str
    """The missing secrets or chains, a failure's reason code and cause, or why no baseline applies."""
    until: int | None
    """The Unix time at which the delay ends, while the release waits for it."""
    compared_with: str | None
    """The digest of the project's previous accepted release, with which `hourglass agent review` compares."""
    decision: str | None
    """`approved_by_command`, `rejected_by_command`, `accepted_automatically`, or the release's value in `decisions`
    followed by `_in_settings`.
    """
    decided_at: int | None
    """The Unix time at which the agent applied the decision."""


def release_rows(releases: Releases) -> list[ReleaseRow]:
    """Return one row for each announced release of an accepted creator."""
    return [
        {
            "creator": str(report.announcement.creator),
            "project": report.announcement.project,
            "digest": f"0x{report.announcement.digest.hex()}",
            "announced_at": report.announcement.announced_at,
            "state": report.state.status.value,
            "detail": report.state.detail,
            "until": report.state.until,
            "compared_with": None if report.previous is None else f"0x{report.previous.digest.hex()}",
            "decision": report.decision or None,
            "decided_at": report.decided_at if report.decision else None,
        }
        for report in releases.reports()
    ]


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
    except (TimeoutError, ConnectionError):
        if request.transport is not None:
            request.transport.abort()
    return response
