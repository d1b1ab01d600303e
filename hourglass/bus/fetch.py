"""Downloads a release bundle from the bus or its author's HTTPS mirrors, none of which is trusted."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from hashlib import sha256

import aiohttp

from hourglass.bus.store import BundleStore
from hourglass.common.logger import Logger
from hourglass.errors import BusError, HourglassError, RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard
from hourglass.runtime.work_budget import Work
from hourglass.secrets.redaction import redact

MAX_MIRRORS = 8
"""How many of an announcement's mirrors are tried."""
MIN_CHARGE_BYTES = 256 * 1024
"""The least that one source costs of a budget. It covers headers, metadata and an oversized chunk."""
MAX_REDIRECTS = 5
SOURCE_TIMEOUT_S = 120.0
"""The time limit for one source, including DNS and redirects."""
IDLE_TIMEOUT_S = 10.0
"""The time limit for connecting to a mirror, and for each read."""
MIN_READ_BYTES, READ_PAUSE_S = 16 * 1024, 0.005
"""The read size below which a download pauses, and the length of the pause. The pause keeps a mirror that sends single
bytes from occupying the event loop.
"""

log = Logger()


async def fetch_bundle(
    creator: bytes,
    digest: bytes,
    size: int,
    mirrors: Sequence[str],
    store: BundleStore | None,
    *,
    max_bytes: int,
    guard: AddressGuard | None = None,
    timeout_s: float = SOURCE_TIMEOUT_S,
    work: Work | None = None,
) -> bytes:
    """Return the announced bundle from the first source that has it: the store, then each mirror in order.

    Args:
        creator: The address that announced the bundle.
        digest: The announced SHA-256 digest. Only bytes with this digest are returned.
        size: The announced size. No source is read beyond it.
        mirrors: The announced URLs, each of the bundle itself.
        store: The bus's store, or None to use only mirrors.
        max_bytes: The largest `size` to accept.
        guard: The creator's address guard. Default: public HTTPS servers only.
        timeout_s: The time limit for each source.
        work: The creator's budget. Each source that is tried costs `size`, whatever it returns. A URL that is refused
            without a request costs MIN_CHARGE_BYTES.

    Raises:
        RefusedError: With DOWNLOAD_INVALID if `size` is out of range, which is final. With BUNDLE_UNAVAILABLE if every
            source failed, which may be temporary; the detail gives each source's cause.
    """
    if not 0 < size <= max_bytes:
        raise _invalid(f"The announced size is {size} bytes; expected 1 to {max_bytes}.")
    guard, work = guard or AddressGuard(), work or Work()
    sources: dict[str, Callable[[], Awaitable[bytes | None]]] = {}
    refused: set[str] = set()
    if store is not None:
        sources["Bus"] = partial(store.get, creator, digest, size)
    for number, url in enumerate(mirrors[:MAX_MIRRORS], 1):
        # Mirrors are named by number, because the URL is the author's text.
        sources[f"Mirror {number}"] = partial(_download, url, size, guard)
        try:
            guard.check_url(url)
        except Exception:  # reported when the mirror's turn comes
            refused.add(f"Mirror {number}")
    failures: list[str] = []
    for name, read in sources.items():
        await work.admit(MIN_CHARGE_BYTES if name in refused else max(size, MIN_CHARGE_BYTES))
        try:
            async with asyncio.timeout(timeout_s):
                data = await read()
            if data is None:
                cause = "Not found."
            elif len(data) != size or (await work.submit(sha256, data)).digest() != digest:
                cause = "The content does not have the announced size and digest."
            else:
                if failures:
                    log.info("fetched a bundle from a mirror", source=name, detail=" ".join(failures))
                return data
        except BusError as error:
            # The detail is published, and unlike a mirror's it describes the operator's own connection.
            cause = redact(error.detail)
        except HourglassError as error:
            cause = error.detail
        except TimeoutError:
            cause = "Timed out."
        except Exception as error:
            # aiohttp parses a redirect before the guard sees it, and its URL parser raises even IndexError.
            # Only the type is reported, because the message may quote the server.
            cause = f"The request failed with {type(error).__name__}."
        failures.append(f"{name}: {cause}")
    if not mirrors:
        failures.append("The release has no mirrors.")
    raise RefusedError(Reason.BUNDLE_UNAVAILABLE, " ".join(failures))


async def _download(url: str, size: int, guard: AddressGuard) -> bytes | None:
    """Return the response body, which has at most `size` bytes, or None for status 404."""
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
