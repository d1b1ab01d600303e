"""Checks a node's bus (streams, clock skew, storage, permissions and TLS certificates), and repairs stuck streams.

A permission is a subject on which a node may publish. Each subject is probed with a message that passes the permission
check and is then rejected for another reason: stream messages name the wrong stream, and JetStream requests are invalid
JSON. The probes store nothing, create nothing and consume no messages.
"""

import asyncio
import json
import ssl
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import nats.errors

from hourglass.bus.config import BusConfig
from hourglass.bus.nats_client import (
    TRANSIENT_REASONS,
    Error,
    describe_error,
    inbox_prefix,
    reason_for_error,
    to_bus_error,
)
from hourglass.bus.nats_connection import REJECT_ME_HEADERS, NatsConnection
from hourglass.bus.nats_consumer import DurableConsumer
from hourglass.bus.nats_streams import REPLICAS
from hourglass.bus.permissions import (
    ACK_V2_SERVER_VERSION,
    Access,
    consumer_name,
    is_v2_ack_subject,
    permissions_for,
    stream_delete_subject,
    stream_info_subject,
    stream_update_subject,
)
from hourglass.bus.port import StreamSpec
from hourglass.bus.topology import PORT
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason

CHECK_TIMEOUT_S = 1.5
"""Timeout of each check. It is shorter than the readiness timeout, so that the specific reason is reported."""
PERMISSION_CHECK_INTERVAL_S = 30.0
"""Interval between permission checks. The server logs every denied probe."""
RETRY_S = 5.0
FULL_MARKER_KEY = "hourglass_stored_nothing_at"
"""Metadata key of the "storage full" marker. The value is a timestamp from the server's clock."""
FULL_MARKER_TTL_S = 6 * RETRY_S
"""The lifetime of a marker without renewal, since the node that set it may have stopped."""

log = Logger()


@dataclass(slots=True)
class FullServerDetector:
    """Tracks whether the bus server is storing messages, from this node's point of view.

    After a failed disk write, a NATS server still serves requests but stores nothing until it is restarted, even if
    space is freed. The only symptom is a silently dropped message (`Publisher.is_discarded`). The node that detects
    this resends the message until it is stored, and meanwhile sets a marker in the stream's metadata. The marker is the
    only signal for nodes that do not publish.
    """

    bus: NatsConnection
    error: BusError | None = None
    """The current storage failure, or None if this node knows of none."""
    _retry_task: asyncio.Task[None] | None = None

    def record_failure(self, detail: str, subject: str, data: bytes) -> BusError:
        """Record that the server dropped this message or rejected it for lack of space, and start retrying."""
        error = BusError(Reason.BUS_FULL, detail)
        if self.error is None:
            self.error, reason = error, error.reason
            log.error(reason.summary, reason=reason.code, detail=detail, advice=reason.advice)
            self._retry_task = asyncio.create_task(self._retry_until_stored(subject, data), name="full bus")
        return error

    async def _retry_until_stored(self, subject: str, data: bytes) -> None:
        # The stream to mark, or None if this node lacks permission to update the stream.
        stream = self.bus.streams.stream_name_for_subject(subject)
        while True:
            if stream is not None and not await self._set_full_marker(stream, True):
                stream = None
            try:
                await self.bus.publish_once(subject, data)
                break
            except BusError as error:
                if error.reason not in TRANSIENT_REASONS:
                    break  # A full server would not reject this specific message.
            await asyncio.sleep(RETRY_S)
        self.error = None
        log.info("the bus stores messages again")
        if stream is not None:
            await self._set_full_marker(stream, False)

    async def _set_full_marker(self, stream: str, is_full: bool) -> bool:
        """Set or clear the "storage full" marker. Return False if this node may not update the stream."""
        try:
            stream_info = await self.bus.api_request(stream_info_subject(stream), b"")
            config = stream_info["config"]
            metadata = dict(stream_info["config"].get("metadata") or {})
            metadata.pop(FULL_MARKER_KEY, None)
            if is_full:
                metadata[FULL_MARKER_KEY] = stream_info["ts"]
            # With a full disk the server returns an error, but still reports the marker.
            await self.bus.api_request(
                stream_update_subject(stream), json.dumps({**config, "metadata": metadata}).encode()
            )
        except Error as error:
            return reason_for_error(error) is not Reason.BUS_DENIED
        return True

    async def close(self) -> None:
        """Cancel the background retry task."""
        if self._retry_task is not None:
            self._retry_task.cancel()
            await asyncio.wait((self._retry_task,))


