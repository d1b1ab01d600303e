"""The NATS JetStream implementation of the bus.

A simple pull consumer hangs forever in three cases: the server lost its store, including the stream and the consumer;
the stream or consumer was deleted; or the subscription stayed dead after a reconnect (a known nats-py defect). After
each failed fetch, the streams, the consumer and the subscription are therefore recreated. A pull counts as failed when
the server's heartbeats, due every half second, stop.

nats-py stops reconnecting when the server closes the connection because of an unknown key. `NatsBus` then opens a new
connection, and reports the reason for as long as the server rejects the node.
"""

import asyncio
import itertools
import json
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial

import nats.js.errors
from nats.aio.msg import Msg
from nats.js.api import AckPolicy, ConsumerConfig, ConsumerInfo, DeliverPolicy

from hourglass.bus.config import BusConfig
from hourglass.bus.full_server import FullServer
from hourglass.bus.nats_client import (
    PASSING,
    TRACEPARENT,
    Error,
    NatsDelivery,
    close_client,
    describe,
    failure,
    inbox_prefix,
    mask,
    open_client,
    reason_of,
)
from hourglass.bus.nats_connection import FIRST_PATIENCE_S, RETRY_S, SILENCE_S, NatsConnection
from hourglass.bus.nats_consumer import DurableConsumer, Pulls
from hourglass.bus.nats_streams import NatsStreams
from hourglass.bus.node_health import NodeHealth
from hourglass.bus.permissions import (
    INBOX,
    Access,
    consumer_of,
    drop_reader,
    is_of,
    list_consumers,
    look_at_consumer,
    make_reader,
    reader_of,
)
from hourglass.bus.port import ConsumerState, Notes, StoredMessage, StreamSpec, Subjects
from hourglass.bus.server_errors import Refusals
from hourglass.bus.shown_certificate import certificate_end
from hourglass.bus.stream_repair import keep_repaired
from hourglass.errors import BusError
from hourglass.reasons import Reason

TRACEPARENT_BYTES = 128
"""Space reserved in a message for the `traceparent` header, including a margin."""
READ_S = 5.0
"""How long a reader waits for messages that may have expired."""
READER_S = 30.0
"""How long the server keeps an idle ephemeral consumer."""
PROBE_S = 3.0
DOUBTFUL_TRY = 3
"""The publish attempt, after about four seconds, on which the node probes whether the server is full."""


