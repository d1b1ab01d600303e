"""A node's durable JetStream consumer and its pull requests (NATS ADR-37), one of which is open at a time.

nats-py's `fetch` is not used. It waits for the whole batch before returning the first message, requests more bytes than
the server buffers before disconnecting a slow client, and mistakes publishers' headers for server status.
"""

import asyncio
import json
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from math import inf

import nats.js.errors
from nats.aio.subscription import Subscription
from nats.js.api import AckPolicy, ConsumerConfig, ConsumerInfo

from hourglass.bus.nats_client import (
    REJECTED_RETRY_DELAY_S,
    TRANSIENT_REASONS,
    Error,
    NatsDelivery,
    NodeClient,
    describe_error,
    parse_status,
    reason_for_error,
)
from hourglass.bus.nats_connection import HEARTBEAT_TIMEOUT_S, RETRY_S, NatsConnection
from hourglass.bus.permissions import durable_create_subject, pull_subject
from hourglass.bus.port import MetadataProvider, SubjectFilter
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason

BATCH = 256
"""Messages per request: enough to keep a busy node supplied."""
BATCH_BYTES = 64 * 1024 * 1024
"""Maximum bytes in one pull request. The client drops messages when its buffer is full, so this is half of the buffer
size.
"""
PULL_S = 4.0
"""Lifetime of a pull request, which bounds how long a stopped node's request remains on the server.

A secured cluster cannot drop the request earlier. The request crosses an account import, and only the server that the
node was connected to can map the reply subject back to the connection. If another server leads the consumer, that
server keeps counting the request and sending messages to it, which are then redelivered after `ACK_WAIT_S`.
"""
HEARTBEAT_S = 0.5
"""Interval of the server's heartbeats while a pull is open."""
NANOSECONDS = 1_000_000_000
ACK_WAIT_S = 10.0
"""Seconds after which the server redelivers an unacknowledged message, for example after a leaf node crash."""
MAX_ACK_PENDING = 4_096
CHECK_EVERY_S = 30.0
"""Seconds between health checks of the consumer. Each check recreates the consumer, which fails if the server's disk is
full.
"""
HEARTBEAT = "100"
EXPIRED = ("404", "408")
STATUS_CONFLICT = "409"
"""The status code (conflict) with which the server ends a pull request, for example if the next message would exceed
the request's byte limit.
"""
BATCH_COMPLETED = "Batch Completed"
"""The conflict that ends a request whose message count is reached. In a cluster it can overtake the request's messages,
which wait for replication.
"""
BYTES_EXHAUSTED = "Message Size Exceeds MaxBytes"
"""The conflict that ends a request whose byte limit is reached. It can overtake the messages too."""

log = Logger()