def has_full_marker(stream: Mapping[str, Any]) -> bool:
    """Return True if the stream info, as reported by the server, has an unexpired "storage full" marker."""
    try:
        marked_at = datetime.fromisoformat(stream["config"]["metadata"][FULL_MARKER_KEY])
        return (datetime.fromisoformat(stream["ts"]) - marked_at).total_seconds() < FULL_MARKER_TTL_S
    except (KeyError, TypeError, ValueError):
        return False


@dataclass(slots=True)
class NodeHealth:
    """Runs a node's bus health checks and keeps the latest results."""

    bus: NatsConnection
    full: FullServerDetector
    consumers: Mapping[str, DurableConsumer]
    """The node's active consumers by name, kept current by the bus."""
    clock_ahead_s: float = 0.0
    _next_permission_check_at: float = 0.0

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


POLL_S = 1.0
UNREPLICATED_POLL_S = 30.0
STUCK_S = 15.0
"""How long the stream must be unusable before it is replaced. An election after losing one server takes 4 to 9 s."""
MAX_STUCK_S = 600.0
"""The longest wait before a stuck stream is replaced. The wait doubles after each replacement that did not help. This
keeps a node with a bad connection from deleting the stream again and again.
"""
MAJORITY_GRACE_S = 7.0
"""Seconds to wait before replacing a stream once a majority of the servers is reachable again. After a network
partition, the servers can elect a leader by themselves in this time.
"""
FOLLOWER_TIMEOUT_NS = 3_000_000_000
"""A follower that is silent for this long counts as down. Followers contact the leader every second."""
FIRST_AFFECTED_VERSION = (2, 12)
"""The first NATS version with this problem. Earlier versions elect a leader without help."""

StreamState = Mapping[str, Any]


def is_leaderless(stream: StreamState) -> bool:
    """Return True if the stream is replicated and has no leader."""
    return "cluster" in stream and not stream["cluster"].get("leader")


def _replica_names(stream: StreamState) -> set[str]:
    cluster = stream.get("cluster", {})
    return {cluster.get("leader"), *(peer["name"] for peer in cluster.get("replicas", ()))} - {None, ""}


def _active_replicas(stream: StreamState) -> set[str]:
    """Return the leader and its recently active followers. `active` is 0 for a follower that was never seen."""
    cluster = stream.get("cluster", {})
    if not cluster.get("leader"):
        return set()
    followers = (
        peer for peer in cluster.get("replicas", ()) if 0 < peer.get("active", 0) < FOLLOWER_TIMEOUT_NS
    )
    return {cluster["leader"], *(peer["name"] for peer in followers)}


