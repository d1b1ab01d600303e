"""In-memory fake of the message bus, with the same delivery guarantees as NATS and seeded fault injection.

`MemoryHub` models the server, `MemoryBus` models one client connection, and `Link` models the network between the two.
The fake passes the same test suite as the real client. All timing uses the event loop's clock, so the fake also runs on
virtual time.
"""

import asyncio
from bisect import bisect_left
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from operator import attrgetter
from random import Random
from typing import Any

from hourglass.bus.permissions import Access
from hourglass.bus.port import (
    MAX_LISTED_SUBJECTS,
    ConsumerState,
    Listeners,
    MetadataProvider,
    StoredMessage,
    StreamSpec,
    SubjectFilter,
    subject_matches_any,
)
from hourglass.errors import BusError
from hourglass.reasons import Reason

ACK_WAIT_S = 30.0
"""Seconds after which an unacknowledged message is redelivered, as with the real NATS consumers."""
RECONNECT_S = 0.05
MAX_IN_FLIGHT = 256
"""The maximum number of in-flight deliveries to one consumer, like the batch size of a NATS pull request."""


@dataclass(frozen=True, slots=True)
class Faults:
    """The probabilities, from 0 to 1, that a published message is dropped, duplicated or delayed."""

    drop: float = 0.0
    """The probability that a message is lost, although the publisher receives an acknowledgement."""
    duplicate: float = 0.0
    delay: float = 0.0
    """The probability that a message arrives up to `max_delay_s` late, possibly out of order."""
    max_delay_s: float = 0.4


@dataclass(slots=True)
class Link:
    """The simulated network between one node and the hub.

    Each direction can fail independently, and delayed messages may arrive out of order.
    """

    can_send: bool = True
    """True if the node's messages reach the hub."""
    can_receive: bool = True
    """True if the hub's messages, including publish acknowledgements, reach the node."""
    delay_s: tuple[float, float] = (0.0, 0.0)
    """Shortest and longest delay of a delivery."""


@dataclass(slots=True)
class _StoredMessage:
    subject: str
    data: bytes
    traceparent: str | None
    at: float
    """The event loop time at which the message was stored."""
    ttl_s: int | None = None
    delivered_to: set[str] = field(default_factory=set)
    """The names of the durable consumers to which this message has been delivered."""

    def is_available(self, subjects: tuple[str, ...]) -> bool:
        """Return True if the message is on one of these subjects, and its TTL has not passed."""
        is_expired = self.ttl_s is not None and asyncio.get_running_loop().time() >= self.at + self.ttl_s
        return not is_expired and subject_matches_any(subjects, self.subject)


@dataclass(slots=True)
class _DurableConsumer:
    subjects: tuple[str, ...]
    since: float
    """The event loop time at which the consumer was created."""
    last: float | None = None
    """The time at which the consumer last received a message."""
    notes: MetadataProvider = dict
    listeners: set[object] = field(default_factory=set)
    """The connections that are waiting for messages. Each is represented by a unique object."""
    next: int = 0
    deliveries: int = 0
    acknowledgements: int = 0
    unacknowledged: dict[int, float] = field(default_factory=dict)
    """Maps the stream position of each unacknowledged message to the time at which it will be delivered again."""


@dataclass(slots=True)
class _Stream:
    spec: StreamSpec
    since: float
    messages: list[_StoredMessage] = field(default_factory=list)
    durables: dict[str, _DurableConsumer] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class _Waiter:
    """A consumer that waits for messages."""

    stream: str
    subjects: tuple[str, ...]
    woken: asyncio.Event = field(default_factory=asyncio.Event)


