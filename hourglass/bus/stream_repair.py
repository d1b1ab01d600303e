"""Replaces an in-memory stream that cannot elect a leader after a cluster has lost its majority.

Since NATS 2.12, a server with an empty Raft log does not count towards an election's majority, and a restarted server
has an empty log for every in-memory stream and its consumers. If two of three servers are lost and one returns,
file-backed streams recover, but in-memory streams stay leaderless until the third server is back. A new stream needs
only two servers.

The bus is not a source of truth, so a node that consumes such a stream deletes and recreates it, if the bus lets it.
Because this drops the stored messages, the node first waits long enough for an election, and never acts while all
servers are up.
"""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.bus.nats_client import (
    Error,
    describe_error,
    reason_for_error,
)
from hourglass.bus.nats_consumer import DurableConsumer
from hourglass.bus.nats_streams import REPLICAS
from hourglass.bus.permissions import (
    stream_delete_subject,
)
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason

log = Logger()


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
"""The server's response to a stream info request."""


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