@dataclass(slots=True)
class RepairPolicy:
    """Decides from successive observations when to replace the stream. Times are loop times, in seconds."""

    _created: str | None = None
    _stuck_since: float | None = None
    _majority_since: float | None = None
    _wait_s: float = STUCK_S

    def record_healthy(self) -> None:
        """Record that the stream has a leader and the consumer is receiving messages."""
        self._stuck_since = None
        self._majority_since = None
        self._wait_s = STUCK_S

    def should_replace(self, now: float, stream: StreamState | None, on_disk: Sequence[StreamState]) -> bool:
        """Record that the stream is unusable, and return True if it is time to replace it.

        Args:
            now: The time of the observation.
            stream: Its state; None if the servers did not report it.
            on_disk: The states of the streams on disk, which show the servers that are up.
        """
        if stream is not None:
            if self._created not in (None, stream["created"]):
                # Another node has replaced it, and the new stream needs time for its own election.
                self._stuck_since = self._majority_since = None
            self._created = stream["created"]
        if self._stuck_since is None:
            self._stuck_since = now
        if not on_disk or any(
            2 * len(_active_replicas(other)) <= len(_replica_names(other)) for other in on_disk
        ):
            self._majority_since = None
            return False
        if self._majority_since is None:
            self._majority_since = now
        if stream is None or _replica_names(stream) <= set().union(
            *map(_active_replicas, (stream, *on_disk))
        ):
            return False
        if now - self._stuck_since < self._wait_s or now - self._majority_since < MAJORITY_GRACE_S:
            return False
        self._stuck_since = None
        self._majority_since = None
        self._wait_s = min(2 * self._wait_s, MAX_STUCK_S)
        return True


async def run_stream_repair(consumer: DurableConsumer) -> None:
    """Watch the consumer's in-memory stream until cancelled, and replace it if it cannot elect a leader.

    Since NATS 2.12, a server with an empty Raft log does not count towards an election's majority, and a restarted
    server has an empty log for every in-memory stream and its consumers. If two of three servers are lost and one
    returns, file-backed streams recover, but in-memory streams stay leaderless until the third server is back. A new
    stream needs only two servers.

    The bus is not a source of truth, so a node that consumes such a stream deletes and recreates it, if the bus lets
    it. Because this drops the stored messages, the node first waits long enough for an election, and never acts while
    all servers are up.
    """
    bus = consumer.bus
    policy = RepairPolicy()

    async def state_of(name: str) -> StreamState | None:
        try:
            return await bus.fetch_stream_info(name, POLL_S)
        except Error:
            return None

    async def states_on_disk() -> list[StreamState]:
        states = [await state_of(spec.name) for spec in bus.streams.wanted.values() if not spec.in_memory]
        return [state for state in states if state is not None]

    while True:
        await asyncio.sleep(POLL_S)
        stream = await state_of(consumer.stream)
        if stream is not None and not _can_stream_stall(stream):
            policy.record_healthy()
            await asyncio.sleep(UNREPLICATED_POLL_S)
        # The consumer has a Raft group of its own, which may be leaderless while the stream is not.
        elif stream is not None and not is_leaderless(stream) and not consumer.is_unreachable:
            policy.record_healthy()
            # A replacement may have been created without the missing server, which gets its replica once it is back.
            replicas = stream["config"]["num_replicas"]
            if replicas < (bus.streams.replicas or REPLICAS) and any(
                len(_active_replicas(state)) > replicas for state in await states_on_disk()
            ):
                await bus.try_recreate_streams()
        else:
            on_disk = await states_on_disk()
            if policy.should_replace(asyncio.get_running_loop().time(), stream, on_disk):
                await _replace_stream(consumer)


def _can_stream_stall(stream: StreamState) -> bool:
    return bool(stream["config"]["storage"] == "memory" and stream["config"]["num_replicas"] > 1)


async def _replace_stream(consumer: DurableConsumer) -> None:
    bus = consumer.bus
    server = bus.client.connected_server_version
    if (server.major, server.minor) < FIRST_AFFECTED_VERSION:
        return
    log.warning(
        "replacing a stream that cannot elect a leader",
        stream=consumer.stream,
        reason=Reason.BUS_UNREACHABLE.code,
        advice="Its stored messages are dropped and requested again. Start the bus server that is still down.",
    )
    try:
        await bus.api_request(stream_delete_subject(consumer.stream))
    except Error as error:
        log.warning(
            "the stream was not deleted", reason=reason_for_error(error).code, error=describe_error(error)
        )
    except BusError as error:
        log.warning(
            "the stream was not deleted",
            reason=error.reason.code,
            error=error.detail,
            advice="Only an aggregator named with `hourglass bus init --stream-admin` may replace the stream.",
        )
        return
    await bus.try_recreate_streams()