@dataclass(slots=True)
class NatsBus(NatsConnection):
    """A node's bus connection. Open it with `connect`."""

    health: NodeHealth = field(init=False)
    full: FullServer = field(init=False)
    listening: dict[str, DurableConsumer] = field(default_factory=dict)
    """The node's active durable consumers, by name."""

    def __post_init__(self) -> None:
        self.full = FullServer(self)
        self.health = NodeHealth(self, self.full, self.listening)

    @classmethod
    @asynccontextmanager
    async def connect(cls, config: BusConfig) -> AsyncIterator["NatsBus"]:
        """Open a connection, and close it when the context exits.

        Raises BusError with BUS_UNREACHABLE if no server responds in time. Raises immediately with BUS_DENIED if the
        server rejects this node, or with BUS_UNTRUSTED if the server fails TLS verification.
        """
        refusals = Refusals()
        client = await open_client(config, refusals)
        streams = NatsStreams(refusals, config.replicas)
        bus = cls(config, refusals, client, client.jetstream(timeout=SILENCE_S), streams)
        try:
            yield bus
        finally:
            await bus.full.close()
            await close_client(bus.client)

    @property
    def clock_ahead_s(self) -> float:
        """How far this machine's clock is ahead of the server's, in seconds."""
        return self.health.clock_ahead_s

    async def check(self, streams: tuple[StreamSpec, ...], access: Access | None = None) -> None:
        """Raise BusError unless the streams exist, the server stores messages, and this node receives them."""
        await self.health.check(streams, access)

    async def publish(self, subject: str, data: bytes, traceparent: str | None = None) -> None:
        """Publish a message and wait until the stream has stored it."""
        if len(data) > self.client.max_payload:
            raise BusError(
                Reason.OVERSIZED,
                f"The message on {subject} has {len(data)} bytes, which exceeds the server's payload limit.",
            )
        headers = {TRACEPARENT: traceparent} if traceparent is not None and self._has_room(data) else None
        started_at = asyncio.get_running_loop().time()
        if self.publisher is not None and self.client.takes_at_once(data):
            # Fast path: the first attempt nearly always succeeds, so skip the retry timers.
            with suppress(*Error):
                first_s = min(FIRST_PATIENCE_S, self.config.publish_timeout_s)
                await self.publisher.publish(subject, data, headers, first_s)
                return
        await self._publish_with_retries(subject, data, headers, started_at)

    def _has_room(self, data: bytes) -> bool:
        """Return True if the message still fits the size limit with a `traceparent` header, which counts towards it."""
        limits = (spec.max_message_bytes for spec in self.streams.wanted.values())
        return len(data) + TRACEPARENT_BYTES <= min([self.client.max_payload, *limits])

    async def _publish_with_retries(
        self, subject: str, data: bytes, headers: Mapping[str, str] | None, started_at: float
    ) -> None:
        attempt_numbers, stored = itertools.count(1), self._stored

        async def attempt() -> None:
            if (
                next(attempt_numbers) == DOUBTFUL_TRY
                and self._stored == stored
                and await self._discards(subject, data)
            ):
                self.full.noticed(unconfirmed, subject, data)
            try:
                await self._publish(subject, data, headers, self.config.publish_timeout_s)
            except Error as error:
                if reason_of(error) is Reason.BUS_FULL:
                    self.full.noticed(describe(error), subject, data)
                raise

        unconfirmed = f"{mask(self.config.url)} accepts messages, but neither stores nor rejects them."
        try:
            await self.retry(attempt, started_at)
        except BusError as error:
            # A server that is merely slow would have acknowledged other messages.
            is_silent = error.reason is Reason.BUS_UNREACHABLE and self._stored == stored
            if is_silent and await self._discards(subject, data):
                raise self.full.noticed(unconfirmed, subject, data) from error
            raise

    @property
    def _stored(self) -> int:
        return 0 if self.publisher is None else self.publisher.stored

    async def _discards(self, subject: str, data: bytes) -> bool:
        """Return True if the server provably drops this message, as it does after a failed disk write.

        A missing acknowledgement alone proves nothing: the server may be slow, partitioned or without a leader.
        """
        name = self.streams.name_for(subject)
        try:
            async with asyncio.timeout(PROBE_S):
                stream = None if name is None else await self.stream_seen(name)
                # A replicated stream replies out of order, and a full server hands such a stream over to its peers.
                if stream is None or stream["config"]["num_replicas"] > 1 or self.publisher is None:
                    return False
                return await self.publisher.is_discarded(subject, data, PROBE_S)
        except Error:
            return False

    @asynccontextmanager
    async def subscribe(
        self,
        stream: str,
        durable: str,
        subjects: tuple[str, ...],
        notes: Notes = dict,
        only: Subjects = lambda _: (),
    ) -> AsyncIterator[AsyncIterator[NatsDelivery]]:
        """Yield the deliveries of a durable pull consumer. On exit the subscription ends, but the consumer remains."""
        name = consumer_of(durable, inbox_prefix(self.config))
        consumer = self.listening[name] = DurableConsumer(self, stream, durable, subjects, name, notes, only)
        spec = self.streams.wanted.get(stream)
        in_memory = spec is not None and spec.in_memory
        repair = asyncio.create_task(keep_repaired(consumer), name="stream repair") if in_memory else None
        try:
            yield consumer.deliveries()
        finally:
            self.listening.pop(name, None)
            if repair is not None:
                repair.cancel()
                await asyncio.wait((repair,))
            await consumer.close()

    async def listeners(
        self, stream: str, durable: str, subjects: tuple[str, ...], notes: Notes = dict
    ) -> int:
        """Return the number of connections that have an open pull request on this consumer."""
        # Creating an existing consumer returns its state. Nodes lack the permission for a plain state request.
        name = consumer_of(durable, inbox_prefix(self.config))
        found = await self.retry(DurableConsumer(self, stream, durable, subjects, name, notes).add)
        return found.num_waiting or 0

    async def certified_until(self) -> float | None:
        """Return the earliest expiry time of the bus servers' TLS certificates, or None without TLS."""
        return await certificate_end(self.config)

    async def read(self, stream: str, subjects: tuple[str, ...]) -> AsyncIterator[StoredMessage]:
        """Yield the messages currently in the stream, oldest first, using an ephemeral consumer.

        After a connection failure the read resumes, unless no message has arrived for `bus.publish_timeout_s`.
        """
        clock = asyncio.get_running_loop().time
        last, last_received_at = 0, clock()
        while True:
            try:
                consumer = await self.retry(partial(self._make_reader, stream, subjects, last + 1))
                if consumer is None:
                    return
                pulls = await Pulls.open(self.client, stream, consumer.name)
                async with aclosing(_all_of(pulls, consumer.num_pending or 0)) as messages:
                    async for message, metadata in messages:
                        last = metadata.sequence.stream
                        yield StoredMessage(message.subject, message.data, metadata.timestamp.timestamp())
                        last_received_at = clock()
                return
            except Error as error:
                if (
                    reason_of(error) not in PASSING
                    or clock() - last_received_at > self.config.publish_timeout_s
                ):
                    raise failure(self.config, error) from error
                await asyncio.sleep(RETRY_S)

    async def _make_reader(self, stream: str, subjects: tuple[str, ...], first: int) -> ConsumerInfo | None:
        """Create an ephemeral consumer that starts at sequence `first`. Return None if the stream does not exist."""
        inbox = inbox_prefix(self.config)
        # Nodes without a key share one inbox prefix, so let the server choose a unique consumer name.
        reader = None if inbox == INBOX else reader_of(inbox)
        config = ConsumerConfig(
            name=reader,
            deliver_policy=DeliverPolicy.BY_START_SEQUENCE,
            opt_start_seq=first,
            ack_policy=AckPolicy.NONE,
            filter_subjects=list(subjects),
            mem_storage=True,
            inactive_threshold=READER_S,
        )
        if reader is not None:
            # A reader left over from an earlier read would continue at its old position.
            with suppress(nats.js.errors.NotFoundError):
                async with self.refusals.raised(drop_reader(stream, reader)):
                    await self.jetstream.delete_consumer(stream, reader)
        try:
            async with self.refusals.raised(make_reader(stream, reader)):
                return await self.jetstream.add_consumer(stream, config)
        except nats.js.errors.NotFoundError:
            return None

    async def last_seen(self, stream: str, durable: str) -> ConsumerState | None:
        """Return a node's consumer state, or None. If key rotation left several, use the most recently active."""

        async def fetch_state() -> ConsumerState | None:
            try:
                names = [name async for name in self._consumers(stream) if is_of(name, durable)]
                found = [await self._seen(stream, name) for name in names]
            except nats.js.errors.NotFoundError:
                return None
            return max(found, key=lambda state: state.last or state.since, default=None)

        return await self.retry(fetch_state)

    async def _consumers(self, stream: str) -> AsyncIterator[str]:
        """Yield the names of the stream's consumers, following the server's pagination."""
        subject, count = list_consumers(stream), 0
        while True:
            reply = await self.ask(subject, json.dumps({"offset": count}).encode())
            names = reply.get("consumers") or ()
            for name in names:
                yield name
            if not names:
                return
            count += len(names)

    async def _seen(self, stream: str, name: str) -> ConsumerState:
        async with self.refusals.raised(look_at_consumer(stream, name)):
            found = await self.jetstream.consumer_info(stream, name)
        last = None if found.delivered is None else found.delivered.last_active
        return ConsumerState(
            found.created.timestamp(),
            None if last is None else last.timestamp(),
            # A listening node has an open pull.
            bool(found.num_waiting),
            found.config.metadata or {},
        )

    async def remembers_since(self, stream: str) -> float | None:
        """Return the stream's creation time, or the time of its oldest message if the stream is full."""
        reply = await self.retry(partial(self.stream_seen, stream))
        if reply is None:
            return None
        config, state = reply["config"], reply["state"]
        is_full = (
            state["bytes"] + config["max_msg_size"] > config["max_bytes"] > 0
            or state["messages"] >= config["max_msgs"] > 0
        )
        return datetime.fromisoformat(state["first_ts"] if is_full else reply["created"]).timestamp()


async def _all_of(pulls: Pulls, left: int) -> AsyncGenerator[tuple[NatsDelivery, Msg.Metadata], None]:
    """Yield up to `left` messages from an ephemeral consumer.

    Raises a nats-py error if a message is lost: such a consumer has no redelivery, and a partial result must not look
    complete.
    """
    count = 0
    try:
        while left > 0:
            before = left
            async for message in pulls.next(READ_S):
                metadata, count = message.metadata, count + 1
                if metadata.sequence.consumer != count:
                    raise nats.js.errors.ServiceUnavailableError(description="messages were lost in transit")
                yield message, metadata
                # Do not wait for messages that expire meanwhile, and do not read new ones.
                left = min(left - 1, metadata.num_pending)
                if left <= 0:
                    return
            if left == before:
                return
    finally:
        await pulls.close()
