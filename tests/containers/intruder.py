"""Runs in a container: publishes one message on the test's bus, and prints the reason code if it is denied."""

import asyncio
import sys
from pathlib import Path

from hourglass.bus.config import BusConfig, BusTlsConfig
from hourglass.bus.nats import NatsBus
from hourglass.errors import BusError

URL, CA = "tls://nats-1:4222", Path("/etc/hourglass/authority.pem")


async def main(subject: str, key: str | None) -> None:
    """Publish on this subject, with or without a key."""
    config = BusConfig(
        url=URL,
        tls=BusTlsConfig(ca_file=CA),
        nkey_seed_file=None if key is None else Path(key),
        connect_timeout_s=120.0,
        publish_timeout_s=120.0,
    )
    try:
        async with NatsBus.connect(config) as bus:
            await bus.publish(subject, b"forged")
    except BusError as error:
        sys.stdout.write(error.reason.code)
    else:
        sys.stdout.write("let through")


asyncio.run(main(*sys.argv[1:3], *[None] * (3 - len(sys.argv))))
