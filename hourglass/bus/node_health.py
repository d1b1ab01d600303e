"""Checks a node's bus: its streams, clock skew, storage and permissions.

A permission is a subject on which a node may publish. Each subject is probed with a message that passes the permission
check and is then rejected for another reason: stream messages name the wrong stream, and JetStream requests are invalid
JSON. The probes store nothing, create nothing and consume no messages.
"""

import asyncio
import time
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from functools import partial

import nats.errors

from hourglass.bus.full_server import FullServerDetector, has_full_marker
from hourglass.bus.nats_client import (
    Error,
    inbox_prefix,
    to_bus_error,
)
from hourglass.bus.nats_connection import NatsConnection
from hourglass.bus.nats_consumer import DurableConsumer
from hourglass.bus.nats_publishing import REJECT_ME_HEADERS
from hourglass.bus.permissions import (
    ACK_V2_SERVER_VERSION,
    Access,
    consumer_name,
    is_v2_ack_subject,
    permissions_for,
)
from hourglass.bus.port import StreamSpec
from hourglass.bus.stream_repair import is_leaderless
from hourglass.errors import BusError
from hourglass.reasons import Reason

CHECK_TIMEOUT_S = 1.5
"""Timeout of each check. It is shorter than the readiness timeout, so that the specific reason is reported."""
PERMISSION_CHECK_INTERVAL_S = 30.0
"""Interval between permission checks. The server logs every denied probe."""


@dataclass(slots=True)
class NodeHealth:
    """Runs a node's bus health checks and keeps the latest results."""

    bus: NatsConnection
    full: FullServerDetector
    consumers: Mapping[str, DurableConsumer]
    """The node's active consumers by name, kept current by the bus."""
    clock_ahead_s: float = 0.0
    _next_permission_check_at: float = 0.0
    """Event loop time of the next permission check."""

    async def check(self, streams: tuple[StreamSpec, ...], access: Access | None) -> None:
        """Raise BusError unless the node can work with the bus. See `port.Bus.check`."""
        bus = self.bus
        await bus.ensure_streams(streams, CHECK_TIMEOUT_S)
        if (error := self.full.error) is not None:
            raise BusError(error.reason, error.detail)
        for consumer in tuple(self.consumers.values()):
            await consumer.check(CHECK_TIMEOUT_S)
        for stream in streams:
            stream_info = await bus.retry(
                partial(bus.fetch_stream_info, stream.name), limit_s=CHECK_TIMEOUT_S
            )
            if stream_info is None:
                continue
            self.clock_ahead_s = time.time() - datetime.fromisoformat(stream_info["ts"]).timestamp()
            if has_full_marker(stream_info):
                raise BusError(
                    Reason.BUS_FULL,
                    f"Another node reports that the stream {stream.name} is not storing messages.",
                )
            if is_leaderless(stream_info):
                raise BusError(Reason.BUS_UNREACHABLE, f"The stream {stream.name} has no leader.")
        if access is not None:
            await self._check_permissions(access)

    async def _check_permissions(self, access: Access) -> None:
        clock = asyncio.get_running_loop().time
        if clock() < self._next_permission_check_at:
            return
        server = self.bus.client.connected_server_version
        # Only newer server releases require the newer acknowledgement subject format.
        needs_both = (server.major, server.minor) >= ACK_V2_SERVER_VERSION
        if refused := [
            subject
            for subject in await find_denied_subjects(self.bus, access)
            if needs_both or not is_v2_ack_subject(subject)
        ]:
            raise BusError(Reason.BUS_DENIED, f"The server forbids {', '.join(refused)}.")
        self._next_permission_check_at = clock() + PERMISSION_CHECK_INTERVAL_S


RTT_SAMPLES = 3
"""Number of round trips measured. The fastest is used, so that local load is not mistaken for a slow server."""


