"""Creates and updates JetStream streams, adapting replicas and size limits to the server's capacity.

NATS cannot convert a file-backed stream to memory storage. A node with the necessary permission deletes and recreates
such a stream instead.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from math import inf
from typing import Any

import nats.js.errors
from nats.js import JetStreamContext
from nats.js.api import DiscardPolicy, RetentionPolicy, StorageType, StreamConfig, StreamInfo

from hourglass.bus.nats_client import NO_PEERS, peers_lack_storage
from hourglass.bus.permissions import (
    stream_create_subject,
    stream_delete_subject,
    stream_info_subject,
    stream_update_subject,
)
from hourglass.bus.port import StreamSpec, subject_matches_any
from hourglass.bus.server_errors import RejectionTracker
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason

REPLICAS = 3
"""Default replica count in a cluster. Acknowledged messages survive the loss of one server."""
NO_CLUSTER = 10074
"""JetStream's code for replicas requested from a single server."""
INSUFFICIENT_DISK = 10047
"""JetStream's code for a stream that would reserve more disk space than is free."""
NO_MEMORY = 10028
"""JetStream's code for a stream that would exceed the server's memory limit for streams."""
MIN_STREAM_BYTES = 16 * 1024 * 1024
"""The smallest size limit that a stream gets when the server is short of space. This is ample for a local network."""
CONFIG_CONFLICT_CODES = frozenset({10052, 10065})
"""JetStream's codes for an invalid stream configuration and for subjects that overlap another stream's."""
COMPARED_SETTINGS = (
    *("subjects", "max_age", "max_bytes", "max_msg_size"),
    *("max_msgs", "max_msgs_per_subject", "num_replicas"),
)
"""The stream settings that are compared to decide whether a stream needs an update."""
UNLIMITED = -1
CREATE_DENIED_BACKOFF_S = 30.0
"""How long a node without permission to create or update a stream waits before it tries again."""
DELETE_DENIED_BACKOFF_S = 600.0
"""How long a node without permission to delete a stream waits before it tries again."""
TTLS_BACKOFF_S = 600.0
"""How long a node that has failed to allow TTLs waits before it tries again."""

log = Logger()


