"""Downloads a bundle from one untrusted mirror. An agent runs this code in the creator's host process."""

import asyncio
from collections.abc import Iterable
from pathlib import Path

import aiohttp

from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard
from hourglass.runtime.bounded_connector import bounded_tls_context

MAX_REDIRECTS = 5
IDLE_TIMEOUT_S = 10.0
"""The time limit for connecting to a mirror, and for each read."""
MIN_READ_BYTES = 16 * 1024
"""The read size below which a download pauses. The pause keeps a mirror that sends single bytes from using up the
creator's CPU share.
"""
READ_PAUSE_S = 0.005
"""The length of that pause."""


def create_mirror_guard(
    private_mirrors: Iterable[str],
    ca_file: Path | None,
    allowed_hosts: Iterable[str] | None,
    proxy: str | None,
) -> AddressGuard:
    """Create the guard for one creator's mirrors. Raises ConfigError if `ca_file` is unusable.

    It ignores `egress.private_hosts`, because mirrors are requested before the operator has reviewed anything.
    """
    tls = None if ca_file is None else bounded_tls_context(ca_file)
    return AddressGuard(
        private_mirrors, tls=tls, allow_plain_http=True, allowed_hosts=allowed_hosts, proxy=proxy
    )


async def download_from_mirror(guard: AddressGuard, url: str, size: int) -> bytes | None:
    """Return the response body, which has at most `size` bytes, or None for status 404.

    An agent runs this function in the creator's host process.
    """
    timeout = aiohttp.ClientTimeout(connect=IDLE_TIMEOUT_S, sock_read=IDLE_TIMEOUT_S)
    async with (
        guard.session(timeout=timeout, auto_decompress=False) as session,
        session.get(
            guard.check_url(url), headers={"Accept-Encoding": "identity"}, max_redirects=MAX_REDIRECTS + 1
        ) as response,
    ):
        if response.status == 404:
            return None
        if response.status != 200:
            raise _invalid(f"The response has status {response.status}.")
        if response.content_length not in (None, size):
            raise _invalid(f"The response's Content-Length is not the announced {size} bytes.")
        body = bytearray()
        async for chunk in response.content.iter_any():
            if len(body) + len(chunk) > size:
                raise _invalid(f"The response is larger than the announced {size} bytes.")
            body += chunk
            await asyncio.sleep(READ_PAUSE_S if len(chunk) < MIN_READ_BYTES else 0)
        return bytes(body)


def _invalid(detail: str) -> RefusedError:
    return RefusedError(Reason.DOWNLOAD_INVALID, detail)
