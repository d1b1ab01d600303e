"""Reads the expiry time of the TLS certificates that bus servers present to new connections."""

import asyncio
import ssl
from urllib.parse import urlsplit

from hourglass.bus.config import BusConfig
from hourglass.bus.topology import PORT
from hourglass.errors import BusError
from hourglass.reasons import Reason

HANDSHAKE_TIMEOUT_S = 5.0


async def earliest_certificate_expiry(config: BusConfig) -> float | None:
    """Return the earliest Unix expiry time of the servers' certificates, or None if TLS is not configured.

    An established connection keeps its original certificate, so this function opens new connections. Raises BusError if
    no server responds.
    """
    tls = config.tls
    urls = [
        urlsplit(url if "://" in url else f"nats://{url}") for url in config.url.replace(" ", "").split(",")
    ]
    if tls is None:
        urls = [url for url in urls if url.scheme == "tls"]
    if not urls:
        return None
    context = ssl.create_default_context() if tls is None else tls.build_ssl_context()
    handshake_first = tls is not None and tls.handshake_first
    probes = (_fetch_expiry(url.hostname or "", url.port or PORT, context, handshake_first) for url in urls)
    results = await asyncio.gather(*probes, return_exceptions=True)
    expiries = [result for result in results if isinstance(result, float)]
    if not expiries:
        raise BusError(Reason.BUS_UNREACHABLE, f"No bus server presented a TLS certificate: {results[0]!r}")
    return min(expiries)


async def _fetch_expiry(host: str, port: int, context: ssl.SSLContext, handshake_first: bool) -> float:
    async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
        reader, writer = await asyncio.open_connection(host, port, ssl=context if handshake_first else None)
        try:
            if not handshake_first:
                await reader.readline()  # The server first sends its INFO line in plaintext.
                await writer.start_tls(context, server_hostname=host)
            return float(ssl.cert_time_to_seconds(writer.get_extra_info("peercert")["notAfter"]))
        finally:
            writer.close()