@dataclass(slots=True)
class PullSubscription:
    """Issues successive pull requests for one consumer over a single subscription."""

    client: NodeClient
    stream: str
    consumer: str
    subscription: Subscription = field(init=False)
    count: int = 0
    served_at: float | None = None
    """The event loop time at which the latest successful pull request was sent. A request is successful once it
    receives a message or a heartbeat.
    """
    _arrived: deque[NatsDelivery] = field(default_factory=deque)
    """Received messages, at most as many as one pull requests."""
    _wakeup: asyncio.Future[None] | None = None
    """Wake-up future, resolved when a message arrives while the consumer is waiting."""

    @classmethod
    async def open(cls, client: NodeClient, stream: str, consumer: str) -> PullSubscription:
        """Subscribe to an inbox for pull responses. Raises a nats-py error on failure."""
        pulls = cls(client, stream, consumer)
        pulls.subscription = await client.subscribe_directly(f"{client.new_inbox()}.*", pulls._on_message)
        return pulls

    def _on_message(self, subject: bytes, reply: bytes, data: bytes, headers: bytes) -> None:
        # No node uses a subject that is not text, but the subscriber has to see the message to acknowledge it.
        readable = subject.decode("utf-8", "backslashreplace")
        self._arrived.append(NatsDelivery(self.client, readable, data, reply, headers))
        if self._wakeup is not None and not self._wakeup.done():
            self._wakeup.set_result(None)

    async def pull_batch(
        self, expires_s: float = PULL_S, on_idle: Callable[[], Awaitable[None]] | None = None
    ) -> AsyncIterator[NatsDelivery]:
        """Yield the messages of one pull request until its batch is complete or it expires.

        `on_idle` is called at each heartbeat. Raises an error if heartbeats stop. The final status of an earlier pull
        may arrive late and must not end this pull. Status messages are recognized by their inbox subject, because
        publishers can forge any header.
        """
        requested_at = asyncio.get_running_loop().time()
        inbox = await self._send_pull_request(expires_s)
        inbox_prefix = self.subscription.subject.removesuffix("*")
        for number in range(BATCH):
            while True:
                if not self._arrived:
                    self._wakeup = asyncio.get_running_loop().create_future()
                    await self.client.time_limits.wait(self._wakeup, HEARTBEAT_TIMEOUT_S)
                message = self._arrived.popleft()
                if not message.subject.startswith(inbox_prefix):
                    self.served_at = requested_at
                    yield message
                    break
                status, description = parse_status(message.headers)
                if message.subject != inbox or description == BATCH_COMPLETED:
                    continue
                if (
                    status in EXPIRED
                    or description == BYTES_EXHAUSTED
                    or (status == STATUS_CONFLICT and number)
                ):
                    return
                if status != HEARTBEAT:
                    raise nats.js.errors.ServiceUnavailableError(description=f"{status} {description}")
                self.served_at = requested_at
                if on_idle is not None:
                    await on_idle()

    async def _send_pull_request(self, expires_s: float) -> str:
        """Send a pull request and return the subject on which the server reports its status."""
        self.count += 1
        inbox = f"{self.subscription.subject.removesuffix('*')}{self.count}"
        request = {
            "batch": BATCH,
            "max_bytes": BATCH_BYTES,
            "expires": int(expires_s * NANOSECONDS),
            "idle_heartbeat": int(HEARTBEAT_S * NANOSECONDS),
        }
        await self.client.publish(
            pull_subject(self.stream, self.consumer), json.dumps(request).encode(), reply=inbox
        )
        return inbox

    async def close(self) -> None:
        """End the subscription."""
        self.client.send_acknowledgements()
        try:
            await self.subscription.unsubscribe()
        except Error:
            log.debug("already unsubscribed", consumer=self.consumer)


@dataclass(frozen=True, slots=True)
class Backlog:
    """The messages that a stream held when a consumer connected."""

    last_sequence: int
    server_time: datetime
    max_offline_s: float
    """The longest time for which the node may have been offline, in seconds. Infinite if the process has just started.
    """

    def age_s(self, stored_at: datetime) -> float:
        """Return how old a message was when the consumer connected.

        The age is capped at `max_offline_s`, because server clocks may differ or jump.
        """
        return max(0.0, min((self.server_time - stored_at).total_seconds(), self.max_offline_s))


