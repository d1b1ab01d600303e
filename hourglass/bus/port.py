"""The bus interface used by the rest of the system. Delivery is best-effort.

The bus may lose, duplicate, delay and reorder messages, and may lose all stored data. Callers may assume only that
messages usually arrive soon. The bus does guarantee three things: delivered bytes were published unaltered on that
subject, broken connections recover automatically, and lost streams and consumers are recreated.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Protocol

from hourglass.bus.permissions import Access

MAX_LISTED_SUBJECTS = 2_048

MetadataProvider = Callable[[], Mapping[str, str]]
SubjectFilter = Callable[[int], tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class StreamSpec:
    """The configuration of a stream: its subjects and retention limits."""

    name: str
    subjects: tuple[str, ...]
    """The stream's subjects, with NATS wildcards: `*` matches one token and `>` matches all remaining tokens."""
    max_age_s: int
    max_bytes: int
    max_message_bytes: int
    max_messages: int | None = None
    max_messages_per_subject: int | None = None
    in_memory: bool = False
    """Store messages in memory only. Publishing never waits for the disk, but a server restart loses the messages."""


@dataclass(frozen=True, slots=True)
class Listeners:
    """The connections that wait on a durable consumer."""

    count: int
    delivered: int
    """A position that advances when the server sends a message to a listener, even over a lost connection."""
    acknowledged: int
    """A position that advances when a listener acknowledges a message, or when a delivered message expires."""
    is_exact: bool = False
    """True if `count` never misses a listener. NATS misses one between two of its pull requests."""


class Delivery(Protocol):
    """A message delivered to a subscriber."""

    @property
    def subject(self) -> str:
        """The subject that the message was published on."""
        ...

    @property
    def data(self) -> bytes:
        """The message's bytes."""
        ...

    @property
    def redelivered(self) -> bool:
        """True if the bus marks the message as redelivered. A message may be a duplicate even if this is False."""
        ...

    @property
    def traceparent(self) -> str | None:
        """The publisher's W3C trace context, or None. The value is unverified, so use it only for tracing."""
        ...

    @property
    def backlog_age_s(self) -> float:
        """Seconds that the message had already been waiting when the subscriber last connected. 0 for newer messages.

        The age is the difference of two readings of the server's clock, so clock skew does not affect it.
        """
        ...

    async def ack(self) -> None:
        """Acknowledge the message. It may still be redelivered. Never raises for a lost connection."""
        ...


@dataclass(frozen=True, slots=True)
class StoredMessage:
    """One message that a stream still holds."""

    subject: str
    data: bytes
    at: float
    """When the server stored the message, by the server's clock (Unix time on a real server)."""


@dataclass(frozen=True, slots=True)
class ConsumerState:
    """The state of a durable consumer. Times use the server's clock, like `StoredMessage.at`."""

    since: float
    """When the consumer was created. If a server loses its store, the node creates it again."""
    last: float | None
    """When the consumer last received a message, or None if it never has."""
    is_listening: bool = True
    """True if the node is currently waiting for messages."""
    notes: Mapping[str, str] = field(default_factory=dict)
    """Metadata that the node has published about itself on the consumer."""


class StreamReader(Protocol):
    """A read-only connection to the bus."""

    def read(self, stream: str, subjects: tuple[str, ...]) -> AsyncIterator[StoredMessage]:
        """Yield the messages currently stored on these subjects, oldest first, without creating a durable consumer.

        Yields nothing if the stream does not exist. Raises BusError(BUS_UNREACHABLE | BUS_DENIED).
        """
        ...

    async def consumer_state(
        self, stream: str, durable: str, subjects: tuple[str, ...] = ()
    ) -> ConsumerState | None:
        """Return the state of a node's consumer, or None if absent. Raises BusError(BUS_UNREACHABLE | BUS_DENIED).

        If several consumers share the name, one that receives any of `subjects` is preferred.
        """
        ...

    async def history_complete_since(self, stream: str) -> float | None:
        """Return the server time since which the stream's history is complete, apart from expired messages.

        This is the stream's creation time, or the time of its oldest message if the stream is full. Returns None if the
        stream does not exist. Raises BusError(BUS_UNREACHABLE | BUS_DENIED).
        """
        ...


