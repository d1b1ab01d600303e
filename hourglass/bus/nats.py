"""The real bus: NATS JetStream.

A simple pull consumer hangs forever in three cases: the server lost its store, and with it stream and consumer;
somebody deleted them; or the subscription stayed dead after a reconnect, a known defect of the client. So no
established state is trusted here: after each failed fetch the streams and the consumer are created again, with a new
subscription. A pull counts as failed when the server's heartbeats, due every half second, stop.

The client gives up for good when the server closes the connection over an unknown key. `NatsBus` then opens a new
connection, and reports the reason as long as the server refuses.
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
"""Room that this header takes in a message, with a margin."""
READ_S = 5.0
"""How long a reader waits for messages that may have expired."""
READER_S = 30.0
"""How long the server keeps an unused reader, a consumer without a stored position."""
PROBE_S = 3.0
DOUBTFUL_TRY = 3
"""The try to publish one message, after four seconds, with which the node asks whether the server is full."""


@dataclass(slots=True)
class NatsBus(NatsConnection):
    """One node's connection, opened with `connect`."""

    health: NodeHealth = field(init=False)
    full: FullServer = field(init=False)
    listening: dict[str, DurableConsumer] = field(default_factory=dict)
    """The consumers that the node listens to, by name."""

    def __post_init__(self) -> None:
        self.full = FullServer(self)
        self.health = NodeHealth(self, self.full, self.listening)

    @classmethod
    @asynccontextmanager
    async def connect(cls, config: BusConfig) -> AsyncIterator["NatsBus"]:
        """Connect, and close on leaving.

        Raises BusError(BUS_UNREACHABLE) if no server answers in time, and at once if the server refuses this node
        (BUS_DENIED) or this node does not trust the server (BUS_UNTRUSTED).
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
        """Returns once the stream has stored it."""
        if len(data) > self.client.max_payload:
            raise BusError(Reason.OVERSIZED, f"{len(data)} bytes on {subject}.")
        headers = {TRACEPARENT: traceparent} if traceparent is not None and self._has_room(data) else None
        began = asyncio.get_running_loop().time()
        if self.publisher is not None and self.client.takes_at_once(data):
            # Nearly always one try suffices, which needs no timers of its own.
            with suppress(*Error):
                first_s = min(FIRST_PATIENCE_S, self.config.publish_timeout_s)
                await self.publisher.publish(subject, data, headers, first_s)
                return
        await self._publish_with_retries(subject, data, headers, began)

    def _has_room(self, data: bytes) -> bool:
        """Headers count towards the size limit: without the header, a message at the limit still fits."""
        limits = (one.max_message_bytes for one in self.streams.wanted.values())
        return len(data) + TRACEPARENT_BYTES <= min([self.client.max_payload, *limits])

    async def _publish_with_retries(
        self, subject: str, data: bytes, headers: Mapping[str, str] | None, began: float
    ) -> None:
        tries, stored = itertools.count(1), self._stored

        async def attempt() -> None:
            if next(tries) == DOUBTFUL_TRY and self._stored == stored and await self._discards(subject, data):
                self.full.noticed(unconfirmed, subject, data)
            try:
                await self._publish(subject, data, headers, self.config.publish_timeout_s)
            except Error as error:
                if reason_of(error) is Reason.BUS_FULL:
                    self.full.noticed(describe(error), subject, data)
                raise

        unconfirmed = f"{mask(self.config.url)} takes messages, but neither stores nor rejects them."
        try:
            await self.retry(attempt, began)
        except BusError as error:
            # A server that is only slow confirms other messages.
            is_silent = error.reason is Reason.BUS_UNREACHABLE and self._stored == stored
            if is_silent and await self._discards(subject, data):
                raise self.full.noticed(unconfirmed, subject, data) from error
            raise

    @property
    def _stored(self) -> int:
        return 0 if self.publisher is None else self.publisher.stored

    async def _discards(self, subject: str, data: bytes) -> bool:
        """Return True if the server provably drops this message, as it does after a failed disk write.

        A missing confirmation alone proves nothing: the server may be slow, cut off, or without a leader.
        """
        name = self.streams.name_for(subject)
        try:
            async with asyncio.timeout(PROBE_S):
                stream = None if name is None else await self.stream_seen(name)
                # A replicated stream replies out of order, and a full server hands it over to the others.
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
        """Deliveries of a durable pull consumer; leaving ends the subscription, not the durable."""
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
        """How many connections wait for this consumer's messages now: each that does has a pull standing."""
        # Creating an existing consumer returns its state. Nodes lack the permission for a plain state request.
        name = consumer_of(durable, inbox_prefix(self.config))
        found = await self.retry(DurableConsumer(self, stream, durable, subjects, name, notes).add)
        return found.num_waiting or 0

    async def certified_until(self) -> float | None:
        """When the first certificate of its servers expires."""
        return await certificate_end(self.config)

    async def read(self, stream: str, subjects: tuple[str, ...]) -> AsyncIterator[StoredMessage]:
        """The messages that the stream holds now, oldest first, through a temporary consumer.

        A connection failure on the way ends the read only if nothing arrives within the time limit of one message.
        """
        clock = asyncio.get_running_loop().time
        last, heard_at = 0, clock()
        while True:
            try:
                consumer = await self.retry(partial(self._make_reader, stream, subjects, last + 1))
                if consumer is None:
                    return
                pulls = await Pulls.open(self.client, stream, consumer.name)
                async with aclosing(_all_of(pulls, consumer.num_pending or 0)) as messages:
                    async for message, at in messages:
                        last = at.sequence.stream
                        yield StoredMessage(message.subject, message.data, at.timestamp.timestamp())
                        heard_at = clock()
                return
            except Error as error:
                if reason_of(error) not in PASSING or clock() - heard_at > self.config.publish_timeout_s:
                    raise failure(self.config, error) from error
                await asyncio.sleep(RETRY_S)

    async def _make_reader(self, stream: str, subjects: tuple[str, ...], first: int) -> ConsumerInfo | None:
        """Create a consumer that reads from this message on; None if the stream does not exist."""
        inbox = inbox_prefix(self.config)
        # A node without a key shares its inbox with others, so the server names its consumer.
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
        """State of a node's consumer; None if it does not exist. If a key change left several, the one in use."""

        async def ask() -> ConsumerState | None:
            try:
                names = [name async for name in self._consumers(stream) if is_of(name, durable)]
                found = [await self._seen(stream, name) for name in names]
            except nats.js.errors.NotFoundError:
                return None
            return max(found, key=lambda one: one.last or one.since, default=None)

        return await self.retry(ask)

    async def _consumers(self, stream: str) -> AsyncIterator[str]:
        """Names of the stream's consumers, which the server lists in pages; none if the stream does not exist."""
        asked, count = list_consumers(stream), 0
        while True:
            answer = await self.ask(asked, json.dumps({"offset": count}).encode())
            names = answer.get("consumers") or ()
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
        """When the stream was created, or the time of its oldest message if it is full."""
        answer = await self.retry(partial(self.stream_seen, stream))
        if answer is None:
            return None
        config, state = answer["config"], answer["state"]
        is_full = (
            state["bytes"] + config["max_msg_size"] > config["max_bytes"] > 0
            or state["messages"] >= config["max_msgs"] > 0
        )
        return datetime.fromisoformat(state["first_ts"] if is_full else answer["created"]).timestamp()


async def _all_of(pulls: Pulls, left: int) -> AsyncGenerator[tuple[NatsDelivery, Msg.Metadata], None]:
    """This many messages of a temporary consumer. Raises an error of the client's if any is lost: such a consumer
    gets no redelivery, and a partial result must not pass for a complete one."""
    count = 0
    try:
        while left > 0:
            before = left
            async for message in pulls.next(READ_S):
                at, count = message.metadata, count + 1
                if at.sequence.consumer != count:
                    raise nats.js.errors.ServiceUnavailableError(description="messages were lost on the way")
                yield message, at
                # Do not wait for messages that expire meanwhile, and do not read new ones.
                left = min(left - 1, at.num_pending)
                if left <= 0:
                    return
            if left == before:
                return
    finally:
        await pulls.close()
