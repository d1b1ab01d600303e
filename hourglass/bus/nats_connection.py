"""A NATS JetStream connection with requests, retries, reconnection and stream creation.

Consumers, health checks and stream repair use this connection. `NatsBus` combines them to implement `Bus`.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypeVar

import nats.js.errors
from nats.js import JetStreamContext

from hourglass.bus.config import BusConfig
from hourglass.bus.nats_client import (
    TRANSIENT_REASONS,
    TTL_HEADER,
    Error,
    NodeClient,
    RejectionTracker,
    describe_error,
    open_client,
    parse_status,
    reason_for_error,
    strip_credentials,
)
from hourglass.bus.nats_streams import NatsStreams
from hourglass.bus.permissions import stream_info_subject
from hourglass.bus.port import StreamSpec
from hourglass.common.logger import Logger
from hourglass.errors import BusError, ConfigError
from hourglass.reasons import Reason

HEARTBEAT_TIMEOUT_S = 2.0
"""Seconds without a server heartbeat after which the subscription counts as broken. This equals four heartbeat
intervals.
"""
RETRY_S = 0.1
INITIAL_ATTEMPT_TIMEOUT_S = 1.0
T = TypeVar("T")

log = Logger()
NO_RESPONDERS = "503"
"""The status code that the server returns if no stream captures the subject."""
REJECT_ME_HEADERS = {"Nats-Expected-Stream": "none"}
"""Headers for a probe message that no stream will store. They require a stream name that does not exist (NATS ADR-22).
"""
WRONG_STREAM = 10060
"""JetStream's error code for a message whose expected stream does not match."""
NO_RESOURCES = 10023
"""JetStream's error code for "insufficient resources". For a publish, it means that a storage limit was reached. For
other requests, it can also mean that servers are down.
"""
TTL_DISABLED = 10166
"""JetStream's error code for a message with a TTL in a stream that does not allow TTLs."""
TTL_RETRY_S = 60.0
"""The time for which messages are sent without a TTL after a stream has rejected one."""