class Bus(Protocol):
    """A connection to the bus. Calls raise BusError with a reason code if they fail or time out."""

    @property
    def clock_ahead_s(self) -> float:
        """How far this machine's clock was ahead of the server's at the last `check`."""
        ...

    async def ensure_streams(self, streams: tuple[StreamSpec, ...]) -> None:
        """Create or update these streams. Remember them, and create them again if the server loses them."""
        ...

    async def check(self, streams: tuple[StreamSpec, ...], access: Access | None = None) -> None:
        """Raise BusError unless the streams exist and store messages, and this node can consume and has `access`."""
        ...

    async def publish(
        self, subject: str, data: bytes, traceparent: str | None = None, ttl_s: int | None = None
    ) -> None:
        """Publish a message and wait until it is stored. Raises BusError(BUS_UNREACHABLE | BUS_DENIED | OVERSIZED).

        `traceparent` (W3C Trace Context) is sent as a header if it fits within the size limit. With `ttl_s`, the server
        deletes the message after that many seconds, provided that the stream allows TTLs.
        """
        ...

    def subscribe(
        self,
        stream: str,
        durable: str,
        subjects: tuple[str, ...],
        notes: MetadataProvider = dict,
        only: SubjectFilter = lambda _: (),
    ) -> AbstractAsyncContextManager[AsyncIterator[Delivery]]:
        """Subscribe through a durable consumer, which keeps its position between connections.

        The iterator never ends. It recovers from lost connections, streams and consumers without raising. Exiting the
        context ends the subscription, but the consumer remains on the server.

        Args:
            stream: The stream to consume.
            durable: The consumer's name.
            subjects: The subjects to receive.
            notes: Returns metadata that the node publishes on its consumer. Changes are visible within seconds.
            only: Called repeatedly with the number of pending messages. While it returns subjects, the server skips
                messages on all other subjects.
        """
        ...

    async def count_listeners(
        self, stream: str, durable: str, subjects: tuple[str, ...], notes: MetadataProvider = dict
    ) -> Listeners:
        """Return the number of connections waiting on this consumer, including this one. Each message goes to only one.

        The arguments match `subscribe`, and the consumer is created if it does not exist. A connection that is busy
        with a message may be missed. A lost connection may be counted for another 4 s, or 30 s if the node ran release
        0.6.0 or earlier. On a bus without authentication, the result includes the durable's consumers for other inboxes
        that receive any of `subjects`. Raises BusError.
        """
        ...

    async def count_by_subject(self, stream: str, pattern: str) -> Mapping[str, int]:
        """Return the number of stored messages on each subject that matches the pattern.

        The result is empty if more than `MAX_LISTED_SUBJECTS` match, and may be incomplete if some are very long.
        It needs only the permission to inspect the stream. Raises BusError.
        """
        ...

    async def certificate_expiry(self) -> float | None:
        """Return the earliest Unix expiry time of the server certificates, or None without TLS. Raises BusError."""
        ...


@lru_cache(maxsize=8_192)
def subject_matches_any(patterns: tuple[str, ...], subject: str) -> bool:
    """Return True if the subject matches any of the NATS patterns."""
    return any(subject_matches(pattern, subject) for pattern in patterns)


def subject_matches(pattern: str, subject: str) -> bool:
    """Match a subject against a NATS pattern, where `*` matches one token and a final `>` matches one or more."""
    pattern_tokens = pattern.split(".")
    tokens = subject.split(".")
    for index, token in enumerate(pattern_tokens):
        if token == ">":
            return len(tokens) > index
        if index >= len(tokens) or token not in ("*", tokens[index]):
            return False
    return len(pattern_tokens) == len(tokens)


Progress = Callable[[int, int], None]
"""Receives the number of bytes transferred so far, and the total."""


class BundleStore(Protocol):
    """Stores each creator's release bundles under their SHA-256 digests.

    A store is untrusted and may lose its contents at any time. `NatsStore` implements it on the bus, and `MemoryStore`
    is the in-memory fake. Creators are 20-byte addresses, and digests are 32-byte SHA-256 hashes.
    """

    async def put(self, creator: bytes, data: bytes, progress: Progress | None = None) -> bytes:
        """Store a bundle unless an intact copy exists, and return its digest. A full bucket evicts its oldest bundles.

        Raises:
            BusError: The bundle is larger than the bucket, the caller may not write it, or the store is unreachable.
        """
        ...

    async def get(self, creator: bytes, digest: bytes, max_bytes: int) -> bytes | None:
        """Return the bytes that have this digest, or None if the store lacks them.

        Raises:
            RefusedError: The stored object is larger than `max_bytes`, is malformed or has another digest.
            BusError: The caller may not read the bucket, or the store is unreachable or too slow.
        """
        ...

    async def has(self, creator: bytes, digest: bytes) -> bool:
        """Return True if the store claims to hold the bundle. Only `get` verifies the contents.

        Raises:
            BusError: The caller may not read the bucket, or the store is unreachable.
        """
        ...