@dataclass(frozen=True, slots=True)
class ServerSnapshot:
    """A snapshot of a bus server's state."""

    latency_s: float
    clock: float | None
    """The server's Unix time, or None if it was not reported."""
    missing_streams: tuple[str, ...]
    on_disk: tuple[str, ...] = ()
    """Names of the streams that use file storage."""
    full: tuple[str, ...] = ()
    """Names of the streams that a node has marked as not storing messages."""
    leaderless: tuple[str, ...] = ()
    without_ttls: tuple[str, ...] = ()
    """The streams that keep every message for their maximum age."""


async def inspect_server(bus: NatsConnection, streams: tuple[str, ...]) -> ServerSnapshot:
    """Query the server without creating anything. Raises BusError."""
    try:
        latency_s = min([await bus.client.rtt() for _ in range(RTT_SAMPLES)])
        infos = {name: await bus.fetch_stream_info(name, REPLY_TIMEOUT_S) or {} for name in streams}
    except Error as error:
        raise to_bus_error(bus.config, error) from error
    times = [datetime.fromisoformat(info["ts"]).timestamp() for info in infos.values() if "ts" in info]
    missing = tuple(name for name, stream_info in infos.items() if "config" not in stream_info)
    on_disk = tuple(
        name for name, stream_info in infos.items() if stream_info.get("config", {}).get("storage") == "file"
    )
    full = tuple(name for name, stream_info in infos.items() if has_full_marker(stream_info))
    leaderless = tuple(name for name, stream_info in infos.items() if is_leaderless(stream_info))
    without_ttls = tuple(
        name for name, info in infos.items() if "config" in info and not info["config"].get("allow_msg_ttl")
    )
    clock = max(times, default=None)
    return ServerSnapshot(latency_s, clock, missing, on_disk, full, leaderless, without_ttls)


INVALID_JSON = b"{"
REPLY_TIMEOUT_S = 5.0
"""Timeout for the server's reply. Rejections are immediate, so this only allows for a busy server."""
REJECTION_WAIT_S = 0.5
"""Seconds to wait for more permission errors after the first reply. Subjects without an error by then count as
permitted. A leaf node sends no reply for permitted subjects, so only a timeout can end the wait.
"""


async def find_denied_subjects(bus: NatsConnection, access: Access) -> tuple[str, ...]:
    """Return the subjects that `access` needs but the server denies. Raises BusError if the server does not reply."""
    inbox = inbox_prefix(bus.config)
    subjects = [_fill_wildcards(subject) for subject in permissions_for(access, inbox).publish]
    probes = {subject: asyncio.create_task(_may_publish(bus, subject)) for subject in subjects}
    try:
        await asyncio.wait(probes.values(), return_when=asyncio.FIRST_COMPLETED)
        await asyncio.wait(probes.values(), timeout=REJECTION_WAIT_S)
        refused = [subject for subject, probe in probes.items() if probe.done() and not probe.result()]
    finally:
        for probe in probes.values():
            probe.cancel()
        await asyncio.gather(*probes.values(), return_exceptions=True)
    return tuple(subject for subject in refused if _alternate_subject(subject, access, inbox) in refused)


def _alternate_subject(subject: str, access: Access, inbox: str) -> str:
    """Return the same subject with the consumer's other possible name. A node needs permission for only one of the
    names.
    """
    for _, durable in access.consumers:
        keyed_name = consumer_name(durable, inbox)
        if keyed_name in subject:
            return subject.replace(keyed_name, durable)
        if durable in subject:
            return subject.replace(durable, keyed_name)
    return subject


def _fill_wildcards(subject: str) -> str:
    """Replace the wildcards in a subject with tokens that match no real execution, operator or message."""
    return ".".join("0" if token in ("*", ">") else token for token in subject.split("."))


async def _may_publish(bus: NatsConnection, subject: str) -> bool:
    try:
        async with bus.refusals.raise_on_rejection(subject):
            await bus.client.request(
                subject, INVALID_JSON, timeout=REPLY_TIMEOUT_S, headers=REJECT_ME_HEADERS
            )
    except BusError as error:
        if error.reason is Reason.BUS_DENIED:
            return False
        raise
    except nats.errors.NoRespondersError:
        return True  # Permitted, but the stream or consumer does not exist yet.
    except Error as error:
        raise to_bus_error(bus.config, error) from error
    return True