@dataclass(slots=True)
class Publisher:
    """Publishes messages to JetStream over one connection.

    All acknowledgements share one subscription. nats-py's own publish allocates a random inbox, a timer and several
    objects per message, which takes twice as long.
    """

    client: NodeClient
    refusals: RejectionTracker
    _inbox: str
    _pending_acks: dict[bytes, asyncio.Future[tuple[bytes, bytes]]] = field(default_factory=dict)
    """Futures for the payload and headers of pending acknowledgements, by reply subject."""
    _count: int = 0
    stored: int = 0
    _omit_ttl_until: float = 0.0

    @classmethod
    async def open(cls, client: NodeClient, refusals: RejectionTracker) -> "Publisher":
        """Subscribe to publish acknowledgements. Raises a nats-py error on failure."""
        publisher = cls(client, refusals, client.new_inbox())
        await client.subscribe_directly(f"{publisher._inbox}.*", publisher._on_ack)
        return publisher

    async def publish(
        self, subject: str, data: bytes, headers: Mapping[str, str] | None, limit_s: float
    ) -> None:
        """Publish a message and wait until it is stored. Raises a nats-py error, or BusError on rejection.

        If the stream does not allow TTLs, the message is stored without one.
        """
        if headers is not None and TTL_HEADER in headers:
            clock = asyncio.get_running_loop().time
            if clock() >= self._omit_ttl_until:
                try:
                    return await self._publish(subject, data, headers, limit_s)
                except nats.js.errors.APIError as error:
                    if error.err_code != TTL_DISABLED:
                        raise
                    self._omit_ttl_until = clock() + TTL_RETRY_S
            headers = {name: value for name, value in headers.items() if name != TTL_HEADER} or None
        return await self._publish(subject, data, headers, limit_s)

    async def _publish(
        self, subject: str, data: bytes, headers: Mapping[str, str] | None, limit_s: float
    ) -> None:
        if self.refusals.connection_error is not None:
            raise BusError(self.refusals.connection_error.reason, self.refusals.connection_error.detail)
        self._count += 1
        inbox = f"{self._inbox}.{self._count}"
        key = inbox.encode()
        confirmed = asyncio.get_running_loop().create_future()

        def stop(refusal: BusError) -> None:
            if not confirmed.done():
                confirmed.set_exception(BusError(refusal.reason, refusal.detail))

        self._pending_acks[key] = confirmed
        self.refusals.waiting[stop] = subject
        try:
            await self.client.publish(
                subject, data, reply=inbox, headers=None if headers is None else {**headers}
            )
            reply_data, status = await self.client.time_limits.wait(confirmed, limit_s)
        finally:
            del self._pending_acks[key], self.refusals.waiting[stop]
        if parse_status(status)[0] == NO_RESPONDERS:
            raise nats.js.errors.NoStreamResponseError
        if b'"error"' in reply_data:
            if _error_code(reply_data) == NO_RESOURCES:
                raise BusError(
                    Reason.BUS_FULL, "The server has reached `max_file_store` or `max_memory_store`."
                )
            raise nats.js.errors.APIError.from_error(json.loads(reply_data)["error"])
        self.stored += 1

    async def is_discarded(self, subject: str, data: bytes, limit_s: float) -> bool:
        """Return True if the server silently drops this message.

        The method publishes three messages: a probe that the stream must reject, this message, and a second probe. An
        unreplicated stream replies in order. If both rejections arrive with no reply between them, the server received
        this message and dropped it. A server that is merely slow would send all three replies, and a broken link would
        also lose a rejection.

        Raises a nats-py error if the second rejection does not arrive in time.
        """
        loop = asyncio.get_running_loop()
        reconnects = self.client.stats["reconnects"]
        replies: dict[bytes, asyncio.Future[tuple[bytes, bytes]]] = {}
        try:
            for payload, headers in ((b"", REJECT_ME_HEADERS), (data, None), (b"", REJECT_ME_HEADERS)):
                self._count += 1
                inbox = f"{self._inbox}.{self._count}"
                replies[inbox.encode()] = self._pending_acks[inbox.encode()] = loop.create_future()
                await self.client.publish(subject, payload, reply=inbox, headers=headers)
            before, confirmed, after = replies.values()
            await self.client.time_limits.wait(after, limit_s)
        finally:
            for key in replies:
                del self._pending_acks[key]
        if confirmed.done() or not before.done() or self.client.stats["reconnects"] != reconnects:
            return False
        return all(_error_code(reply.result()[0]) == WRONG_STREAM for reply in (before, after))

    def _on_ack(self, subject: bytes, _: bytes, data: bytes, headers: bytes) -> None:
        confirmed = self._pending_acks.get(subject)
        if confirmed is not None and not confirmed.done():
            confirmed.set_result((data, headers))


def _error_code(reply: bytes) -> int | None:
    return json.loads(reply)["error"].get("err_code") if b'"error"' in reply else None


