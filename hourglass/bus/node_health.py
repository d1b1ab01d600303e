"""Health checks for a node's bus connection: streams, clock skew, storage and permissions.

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

from hourglass.bus.full_server import FullServer, is_noted
from hourglass.bus.nats_client import Error, failure, inbox_prefix
from hourglass.bus.nats_connection import NatsConnection
from hourglass.bus.nats_consumer import DurableConsumer
from hourglass.bus.nats_publishing import FOR_NO_STREAM
from hourglass.bus.permissions import ACKS_NAME_ACCOUNT, Access, consumer_of, names_account, permissions_for
from hourglass.bus.port import StreamSpec
from hourglass.bus.stream_repair import is_leaderless
from hourglass.errors import BusError
from hourglass.reasons import Reason

CHECK_S = 1.5
"""Timeout of each check. It is shorter than the readiness timeout, so that the specific reason is reported."""
PERMITTED_S = 30.0
"""Interval between permission checks. The server logs every denied probe."""


@dataclass(slots=True)
class NodeHealth:
    """Runs a node's bus health checks and keeps the latest results."""

    bus: NatsConnection
    full: FullServer
    consumers: Mapping[str, DurableConsumer]
    """The node's active consumers by name, kept current by the bus."""
    clock_ahead_s: float = 0.0
    _permitted_until: float = 0.0
    """Event loop time of the next permission check."""

    async def check(self, streams: tuple[StreamSpec, ...], access: Access | None) -> None:
        """Raise BusError unless the node can work with the bus. See `port.Bus.check`."""
        bus = self.bus
        await bus.ensure_streams(streams, CHECK_S)
        if (error := self.full.error) is not None:
            raise BusError(error.reason, error.detail)
        for consumer in tuple(self.consumers.values()):
            await consumer.check(CHECK_S)
        for stream in streams:
            stream_info = await bus.retry(partial(bus.stream_seen, stream.name), limit_s=CHECK_S)
            if stream_info is None:
                continue
            self.clock_ahead_s = time.time() - datetime.fromisoformat(stream_info["ts"]).timestamp()
            if is_noted(stream_info):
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
        if clock() < self._permitted_until:
            return
        server = self.bus.client.connected_server_version
        # Only newer server releases require the newer acknowledgement subject format.
        needs_both = (server.major, server.minor) >= ACKS_NAME_ACCOUNT
        if refused := [
            subject
            for subject in await forbidden(self.bus, access)
            if needs_both or not names_account(subject)
        ]:
            raise BusError(Reason.BUS_DENIED, f"The server forbids {', '.join(refused)}.")
        self._permitted_until = clock() + PERMITTED_S


TRIES = 3
"""Number of round trips measured. The fastest is used, so that local load is not mistaken for a slow server."""


@dataclass(frozen=True, slots=True)
class ServerSeen:
    """A snapshot of a bus server's state."""

    latency_s: float
    """Round-trip time to the server, in seconds."""
    clock: float | None
    """The server's Unix time, or None if it was not reported."""
    lacks: tuple[str, ...]
    """Names of the streams that do not exist on the server."""
    on_disk: tuple[str, ...] = ()
    """Names of the streams that use file storage."""
    full: tuple[str, ...] = ()
    """Names of the streams that a node has marked as not storing messages."""
    leaderless: tuple[str, ...] = ()
    """The replicated streams that have no leader."""


async def look_at_server(bus: NatsConnection, streams: tuple[str, ...]) -> ServerSeen:
    """Query the server without creating anything. Raises BusError."""
    try:
        latency_s = min([await bus.client.rtt() for _ in range(TRIES)])
        infos = {name: await bus.stream_seen(name, ANSWER_S) or {} for name in streams}
    except Error as error:
        raise failure(bus.config, error) from error
    times = [datetime.fromisoformat(info["ts"]).timestamp() for info in infos.values() if "ts" in info]
    missing = tuple(name for name, stream_info in infos.items() if "config" not in stream_info)
    on_disk = tuple(
        name for name, stream_info in infos.items() if stream_info.get("config", {}).get("storage") == "file"
    )
    full = tuple(name for name, stream_info in infos.items() if is_noted(stream_info))
    leaderless = tuple(name for name, stream_info in infos.items() if is_leaderless(stream_info))
    return ServerSeen(latency_s, max(times, default=None), missing, on_disk, full, leaderless)


NO_JSON = b"{"
ANSWER_S = 5.0
"""Timeout for the server's reply. Rejections are immediate, so this only allows for a busy server."""
REFUSALS_S = 0.5
"""How long to wait for further rejections after the first reply. A subject not rejected by then counts as permitted: a
leaf node rejects immediately but never reports "no responders".
"""


async def forbidden(bus: NatsConnection, access: Access) -> tuple[str, ...]:
    """Return the subjects that `access` needs but the server denies. Raises BusError if the server does not reply."""
    inbox = inbox_prefix(bus.config)
    subjects = [_example(subject) for subject in permissions_for(access, inbox).publish]
    probes = {subject: asyncio.create_task(_may_publish(bus, subject)) for subject in subjects}
    try:
        await asyncio.wait(probes.values(), return_when=asyncio.FIRST_COMPLETED)
        await asyncio.wait(probes.values(), timeout=REFUSALS_S)
        refused = [subject for subject, probe in probes.items() if probe.done() and not probe.result()]
    finally:
        for probe in probes.values():
            probe.cancel()
        await asyncio.gather(*probes.values(), return_exceptions=True)
    return tuple(subject for subject in refused if _by_its_other_name(subject, access, inbox) in refused)


def _by_its_other_name(subject: str, access: Access, inbox: str) -> str:
    """Return the equivalent subject for the consumer's alternative name. A node needs only one of the two."""
    for _, durable in access.consumers:
        keyed_name = consumer_of(durable, inbox)
        if keyed_name in subject:
            return subject.replace(keyed_name, durable)
        if durable in subject:
            return subject.replace(durable, keyed_name)
    return subject


def _example(subject: str) -> str:
    """Replace the wildcards in a subject with tokens that match no real execution, operator or message."""
    return ".".join("0" if token in ("*", ">") else token for token in subject.split("."))


async def _may_publish(bus: NatsConnection, subject: str) -> bool:
    try:
        async with bus.refusals.raised(subject):
            await bus.client.request(subject, NO_JSON, timeout=ANSWER_S, headers=FOR_NO_STREAM)
    except BusError as error:
        if error.reason is Reason.BUS_DENIED:
            return False
        raise
    except nats.errors.NoRespondersError:
        return True  # Permitted, but the stream or consumer does not exist yet.
    except Error as error:
        raise failure(bus.config, error) from error
    return True