@dataclass(slots=True)
class MemoryHub:
    """The fake NATS server that all `MemoryBus` connections share."""

    random: Random = field(default_factory=lambda: Random(0))
    faults: Faults = Faults()
    full: bool = False
    """Simulates a full disk: the hub rejects new messages."""
    streams: dict[str, _Stream] = field(default_factory=dict)
    _up: bool = True
    _waiting: dict[_Waiter, None] = field(default_factory=dict)

    @property
    def up(self) -> bool:
        """True if the hub is running. Set to False to simulate an outage."""
        return self._up

    @up.setter
    def up(self, up: bool) -> None:
        self._up = up
        self.notify()

    def wipe(self) -> None:
        """Delete all streams, messages and consumers."""
        self.streams.clear()
        self.notify()

    def delete_stream(self, name: str) -> None:
        """Delete a stream and its messages."""
        self.streams.pop(name, None)
        self.notify()

    def evict_old_messages(self) -> None:
        """Delete the messages that are older than their stream keeps them, as a server does by itself."""
        now = asyncio.get_running_loop().time()
        for stream in self.streams.values():
            count = bisect_left(stream.messages, now - stream.spec.max_age_s, key=attrgetter("at"))
            if any(consumer.unacknowledged for consumer in stream.durables.values()) or not count:
                continue  # A pending acknowledgement names its message by position.
            del stream.messages[:count]
            stream.since = now - stream.spec.max_age_s
            for consumer in stream.durables.values():
                consumer.next = max(0, consumer.next - count)

    def find_durable_consumer(self, stream: str, name: str) -> _DurableConsumer | None:
        """Return a durable consumer, or None if the stream or the consumer does not exist."""
        return self.streams[stream].durables.get(name) if stream in self.streams else None

    def delete_durable_consumer(self, name: str) -> None:
        """Delete a durable consumer from every stream. A recreated consumer starts at the stream's first message."""
        for stream in self.streams.values():
            stream.durables.pop(name, None)
        self.notify()

    def store(
        self, stream: str, subject: str, data: bytes, traceparent: str | None = None, ttl_s: int | None = None
    ) -> None:
        """Store one message, if the stream still exists."""
        if stream in self.streams:
            now = asyncio.get_running_loop().time()
            self.streams[stream].messages.append(_StoredMessage(subject, data, traceparent, now, ttl_s))
            for waiter in self._waiting:
                if waiter.stream == stream and subject_matches_any(waiter.subjects, subject):
                    waiter.woken.set()

    def notify(self) -> None:
        """Wake every consumer that waits."""
        for waiter in self._waiting:
            waiter.woken.set()

    async def wait_for_change(self, stream: str, subjects: tuple[str, ...], timeout_s: float | None) -> None:
        """Wait for a message on these subjects, another relevant change, or the timeout."""
        waiting = _Waiter(stream, subjects)
        self._waiting[waiting] = None
        try:
            async with asyncio.timeout(timeout_s):
                await waiting.woken.wait()
        except TimeoutError:
            return
        finally:
            del self._waiting[waiting]


@dataclass(frozen=True, slots=True)
class MemoryDelivery:
    """A message delivered by the fake bus."""

    subject: str
    data: bytes
    redelivered: bool
    traceparent: str | None
    backlog_age_s: float
    ack: Callable[[], Coroutine[Any, Any, None]]
    """Acknowledge the message. The hub redelivers it if the link loses the acknowledgement."""