@dataclass(slots=True)
class NatsStreams:
    """Manages the streams that a node needs."""

    refusals: RejectionTracker
    replicas: int | None
    """Replica count per stream. None means three in a cluster, otherwise one."""
    wanted: dict[str, StreamSpec] = field(default_factory=dict)
    _denied_until: dict[str, float] = field(default_factory=dict)
    """For each API subject that the server has denied, the event loop time until which the node does not use it."""
    _skip_migration_until: float = 0.0
    """Event loop time until which the node does not try to move streams from disk to memory."""
    _skip_ttls_until: float = 0.0
    """Event loop time until which the node does not try to allow TTLs."""

    async def ensure_all(self, jetstream: JetStreamContext) -> None:
        """Create or update the streams. Raises BusError or a nats-py error."""
        for spec in self.wanted.values():
            try:
                await self._ensure_stream(jetstream, spec)
            except nats.js.errors.APIError as error:
                if error.err_code == NO_CLUSTER:
                    detail = f"`bus.replicas` is {self.replicas}, but the server is not in a cluster."
                    raise BusError(Reason.INVALID_CONFIG, detail) from error
                if error.err_code == NO_PEERS:
                    needed = self.replicas or REPLICAS
                    detail = f"{spec.name} needs {needed} servers. Start them, or set `bus.replicas`."
                    raise BusError(Reason.BUS_UNREACHABLE, detail) from error
                if error.err_code in CONFIG_CONFLICT_CODES:
                    detail = (
                        f"The server cannot create stream {spec.name}: {error.description}. If another stream "
                        "conflicts with it, delete that stream, or use a NATS account that has no streams."
                    )
                    raise BusError(Reason.INVALID_CONFIG, detail) from error
                raise

    def stream_name_for_subject(self, subject: str) -> str | None:
        """Return the name of the stream that stores this subject."""
        return next(
            (spec.name for spec in self.wanted.values() if subject_matches_any(spec.subjects, subject)), None
        )

    async def _ensure_stream(self, jetstream: JetStreamContext, spec: StreamSpec) -> None:
        # Read the state first: nodes with read-only permissions, as agents should have, can use existing streams.
        try:
            async with self.refusals.raise_on_rejection(stream_info_subject(spec.name)):
                stream_info = await jetstream.stream_info(spec.name)
        except nats.js.errors.NotFoundError:
            await self._create(jetstream, spec)
        else:
            is_on_disk = stream_info.config.storage != StorageType.MEMORY
            if spec.in_memory and is_on_disk and await self._delete(jetstream, spec):
                await self._create(jetstream, spec)
            else:
                await self._update(jetstream, spec, stream_info)

    async def _delete(self, jetstream: JetStreamContext, spec: StreamSpec) -> bool:
        """Delete the stream. Return False if the node lacks permission or the server lacks memory to recreate it."""
        now = asyncio.get_running_loop().time()
        if now < self._skip_migration_until:
            return False
        try:
            async with self.refusals.raise_on_rejection(stream_delete_subject(spec.name)):
                await jetstream.delete_stream(spec.name)
        except nats.js.errors.NotFoundError:
            return True
        except BusError:
            if self.refusals.connection_error is not None:
                raise
            self._skip_migration_until = now + DELETE_DENIED_BACKOFF_S
            return False
        log.info("a stream moves from the bus server's disk to its memory", stream=spec.name)
        return True

    async def _create(self, jetstream: JetStreamContext, spec: StreamSpec) -> None:
        majority = (self.replicas or REPLICAS) // 2 + 1

        async def add(config: StreamConfig) -> None:
            while True:
                try:
                    await jetstream.add_stream(config)
                    break
                except nats.js.errors.APIError as error:
                    if error.err_code == NO_CLUSTER and self.replicas is None and config.num_replicas != 1:
                        config = config.evolve(num_replicas=1)
                    elif config.storage == StorageType.MEMORY and _lacks_memory(error):
                        config = config.evolve(storage=StorageType.FILE)
                        # Never retry the move to memory: each retry would delete the stored messages.
                        self._skip_migration_until = inf
                        _warn_low_memory(spec)
                    elif (
                        error.err_code == NO_PEERS
                        and spec.in_memory
                        and (config.num_replicas or 1) > majority
                    ):
                        # A restarted server cannot place a replica on a peer that it has not seen since the restart.
                        config = config.evolve(
                            num_replicas=(config.num_replicas or 1) - 1, allow_msg_ttl=None
                        )
                    elif (
                        error.err_code == INSUFFICIENT_DISK
                        and (half := (config.max_bytes or 0) // 2) >= MIN_STREAM_BYTES
                    ):
                        config = config.evolve(max_bytes=half, allow_msg_ttl=None)
                    else:
                        raise
            if config.max_bytes != spec.max_bytes:
                # Leave half of the available space for the other stream.
                smaller = config.evolve(max_bytes=(config.max_bytes or 0) // 2)
                subject = stream_update_subject(spec.name)
                is_updated = await self._apply_if_permitted(subject, jetstream.update_stream, smaller)
                _warn_low_disk(spec, smaller if is_updated else config)

        # A node may lack the permission to allow TTLs later. `_allow_ttls` explains why a reduced stream has none.
        complete = _build_stream_config(spec, self.replicas or REPLICAS).evolve(allow_msg_ttl=True)
        if not await self._apply_if_permitted(stream_create_subject(spec.name), add, complete):
            detail = f"The stream {spec.name} does not exist yet. An aggregator creates it."
            raise BusError(Reason.BUS_UNREACHABLE, detail) from None

    async def _update(self, jetstream: JetStreamContext, spec: StreamSpec, existing: StreamInfo) -> None:
        wanted = self.replicas or (REPLICAS if _is_in_cluster(existing) else 1)
        # Never lower the replica count: two nodes with different settings would keep overwriting each other.
        config = _build_stream_config(spec, max(wanted, existing.config.num_replicas or 1))
        config = config.evolve(storage=existing.config.storage, allow_msg_ttl=existing.config.allow_msg_ttl)
        if not _config_differs(existing.config, config):
            await self._allow_ttls(jetstream, existing.config)
            return
        try:
            if await self._apply_if_permitted(
                stream_update_subject(spec.name), jetstream.update_stream, config
            ):
                await self._allow_ttls(jetstream, config)
        except nats.js.errors.APIError as error:
            same_size = config.evolve(max_bytes=existing.config.max_bytes)
            if error.err_code == INSUFFICIENT_DISK and _config_differs(existing.config, same_size):
                await self._apply_if_permitted(
                    stream_update_subject(spec.name), jetstream.update_stream, same_size
                )
            elif error.err_code == NO_PEERS:
                log.warning("too few servers for a stream's replicas", stream=spec.name, replicas=wanted)
            elif error.err_code != INSUFFICIENT_DISK:
                raise

    async def _allow_ttls(self, jetstream: JetStreamContext, config: StreamConfig) -> None:
        """Allow messages with a TTL, if the server and this node's permissions make that possible.

        Call it only for a stream that has its full size and all its replicas. NATS cannot disallow TTLs again, so it
        would reject the update with which a node of an earlier release completes the stream, and that node would stop.
        """
        now = asyncio.get_running_loop().time()
        # Servers before NATS 2.11 report None.
        if config.allow_msg_ttl is not False or now < self._skip_ttls_until:
            return
        subject = stream_update_subject(str(config.name))
        allowing = config.evolve(allow_msg_ttl=True)
        try:
            async with self.refusals.raise_on_rejection(subject):
                await jetstream.update_stream(allowing)
        except (BusError, nats.js.errors.APIError) as error:
            if self.refusals.connection_error is not None:
                raise
            log.debug("a stream does not allow TTLs", stream=config.name, error=str(error))
            self._skip_ttls_until = now + TTLS_BACKOFF_S

    async def _apply_if_permitted(
        self, subject: str, change: Callable[[StreamConfig], Awaitable[Any]], config: StreamConfig
    ) -> bool:
        """Apply a stream change. Return False if this node lacks the permission."""
        now = asyncio.get_running_loop().time()
        if now < self._denied_until.get(subject, 0.0):
            return False
        try:
            async with self.refusals.raise_on_rejection(subject):
                await change(config)
        except BusError as error:
            if self.refusals.connection_error is not None:
                raise
            log.info("streams are left to others", detail=error.detail)
            self._denied_until[subject] = now + CREATE_DENIED_BACKOFF_S
            return False
        return True


def _warn_low_disk(spec: StreamSpec, config: StreamConfig) -> None:
    log.warning(
        "the bus server has little room",
        stream=spec.name,
        keeps_bytes=config.max_bytes,
        wanted_bytes=spec.max_bytes,
        advice="Old messages are deleted earlier. Give JetStream a larger disk, or a larger max_file_store.",
    )


def _lacks_memory(error: nats.js.errors.APIError) -> bool:
    """Return True if the error means insufficient memory. A cluster reports this only in the error text."""
    return error.err_code == NO_MEMORY or peers_lack_storage(error)


def _warn_low_memory(spec: StreamSpec) -> None:
    log.warning(
        "the bus server has too little memory for a stream",
        stream=spec.name,
        wanted_bytes=spec.max_bytes,
        advice="The stream uses disk storage, where one node that floods the bus delays all others. Give "
        "the server more memory or raise JetStream's max_memory_store, then restart this node.",
    )


def _build_stream_config(spec: StreamSpec, replicas: int) -> StreamConfig:
    return StreamConfig(
        name=spec.name,
        subjects=list(spec.subjects),
        retention=RetentionPolicy.LIMITS,
        discard=DiscardPolicy.OLD,
        max_age=spec.max_age_s,
        max_bytes=spec.max_bytes,
        max_msg_size=spec.max_message_bytes,
        max_msgs=spec.max_messages or UNLIMITED,
        max_msgs_per_subject=spec.max_messages_per_subject or UNLIMITED,
        storage=StorageType.MEMORY if spec.in_memory else StorageType.FILE,
        num_replicas=replicas,
    )


def _config_differs(existing: StreamConfig, wanted: StreamConfig) -> bool:
    return any(getattr(existing, name) != getattr(wanted, name) for name in COMPARED_SETTINGS)


def _is_in_cluster(info: StreamInfo) -> bool:
    """Return True if the stream is clustered. A standalone server also reports a leader, but no cluster name."""
    return info.cluster is not None and info.cluster.name is not None