@dataclass(slots=True)
class DurableConsumer:
    """A durable pull consumer that is recreated after every failure."""

    bus: NatsConnection
    stream: str
    durable: str
    subjects: tuple[str, ...]
    name: str
    notes: MetadataProvider
    narrow_subjects: SubjectFilter = lambda _: ()
    pulls: PullSubscription | None = None
    _applied_config: tuple[tuple[str, ...], dict[str, str]] | None = None
    """The filter subjects and metadata last stored on the server."""
    _pending_count: int = 0
    """Number of messages still pending when the latest pull ended."""
    _last_logged_reason: Reason | None = None
    """The last logged failure reason, used to suppress duplicate log lines."""
    _next_check_at: float = 0.0
    """Event loop time until which health checks are skipped."""
    _failure: Reason | None = None
    """Why the latest subscription ended."""
    _backlog: Backlog | None = None
    """The stream's backlog when this subscription began. It is cleared when the first newer message arrives."""
    _caught_up_at: float = -inf
    """The last time at which an earlier subscription had no messages waiting, in event loop time."""

    @property
    def is_unreachable(self) -> bool:
        """True if the server has stopped serving this consumer, and has not resumed."""
        is_served = self.pulls is not None and self.pulls.served_at is not None
        return self._failure is Reason.BUS_UNREACHABLE and not is_served

    async def deliveries(self) -> AsyncIterator[NatsDelivery]:
        """Yield messages forever, recovering from lost connections, streams and consumers, and from denied access."""
        while True:
            try:
                pulls = self.pulls or await self._open_subscription()
                update = partial(self._update_if_outdated, pulls.consumer)
                latest = None
                try:
                    # Update without ending the pull: a second open request would look like a second subscriber.
                    async for latest in pulls.pull_batch(on_idle=update):
                        if self._backlog is not None:
                            self._set_backlog_age(latest, self._backlog)
                        yield latest
                finally:
                    self._pending_count = 0 if latest is None else latest.metadata.num_pending
                await update()
                self._pending_count = 0
            except Error as error:
                task = asyncio.current_task()
                if task is not None and task.cancelling():
                    # A permanently closed client converts the cancellation into a connection error.
                    raise asyncio.CancelledError from error
                reason = reason_for_error(error)
                if reason is not self._last_logged_reason:
                    log_method = log.info if reason is Reason.BUS_UNREACHABLE else log.error
                    log_method(
                        "the consumer is created again",
                        durable=self.durable,
                        reason=reason.code,
                        error=describe_error(error),
                        advice=reason.advice,
                    )
                self._last_logged_reason = self._failure = reason
                await self.close()
                await self.bus.try_recreate_streams()
                await asyncio.sleep(RETRY_S if reason in TRANSIENT_REASONS else REJECTED_RETRY_DELAY_S)

    async def _open_subscription(self) -> PullSubscription:
        await self.bus.reconnect_if_closed()
        info = await self.create_consumer()
        self._backlog = await self._read_backlog() if info.num_pending or info.num_ack_pending else None
        self.pulls = await PullSubscription.open(self.bus.client, self.stream, info.name)
        self._last_logged_reason = None
        return self.pulls

    async def _read_backlog(self) -> Backlog | None:
        """Return the current backlog, or None if stream info is unavailable (all messages then count as new)."""
        try:
            stream = await self.bus.fetch_stream_info(self.stream)
        except Error:
            return None
        if stream is None:
            return None
        away_s = asyncio.get_running_loop().time() - self._caught_up_at
        return Backlog(stream["state"]["last_seq"], datetime.fromisoformat(stream["ts"]), away_s)

    def _set_backlog_age(self, delivery: NatsDelivery, backlog: Backlog) -> None:
        metadata = delivery.metadata
        if metadata.sequence.stream <= backlog.last_sequence:
            delivery.backlog_age_s = backlog.age_s(metadata.timestamp)
        else:
            self._backlog = None

    async def check(self, limit_s: float) -> None:
        """Raise BusError if the server rejects the consumer or cannot store its configuration."""
        clock = asyncio.get_running_loop().time
        if clock() >= self._next_check_at:
            await self.bus.retry(self.create_consumer, limit_s=limit_s)
            self._next_check_at = clock() + CHECK_EVERY_S

    async def create_consumer(self) -> ConsumerInfo:
        """Create the consumer on the server. Two names are possible, and the permitted one is used."""
        try:
            return await self._create_or_update(self.name)
        except BusError as error:
            if error.reason is not Reason.BUS_DENIED or self.name == self.durable:
                raise
            # Settings written by the previous release allow only the plain name.
            return await self._create_or_update(self.durable)

    async def _update_if_outdated(self, name: str) -> None:
        if self._desired_config() != self._applied_config:
            await self._create_or_update(name)

    def _desired_config(self) -> tuple[tuple[str, ...], dict[str, str]]:
        return self.narrow_subjects(self._pending_count) or self.subjects, dict(self.notes())

    async def _create_or_update(self, name: str) -> ConsumerInfo:
        subjects, notes = wanted = self._desired_config()
        config = ConsumerConfig(
            metadata=notes or None,
            durable_name=name,
            ack_policy=AckPolicy.EXPLICIT,
            ack_wait=ACK_WAIT_S,
            max_ack_pending=MAX_ACK_PENDING,
            filter_subjects=list(subjects),
        )
        async with self.bus.refusals.raise_on_rejection(durable_create_subject(self.stream, name)):
            info = await self.bus.jetstream.add_consumer(self.stream, config)
        self._applied_config = wanted
        return info

    async def close(self) -> None:
        """End the subscription. The durable consumer remains on the server."""
        pulls = self.pulls
        self.pulls = None
        if pulls is not None:
            if pulls.served_at is not None and self._backlog is None:
                self._caught_up_at = pulls.served_at
            await pulls.close()
