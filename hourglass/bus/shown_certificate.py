"""Reads the expiry time of the TLS certificates that bus servers present to new connections."""

import asyncio
import ssl
from urllib.parse import urlsplit

from hourglass.bus.config import BusConfig
from hourglass.bus.topology import PORT
from hourglass.errors import BusError
from hourglass.reasons import Reason

ANSWER_S = 5.0


async def certificate_end(config: BusConfig) -> float | None:
    """Return the earliest Unix expiry time of the servers' certificates, or None if TLS is not configured.

    An established connection keeps its original certificate, so this function opens new connections. Raises BusError if
    no server responds.
    """
    tls = config.tls
    places = [
        urlsplit(one if "://" in one else f"nats://{one}") for one in config.url.replace(" ", "").split(",")
    ]
    if tls is None:
        places = [one for one in places if one.scheme == "tls"]
    if not places:
        return None
    context = ssl.create_default_context() if tls is None else tls.context()
    at_once = tls is not None and tls.handshake_first
    asked = (_shown(one.hostname or "", one.port or PORT, context, at_once) for one in places)
    found = await asyncio.gather(*asked, return_exceptions=True)
    ends = [one for one in found if isinstance(one, float)]
    if not ends:
        raise BusError(Reason.BUS_UNREACHABLE, f"No bus server presented a TLS certificate: {found[0]!r}")
    return min(ends)


async def _shown(host: str, port: int, context: ssl.SSLContext, at_once: bool) -> float:
    async with asyncio.timeout(ANSWER_S):
        reader, writer = await asyncio.open_connection(host, port, ssl=context if at_once else None)
        try:
            if not at_once:
                await reader.readline()  # The server first sends its INFO line in plaintext.
                await writer.start_tls(context, server_hostname=host)
            return float(ssl.cert_time_to_seconds(writer.get_extra_info("peercert")["notAfter"]))
        finally:
            writer.close()