@dataclass(slots=True)
class NatsConnection:
    """A JetStream connection that replaces a closed client and recreates streams that the server has lost."""

    config: BusConfig
    refusals: RejectionTracker
    client: NodeClient
    jetstream: JetStreamContext
    streams: NatsStreams
    publisher: Publisher | None = None
    _reconnect_lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def ensure_streams(self, streams: tuple[StreamSpec, ...], limit_s: float | None = None) -> None:
        """Create or update the streams, and remember them for later recreation.

        A node without permission to create streams waits for another node to do so. `limit_s` is passed to `retry`.
        """
        self.streams.wanted.update({stream.name: stream for stream in streams})
        await self.retry(lambda: self.streams.ensure_all(self.jetstream), limit_s=limit_s)

    async def _publish(
        self, subject: str, data: bytes, headers: Mapping[str, str] | None, limit_s: float
    ) -> None:
        if self.publisher is None:
            self.publisher = await Publisher.open(self.client, self.refusals)
        await self.publisher.publish(subject, data, headers, limit_s)

    async def publish_once(self, subject: str, data: bytes) -> None:
        """Publish with a one-second timeout. Raises BusError if the server does not store the message in time."""
        await self.retry(
            partial(self._publish, subject, data, None, INITIAL_ATTEMPT_TIMEOUT_S),
            limit_s=INITIAL_ATTEMPT_TIMEOUT_S,
        )

    async def fetch_stream_info(
        self, stream: str, timeout_s: float = HEARTBEAT_TIMEOUT_S
    ) -> dict[str, Any] | None:
        """Return the stream info, or None if the stream does not exist. Raises BusError or a nats-py error."""
        try:
            return await self.api_request(stream_info_subject(stream), timeout_s=timeout_s)
        except nats.js.errors.NotFoundError:
            return None

    async def api_request(
        self, subject: str, payload: bytes = b"", timeout_s: float = HEARTBEAT_TIMEOUT_S
    ) -> dict[str, Any]:
        """Send a JetStream API request and return the parsed reply.

        Raises a nats-py error on failure, including an error reply: a cluster without a leader cannot report whether a
        stream exists.
        """
        async with self.refusals.raise_on_rejection(subject):
            message = await self.client.request(subject, payload, timeout_s)
        reply: dict[str, Any] = json.loads(message.data)
        if "error" in reply:
            raise nats.js.errors.APIError.from_error(reply["error"])
        return reply

    async def retry(
        self, attempt: Callable[[], Awaitable[T]], began: float | None = None, limit_s: float | None = None
    ) -> T:
        """Retry `attempt` until it succeeds or the timeout expires, recreating streams that the server has lost.

        A server that crashes during a request never replies, and its peers do not know of the request. Each attempt
        therefore has its own timeout. That timeout doubles whenever it expires, to avoid adding load to a slow server.

        Args:
            attempt: The operation to retry.
            began: Event loop time of the first attempt. Default: now.
            limit_s: Overall timeout. Default: `bus.publish_timeout_s`.
        """
        clock = asyncio.get_running_loop().time
        last_error: BaseException | None = None
        limit_s = self.config.publish_timeout_s if limit_s is None else limit_s
        deadline = (began or clock()) + limit_s
        attempt_timeout_s = INITIAL_ATTEMPT_TIMEOUT_S
        while True:
            try:
                if self.client.is_closed:
                    async with asyncio.timeout_at(deadline):
                        await self.reconnect_if_closed()
                async with asyncio.timeout_at(min(deadline, clock() + attempt_timeout_s)):
                    return await attempt()
            except (nats.js.errors.NoStreamResponseError, nats.js.errors.NotFoundError) as error:
                last_error = error
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(min(deadline, clock() + attempt_timeout_s)):
                        await self.try_recreate_streams()
            except TimeoutError:
                attempt_timeout_s *= 2
            except Error as error:
                last_error = error
                if reason_for_error(error) not in TRANSIENT_REASONS:
                    raise BusError(reason_for_error(error), describe_error(error)) from error
            if clock() + RETRY_S >= deadline:
                detail = (
                    f"{strip_credentials(self.config.url)}: "
                    f"{describe_error(last_error) if last_error else 'no answer in time'}"
                )
                raise BusError(reason_for_error(last_error), detail) from last_error
            await asyncio.sleep(RETRY_S)

    async def reconnect_if_closed(self) -> None:
        """Open a new connection if the client has closed permanently."""
        async with self._reconnect_lock:
            if self.client.is_closed:
                try:
                    self.client = await open_client(self.config, self.refusals)
                except ConfigError as error:  # a key file has become unreadable since startup
                    raise BusError(Reason.BUS_DENIED, error.detail) from error
                self.jetstream = self.client.jetstream(timeout=HEARTBEAT_TIMEOUT_S)
                self.publisher = None

    async def try_recreate_streams(self) -> None:
        """Recreate any streams that the server has lost. Failures are logged, not raised."""
        try:
            await self.streams.ensure_all(self.jetstream)
        except Error as error:
            log.debug("streams cannot be created", error=describe_error(error))
