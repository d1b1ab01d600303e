"""Downloads a release bundle from the bus or its author's HTTPS mirrors, none of which is trusted."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from hashlib import sha256

from hourglass.bus.mirrors import download_from_mirror
from hourglass.bus.port import BundleStore
from hourglass.common.logger import Logger
from hourglass.errors import BusError, HourglassError, RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard, host_of
from hourglass.runtime.work_budget import Work
from hourglass.secrets.redaction import redact

MAX_MIRRORS = 8
"""How many of an announcement's mirrors are tried."""
MIN_CHARGE_BYTES = 256 * 1024
"""The least that one source costs of a budget. It covers headers, metadata and an oversized chunk."""
SOURCE_TIMEOUT_S = 120.0
"""The time limit for one source, including DNS and redirects."""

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
    download: Callable[[str, int], Awaitable[bytes | None]] | None = None,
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
        download: Requests a mirror, given its URL and `size`. Default: `download_from_mirror` in this process.

    Raises:
        RefusedError: With DOWNLOAD_INVALID if `size` is out of range, which is final. With BUNDLE_UNAVAILABLE if every
            source failed, which may be temporary; the detail gives each source's cause.
    """
    if not 0 < size <= max_bytes:
        raise RefusedError(
            Reason.DOWNLOAD_INVALID, f"The announced size is {size} bytes; expected 1 to {max_bytes}."
        )
    guard = guard or AddressGuard()
    work = work or Work()
    download = download or partial(download_from_mirror, guard)
    sources: dict[str, Callable[[], Awaitable[bytes | None]]] = {}
    refused: set[str] = set()
    if store is not None:
        sources["Bus"] = partial(store.get, creator, digest, size)
    for number, url in enumerate(mirrors[:MAX_MIRRORS], 1):
        # Mirrors are named by number, because the URL is the author's text.
        sources[f"Mirror {number}"] = partial(download, url, size)
        try:
            parsed = guard.check_url(url)
            guard.require_allowed(host_of(parsed), parsed.port)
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