@dataclass(slots=True)
class MemoryBus:
    """One client connection to a `MemoryHub`."""

    hub: MemoryHub
    publish_timeout_s: float = 5.0
    link: Link = field(default_factory=Link)
    clock_ahead_s: float = 0.0
    _streams: dict[str, StreamSpec] = field(default_factory=dict)

    async def ensure_streams(self, streams: tuple[StreamSpec, ...]) -> None:
        """Create or update these streams, and remember them so that they can be recreated."""
        self._streams.update({stream.name: stream for stream in streams})
        await self._wait_until(self._is_connected)
        self._make_streams()

    async def check(self, streams: tuple[StreamSpec, ...], access: Access | None = None) -> None:
        """Raise BusError unless the hub is reachable and can store messages."""
        await self.ensure_streams(streams)
        if self.hub.full:
            raise BusError(Reason.BUS_FULL, "the fake bus server's disk is full")

    async def publish(
        self, subject: str, data: bytes, traceparent: str | None = None, ttl_s: int | None = None
    ) -> None:
        """Publish a message and wait for the stream's acknowledgement. Raises BusError on failure."""
        await self._wait_until(lambda: self.hub.up and self.link.can_send and not self.hub.full)
        self._make_streams()
        stream = next(
            (s for s in self.hub.streams.values() if subject_matches_any(s.spec.subjects, subject)), None
        )
        if stream is None:
            raise BusError(Reason.BUS_UNREACHABLE, f"no stream accepts {subject}")
        if len(data) > stream.spec.max_message_bytes:
            raise BusError(
                Reason.OVERSIZED, f"The message on {subject} is too large: it has {len(data)} bytes."
            )
        self._store(stream, subject, data, traceparent, ttl_s)
        await self._wait_until(lambda: self.link.can_receive)

    async def read(self, stream: str, subjects: tuple[str, ...]) -> AsyncIterator[StoredMessage]:
        """Yield the stream's stored messages on the given subjects, oldest first."""
        await self._wait_until(self._is_connected)
        stored_stream = self.hub.streams.get(stream)
        for message in () if stored_stream is None else tuple(stored_stream.messages):
            if message.is_available(subjects):
                yield StoredMessage(message.subject, message.data, message.at)

    async def consumer_state(
        self, stream: str, durable: str, subjects: tuple[str, ...] = ()
    ) -> ConsumerState | None:
        """Return the state of a node's durable consumer, or None if the consumer does not exist."""
        await self._wait_until(self._is_connected)
        consumer = self.hub.find_durable_consumer(stream, durable)
        if consumer is None:
            return None
        return ConsumerState(consumer.since, consumer.last, bool(consumer.listeners), consumer.notes())

    async def history_complete_since(self, stream: str) -> float | None:
        """Return the time since which the stream has kept every message. That is its creation time, unless
        `evict_old_messages` has deleted some.
        """
        await self._wait_until(self._is_connected)
        stored_stream = self.hub.streams.get(stream)
        return None if stored_stream is None else stored_stream.since

    def _store(
        self, stream: _Stream, subject: str, data: bytes, traceparent: str | None, ttl_s: int | None
    ) -> None:
        hub = self.hub
        faults = self.hub.faults
        message = stream.spec.name, subject, data, traceparent, ttl_s
        if hub.random.random() < faults.drop:
            return
        for _ in range(1 + (hub.random.random() < faults.duplicate)):
            delay = hub.random.uniform(0, faults.max_delay_s) if hub.random.random() < faults.delay else 0.0
            if delay:
                asyncio.get_running_loop().call_later(delay, hub.store, *message)
            else:
                hub.store(*message)

    @asynccontextmanager
    async def subscribe(
        self,
        stream: str,
        durable: str,
        subjects: tuple[str, ...],
        notes: MetadataProvider = dict,
        only: SubjectFilter = lambda _: (),
    ) -> AsyncIterator[AsyncIterator[MemoryDelivery]]:
        """Subscribe a durable consumer to the given subjects, and yield an iterator of deliveries."""
        subscription = object()
        try:
            # Closed explicitly: the garbage collector would close it at a time that no seed reproduces.
            async with aclosing(
                self._iter_deliveries(stream, durable, subjects, notes, only, subscription)
            ) as deliveries:
                yield deliveries
        finally:
            if (consumer := self.hub.find_durable_consumer(stream, durable)) is not None:
                consumer.listeners.discard(subscription)

    async def count_listeners(
        self, stream: str, durable: str, subjects: tuple[str, ...], notes: MetadataProvider = dict
    ) -> Listeners:
        """Return the number of connections that are currently subscribed to a durable consumer."""
        await self._wait_until(self._is_connected)
        consumer = self.hub.find_durable_consumer(stream, durable)
        if consumer is None:
            return Listeners(0, 0, 0, is_exact=True)
        return Listeners(
            len(consumer.listeners), consumer.deliveries, consumer.acknowledgements, is_exact=True
        )

    async def count_by_subject(self, stream: str, pattern: str) -> Counter[str]:
        """Return the number of stored messages on each subject that matches the pattern."""
        counts = Counter([message.subject async for message in self.read(stream, (pattern,))])
        return counts if len(counts) <= MAX_LISTED_SUBJECTS else Counter()

    async def certificate_expiry(self) -> float | None:
        """Return None, since the fake bus has no TLS certificate that could expire."""
        return None

    async def _iter_deliveries(
        self,
        stream: str,
        durable: str,
        subjects: tuple[str, ...],
        notes: MetadataProvider,
        only: SubjectFilter,
        subscription: object,
    ) -> AsyncGenerator[MemoryDelivery]:
        loop = asyncio.get_running_loop()
        arriving: list[tuple[float, int, MemoryDelivery]] = []
        connected_at: float | None = None
        while True:
            if not (self.hub.up and self.link.can_receive):
                connected_at = None
            else:
                connected_at = loop.time() if connected_at is None else connected_at
                self._make_streams()
                stored_stream = self.hub.streams[stream]
                consumer = stored_stream.durables.setdefault(durable, _DurableConsumer(subjects, loop.time()))
                waiting = len(stored_stream.messages) - consumer.next
                consumer.subjects = only(waiting) or subjects
                consumer.notes = notes
                consumer.listeners.add(subscription)
                while len(arriving) < MAX_IN_FLIGHT and (
                    delivery := self._next_delivery(stored_stream, durable, consumer, connected_at)
                ):
                    due = loop.time() + self.hub.random.uniform(*self.link.delay_s)
                    arriving.append((due, len(arriving), delivery))
                arriving.sort(key=lambda arrival: arrival[0])
                if arriving and arriving[0][0] <= loop.time():
                    yield arriving.pop(0)[2]
                    continue
            due = min((arrival[0] for arrival in arriving), default=float("inf"))
            await self._wait(stream, durable, subjects, due)

    def _next_delivery(
        self, stream: _Stream, durable: str, consumer: _DurableConsumer, connected_at: float
    ) -> MemoryDelivery | None:
        now = asyncio.get_running_loop().time()
        position = next((at for at, due in consumer.unacknowledged.items() if due <= now), None)
        while position is None and consumer.next < len(stream.messages):
            candidate = consumer.next
            consumer.next = consumer.next + 1
            if stream.messages[candidate].is_available(consumer.subjects):
                position = candidate
        if position is None:
            return None
        consumer.unacknowledged[position] = now + ACK_WAIT_S
        consumer.last = now
        consumer.deliveries += 1
        message = stream.messages[position]
        is_redelivery = durable in message.delivered_to
        message.delivered_to.add(durable)
        age_s = max(0.0, connected_at - message.at)
        ack = partial(self._ack, consumer, position)
        return MemoryDelivery(message.subject, message.data, is_redelivery, message.traceparent, age_s, ack)

    async def _ack(self, consumer: _DurableConsumer, position: int) -> None:
        """Acknowledge a message. The hub redelivers it if the link loses the acknowledgement."""
        if self.link.can_send:
            consumer.unacknowledged.pop(position, None)
            consumer.acknowledgements += 1

    async def _wait(self, stream: str, durable: str, subjects: tuple[str, ...], due: float) -> None:
        """Wait for a new message, a delayed delivery or a redelivery."""
        consumer = self.hub.find_durable_consumer(stream, durable)
        redelivery_at = (
            min(consumer.unacknowledged.values(), default=float("inf")) if consumer is not None else due
        )
        at = min(due, redelivery_at)
        timeout_s = None if at == float("inf") else max(0.0, at - asyncio.get_running_loop().time())
        if not self.link.can_receive or not self.hub.up:
            # Links are repaired without a notification, so poll.
            timeout_s = RECONNECT_S
        await self.hub.wait_for_change(stream, subjects, timeout_s)

    def _is_connected(self) -> bool:
        return self.hub.up and self.link.can_send and self.link.can_receive

    async def _wait_until(self, predicate: Callable[[], bool]) -> None:
        try:
            async with asyncio.timeout(self.publish_timeout_s):
                while not predicate():
                    await asyncio.sleep(RECONNECT_S)
        except TimeoutError as error:
            if self.hub.up and self.hub.full:
                raise BusError(Reason.BUS_FULL, "the fake bus server's disk is full") from error
            raise BusError(Reason.BUS_UNREACHABLE, "the fake bus server did not respond") from error

    def _make_streams(self) -> None:
        for name, spec in self._streams.items():
            if name not in self.hub.streams:
                self.hub.streams[name] = _Stream(spec, asyncio.get_running_loop().time())
