"""The bus as the rest of the system sees it: unreliable by contract.

What is *not* promised: it may lose, repeat, delay and reorder deliveries, and it may forget everything it ever held
(its store deleted, its streams gone). Nothing above may depend on more than "usually arrives soon". What is promised: a
delivery's bytes are some publisher's bytes on that subject, unaltered by us; a broken connection heals by itself; a
stream or consumer that vanished is created again.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Protocol

from hourglass.bus.permissions import Access

Notes = Callable[[], Mapping[str, str]]
Subjects = Callable[[int], tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class StreamSpec:
    """A stream as plain data. The owner of the subjects sets how long messages are kept."""

    name: str
    subjects: tuple[str, ...]
    """The stream's subjects, with NATS wildcards: `*` one token, `>` the rest."""
    max_age_s: int
    max_bytes: int
    max_message_bytes: int
    max_messages: int | None = None
    max_messages_per_subject: int | None = None
    in_memory: bool = False
    """The server stores no message on its disk, so none waits for it, and a restart loses them."""


class Delivery(Protocol):
    """One message as it arrived."""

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
        """True if the bus says that it delivered the message before. False proves nothing."""
        ...

    @property
    def traceparent(self) -> str | None:
        """The publisher's position in a trace, unverified: any text, or None. Nothing may depend on it."""
        ...

    @property
    def backlog_age_s(self) -> float:
        """How long the message had been stored when the subscriber connected or reconnected; 0 for later messages.

        It is a difference of two readings of the server's clock, so a clock that is set wrong does not affect it.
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
    """When the server stored it, in seconds by its own clock; a real server counts from 1970."""


@dataclass(frozen=True, slots=True)
class ConsumerState:
    """A durable consumer's state, in seconds of the server's clock as `StoredMessage.at`."""

    since: float
    """When the consumer was created. If a server loses its store, the node creates it again."""
    last: float | None
    """When the consumer last took a message; None: never."""
    listens: bool = True
    """Does the node wait for messages now?"""
    notes: Mapping[str, str] = field(default_factory=dict)
    """What the node has stored about itself there."""


class StreamReader(Protocol):
    """A read-only connection to the bus."""

    def read(self, stream: str, subjects: tuple[str, ...]) -> AsyncIterator[StoredMessage]:
        """The messages that the stream holds on these subjects now, oldest first; leaves nothing on the server.

        Empty if the stream does not exist. Raises BusError(BUS_UNREACHABLE | BUS_DENIED).
        """
        ...

    async def last_seen(self, stream: str, durable: str) -> ConsumerState | None:
        """State of a node's consumer; None if it does not exist. Raises BusError(BUS_UNREACHABLE | BUS_DENIED)."""
        ...

    async def remembers_since(self, stream: str) -> float | None:
        """The time, as `StoredMessage.at`, since which only expired messages are missing: when the stream was created
        (perhaps after a loss), or the time of its oldest message if it is full. None if the stream does not exist.
        Raises BusError(BUS_UNREACHABLE | BUS_DENIED)."""
        ...


class Bus(Protocol):
    """A connection. Raises BusError with a reason if a call does not succeed within its time limit."""

    @property
    def clock_ahead_s(self) -> float:
        """How far this machine's clock was ahead of the server's at the last `check`."""
        ...

    async def ensure_streams(self, streams: tuple[StreamSpec, ...]) -> None:
        """Create or update these streams. Remember them, and create them again if the server loses them."""
        ...

    async def check(self, streams: tuple[StreamSpec, ...], access: Access | None = None) -> None:
        """Raise BusError unless the streams exist, the server stores messages, and this node receives them, and has
        this access."""
        ...

    async def publish(self, subject: str, data: bytes, traceparent: str | None = None) -> None:
        """Returns once the stream has stored it. Raises BusError(BUS_UNREACHABLE | BUS_DENIED | OVERSIZED).

        `traceparent` (W3C Trace Context) travels beside the bytes if there is room.
        """
        ...

    def subscribe(
        self,
        stream: str,
        durable: str,
        subjects: tuple[str, ...],
        notes: Notes = dict,
        only: Subjects = lambda _: (),
    ) -> AbstractAsyncContextManager[AsyncIterator[Delivery]]:
        """Deliveries on these subjects to this durable consumer, which keeps its position between connections.

        `notes`: what the node publishes about itself with its consumer. Changes are visible within seconds.
        `only`: is asked again and again, with how many messages wait. While it names subjects, the server leaves out
        messages on all others.

        The iterator never ends, and never raises for a lost connection, stream or consumer: it recovers and goes on.
        Leaving the context ends it; the durable stays on the server.
        """
        ...

    async def listeners(
        self, stream: str, durable: str, subjects: tuple[str, ...], notes: Notes = dict
    ) -> int:
        """How many connections wait for this consumer's messages now, this one included. Each message goes to one.

        The other arguments are those of `subscribe`: the consumer is created if it does not exist. A connection that is
        processing a message may be missing, and a lost one may count for another half minute. Raises BusError.
        """
        ...

    async def certified_until(self) -> float | None:
        """When the first certificate of its servers expires, in seconds since 1970; None: they have none. Raises
        BusError."""
        ...


@lru_cache(maxsize=8_192)
def matches_any(patterns: tuple[str, ...], subject: str) -> bool:
    """Does the subject match one of these NATS patterns?"""
    return any(matches(pattern, subject) for pattern in patterns)


def matches(pattern: str, subject: str) -> bool:
    """`*` is one token, a final `>` is one or more."""
    wanted, tokens = pattern.split("."), subject.split(".")
    for place, token in enumerate(wanted):
        if token == ">":
            return len(tokens) > place
        if place >= len(tokens) or token not in ("*", tokens[place]):
            return False
    return len(wanted) == len(tokens)
