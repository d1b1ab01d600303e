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

from hourglass.bus.certificate_expiry import earliest_certificate_expiry
from hourglass.bus.config import BusConfig
from hourglass.bus.full_server import FullServerDetector
from hourglass.bus.nats_client import (
    TRACEPARENT,
    TRANSIENT_REASONS,
    TTL_HEADER,
    Error,
    NatsDelivery,
    close_client,
    describe_error,
    has_credentials,
    inbox_prefix,
    open_client,
    reason_for_error,
    strip_credentials,
    to_bus_error,
)
from hourglass.bus.nats_connection import (
    HEARTBEAT_TIMEOUT_S,
    INITIAL_ATTEMPT_TIMEOUT_S,
    RETRY_S,
    NatsConnection,
)
from hourglass.bus.nats_consumer import DurableConsumer, PullSubscription
from hourglass.bus.nats_streams import NatsStreams
from hourglass.bus.node_health import NodeHealth
from hourglass.bus.permissions import (
    INBOX,
    Access,
    consumer_info_subject,
    consumer_name,
    consumer_names_subject,
    ephemeral_consumer_name,
    is_consumer_name_for,
    reader_create_subject,
    reader_delete_subject,
    stream_info_subject,
)
from hourglass.bus.port import (
    MAX_LISTED_SUBJECTS,
    ConsumerState,
    Listeners,
    MetadataProvider,
    StoredMessage,
    StreamSpec,
    SubjectFilter,
)
from hourglass.bus.server_errors import RejectionTracker
from hourglass.bus.stream_repair import run_stream_repair
from hourglass.errors import BusError
from hourglass.reasons import Reason

HEADER_BYTES = 128
"""Space reserved in a message for the `traceparent` and TTL headers, including a margin."""
READ_TIMEOUT_S = 5.0
"""Seconds that a stream reader waits for the next message. The wait is limited because the remaining messages may have
expired.
"""
READER_IDLE_TIMEOUT_S = 30.0
"""How long the server keeps an idle ephemeral consumer."""
PROBE_TIMEOUT_S = 3.0
PROBE_ON_ATTEMPT = 3
"""The number of the publish attempt at which the node tests whether the server's storage is full. This attempt comes
after about four seconds.
"""
BEYOND_THE_END = 2**31 - 1
MAX_KNOWN_BYTES = 288 * 1024
"""The size at which the listing stops. `MAX_LISTED_SUBJECTS` valid subjects are smaller."""
SERVER_ESCAPES = {ord(character): f"\\u{ord(character):04x}" for character in "<>&"}
"""The characters that the server escapes in JSON, and Python does not."""
STEP = 28
"""New subjects per request, 672 KiB at most: NATS accepts subjects of 4 KiB, and JSON escapes a byte as up to six."""


@dataclass(slots=True)
class NatsBus(NatsConnection):
    """A node's bus connection. Open it with `connect`."""

    health: NodeHealth = field(init=False)
    full: FullServerDetector = field(init=False)
    active_consumers: dict[str, DurableConsumer] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.full = FullServerDetector(self)
        self.health = NodeHealth(self, self.full, self.active_consumers)

    @classmethod
    @asynccontextmanager
    async def connect(cls, config: BusConfig) -> AsyncIterator[NatsBus]:
        """Open a connection, and close it when the context exits.

        Raises BusError with BUS_UNREACHABLE if no server responds in time. Raises immediately with BUS_DENIED if the
        server rejects this node, or with BUS_UNTRUSTED if the server fails TLS verification.
        """
        refusals = RejectionTracker()
        client = await open_client(config, refusals)
        streams = NatsStreams(refusals, config.replicas)
        bus = cls(config, refusals, client, client.jetstream(timeout=HEARTBEAT_TIMEOUT_S), streams)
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

    async def publish(
        self, subject: str, data: bytes, traceparent: str | None = None, ttl_s: int | None = None
    ) -> None:
        """Publish a message and wait until the stream has stored it."""
        if len(data) > self.client.max_payload:
            raise BusError(
                Reason.OVERSIZED,
                f"The message on {subject} has {len(data)} bytes, which exceeds the server's payload limit.",
            )
        headers = self._build_headers(data, traceparent, ttl_s)
        started_at = asyncio.get_running_loop().time()
        if self.publisher is not None and self.client.can_publish_immediately(data):
            # Fast path: the first attempt nearly always succeeds, so skip the retry timers.
            with suppress(*Error):
                first_s = min(INITIAL_ATTEMPT_TIMEOUT_S, self.config.publish_timeout_s)
                await self.publisher.publish(subject, data, headers, first_s)
                return
        await self._publish_with_retries(subject, data, headers, started_at)

    def _build_headers(
        self, data: bytes, traceparent: str | None, ttl_s: int | None
    ) -> dict[str, str] | None:
        """Return the message's headers, or None if it has none or they would exceed the size limit."""
        headers = {} if traceparent is None else {TRACEPARENT: traceparent}
        if ttl_s is not None:
            headers[TTL_HEADER] = str(ttl_s)
        if not headers:
            return None
        limits = (spec.max_message_bytes for spec in self.streams.wanted.values())
        return headers if len(data) + HEADER_BYTES <= min([self.client.max_payload, *limits]) else None

    async def _publish_with_retries(
        self, subject: str, data: bytes, headers: Mapping[str, str] | None, started_at: float
    ) -> None:
        attempt_numbers = itertools.count(1)
        stored = self._count_stored_messages

        async def attempt() -> None:
            if (
                next(attempt_numbers) == PROBE_ON_ATTEMPT
                and self._count_stored_messages == stored
                and await self._is_discarded_by_server(subject, data)
            ):
                self.full.record_failure(unconfirmed, subject, data)
            try:
                await self._publish(subject, data, headers, self.config.publish_timeout_s)
            except Error as error:
                if reason_for_error(error) is Reason.BUS_FULL:
                    self.full.record_failure(describe_error(error), subject, data)
                raise

        unconfirmed = (
            f"{strip_credentials(self.config.url)} accepts messages, but neither stores nor rejects them."
        )
        try:
            await self.retry(attempt, started_at)
        except BusError as error:
            # A server that is merely slow would have acknowledged other messages.
            is_silent = error.reason is Reason.BUS_UNREACHABLE and self._count_stored_messages == stored
            if is_silent and await self._is_discarded_by_server(subject, data):
                raise self.full.record_failure(unconfirmed, subject, data) from error
            raise

    @property
    def _count_stored_messages(self) -> int:
        return 0 if self.publisher is None else self.publisher.stored

    async def _is_discarded_by_server(self, subject: str, data: bytes) -> bool:
        """Return True if the server provably drops this message, as it does after a failed disk write.

        A missing acknowledgement alone proves nothing: the server may be slow, partitioned or without a leader.
        """
        name = self.streams.stream_name_for_subject(subject)
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                stream = None if name is None else await self.fetch_stream_info(name)
                # A replicated stream replies out of order, and a full server hands such a stream over to its peers.
                if stream is None or stream["config"]["num_replicas"] > 1 or self.publisher is None:
                    return False
                return await self.publisher.is_discarded(subject, data, PROBE_TIMEOUT_S)
        except Error:
            return False

    @asynccontextmanager
    async def subscribe(
        self,
        stream: str,
        durable: str,
        subjects: tuple[str, ...],
        notes: MetadataProvider = dict,
        only: SubjectFilter = lambda _: (),
    ) -> AsyncIterator[AsyncIterator[NatsDelivery]]:
        """Yield the deliveries of a durable pull consumer. On exit the subscription ends, but the consumer remains."""
        name = consumer_name(durable, inbox_prefix(self.config))
        consumer = self.active_consumers[name] = DurableConsumer(
            self, stream, durable, subjects, name, notes, only
        )
        spec = self.streams.wanted.get(stream)
        in_memory = spec is not None and spec.in_memory
        repair = asyncio.create_task(run_stream_repair(consumer), name="stream repair") if in_memory else None
        try:
            yield consumer.deliveries()
        finally:
            self.active_consumers.pop(name, None)
            if repair is not None:
                repair.cancel()
                await asyncio.wait((repair,))
            await consumer.close()

    async def count_listeners(
        self, stream: str, durable: str, subjects: tuple[str, ...], notes: MetadataProvider = dict
    ) -> Listeners:
        """Return the number of connections that have an open pull request on this consumer. See `port.Bus`."""
        # Creating an existing consumer returns its state. On a secured bus, nodes may not make a plain state request.
        name = consumer_name(durable, inbox_prefix(self.config))
        own = await self.retry(DurableConsumer(self, stream, durable, subjects, name, notes).create_consumer)
        listeners = [own]
        if not has_credentials(self.config):
            others = await self.retry(partial(self._fetch_consumers, stream, durable))
            listeners += [
                other for other in others if other.name != own.name and _receives_any(other, subjects)
            ]
        return Listeners(
            sum(consumer.num_waiting or 0 for consumer in listeners),
            sum(consumer.delivered.consumer_seq for consumer in listeners if consumer.delivered),
            sum(consumer.ack_floor.consumer_seq for consumer in listeners if consumer.ack_floor),
        )

    async def count_by_subject(self, stream: str, pattern: str) -> Mapping[str, int]:
        """See `port.Bus`. Requests for subjects are not retried, in case the reply caused the failure.

        A reply above the bus's payload limit closes a leaf connection. The server sorts the subjects and returns all of
        them from an offset on. A client cannot set a limit. The listing therefore starts beyond the end, and moves the
        offset back by as many subjects as are sure to fit. Only subjects that are stored between two requests can make
        a reply larger.
        """

        def query(offset: int) -> bytes:
            return json.dumps({"subjects_filter": pattern, "offset": offset}).encode()

        subject = stream_info_subject(stream)
        reply = await self.retry(partial(self.api_request, subject, query(BEYOND_THE_END)))
        counts: dict[str, int] = {}
        for _ in range(0, MAX_LISTED_SUBJECTS, STEP):
            total = reply.get("total", 0)
            known_bytes = len(json.dumps(counts).translate(SERVER_ESCAPES))
            if not len(counts) < total <= MAX_LISTED_SUBJECTS or known_bytes > MAX_KNOWN_BYTES:
                break
            try:
                reply = await self.api_request(subject, query(max(0, total - len(counts) - STEP)))
            except Error as error:
                raise to_bus_error(self.config, error) from error
            counts = reply["state"].get("subjects") or {}
        return counts

    async def certificate_expiry(self) -> float | None:
        """Return the earliest expiry time of the bus servers' TLS certificates, or None without TLS."""
        return await earliest_certificate_expiry(self.config)

    async def read(self, stream: str, subjects: tuple[str, ...]) -> AsyncIterator[StoredMessage]:
        """Yield the messages currently in the stream, oldest first, using an ephemeral consumer.

        After a connection failure the read resumes, unless no message has arrived for `bus.publish_timeout_s`.
        """
        clock = asyncio.get_running_loop().time
        last = 0
        last_received_at = clock()
        while True:
            try:
                consumer = await self.retry(
                    partial(self._create_ephemeral_consumer, stream, subjects, last + 1)
                )
                if consumer is None:
                    return
                pulls = await PullSubscription.open(self.client, stream, consumer.name)
                async with aclosing(_read_messages(pulls, consumer.num_pending or 0)) as messages:
                    async for message, metadata in messages:
                        last = metadata.sequence.stream
                        yield StoredMessage(message.subject, message.data, metadata.timestamp.timestamp())
                        last_received_at = clock()
                return
            except Error as error:
                if (
                    reason_for_error(error) not in TRANSIENT_REASONS
                    or clock() - last_received_at > self.config.publish_timeout_s
                ):
                    raise to_bus_error(self.config, error) from error
                await asyncio.sleep(RETRY_S)

    async def _create_ephemeral_consumer(
        self, stream: str, subjects: tuple[str, ...], first: int
    ) -> ConsumerInfo | None:
        """Create an ephemeral consumer that starts at sequence `first`. Return None if the stream does not exist."""
        inbox = inbox_prefix(self.config)
        # Nodes without a key share one inbox prefix, so let the server choose a unique consumer name.
        reader = None if inbox == INBOX else ephemeral_consumer_name(inbox)
        config = ConsumerConfig(
            name=reader,
            deliver_policy=DeliverPolicy.BY_START_SEQUENCE,
            opt_start_seq=first,
            ack_policy=AckPolicy.NONE,
            filter_subjects=list(subjects),
            mem_storage=True,
            inactive_threshold=READER_IDLE_TIMEOUT_S,
        )
        if reader is not None:
            # A reader left over from an earlier read would continue at its old position.
            with suppress(nats.js.errors.NotFoundError):
                async with self.refusals.raise_on_rejection(reader_delete_subject(stream, reader)):
                    await self.jetstream.delete_consumer(stream, reader)
        try:
            async with self.refusals.raise_on_rejection(reader_create_subject(stream, reader)):
                return await self.jetstream.add_consumer(stream, config)
        except nats.js.errors.NotFoundError:
            return None

    async def consumer_state(
        self, stream: str, durable: str, subjects: tuple[str, ...] = ()
    ) -> ConsumerState | None:
        """Return the state of a node's consumer, or None.

        There can be several after a key rotation, or if an operator runs one agent per AVS. Of those that receive any
        of `subjects`, or else of all, the most recently active one is used.
        """
        consumers = await self.retry(partial(self._fetch_consumers, stream, durable))
        matching = [consumer for consumer in consumers if _receives_any(consumer, subjects)]
        return max(
            map(_to_state, matching or consumers), key=lambda state: state.last or state.since, default=None
        )

    async def _fetch_consumers(self, stream: str, durable: str) -> list[ConsumerInfo]:
        """Return the durable's consumers, of which there is one for each inbox that has been used."""
        try:
            names = [
                name
                async for name in self._iter_consumer_names(stream)
                if is_consumer_name_for(name, durable)
            ]
            return [await self._fetch_consumer(stream, name) for name in names]
        except nats.js.errors.NotFoundError:
            return []

    async def _iter_consumer_names(self, stream: str) -> AsyncIterator[str]:
        subject = consumer_names_subject(stream)
        count = 0
        while True:
            reply = await self.api_request(subject, json.dumps({"offset": count}).encode())
            names = reply.get("consumers") or ()
            for name in names:
                yield name
            if not names:
                return
            count += len(names)

    async def _fetch_consumer(self, stream: str, name: str) -> ConsumerInfo:
        async with self.refusals.raise_on_rejection(consumer_info_subject(stream, name)):
            consumer: ConsumerInfo = await self.jetstream.consumer_info(stream, name)
        return consumer

    async def history_complete_since(self, stream: str) -> float | None:
        """Return the stream's creation time, or the time of its oldest message if the stream is full."""
        reply = await self.retry(partial(self.fetch_stream_info, stream))
        if reply is None:
            return None
        config = reply["config"]
        state = reply["state"]
        is_full = (
            state["bytes"] + config["max_msg_size"] > config["max_bytes"] > 0
            or state["messages"] >= config["max_msgs"] > 0
        )
        return datetime.fromisoformat(state["first_ts"] if is_full else reply["created"]).timestamp()


def _receives_any(consumer: ConsumerInfo, subjects: tuple[str, ...]) -> bool:
    return not set(subjects).isdisjoint(consumer.config.filter_subjects or ())


def _to_state(consumer: ConsumerInfo) -> ConsumerState:
    last = None if consumer.delivered is None else consumer.delivered.last_active
    return ConsumerState(
        consumer.created.timestamp(),
        None if last is None else last.timestamp(),
        # A listening node has an open pull.
        bool(consumer.num_waiting),
        consumer.config.metadata or {},
    )


async def _read_messages(
    pulls: PullSubscription, left: int
) -> AsyncGenerator[tuple[NatsDelivery, Msg.Metadata]]:
    """Yield up to `left` messages from an ephemeral consumer.

    Raises a nats-py error if a message is lost. The server does not resend messages to this consumer, so the result
    would be incomplete.
    """
    count = 0
    try:
        while left > 0:
            before = left
            async for message in pulls.pull_batch(READ_TIMEOUT_S):
                metadata = message.metadata
                count = count + 1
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
