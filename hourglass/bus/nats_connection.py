"""A NATS JetStream connection with requests, retries, reconnection and stream creation.

Consumers, health checks and stream repair use this connection. `NatsBus` combines them to implement `Bus`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import nats.js.errors
from nats.js import JetStreamContext

from hourglass.bus.config import BusConfig
from hourglass.bus.nats_client import (
    TRANSIENT_REASONS,
    Error,
    NodeClient,
    describe_error,
    open_client,
    reason_for_error,
    strip_credentials,
)
from hourglass.bus.nats_publishing import Publisher
from hourglass.bus.nats_streams import NatsStreams
from hourglass.bus.permissions import stream_info_subject
from hourglass.bus.port import StreamSpec
from hourglass.bus.server_errors import RejectionTracker
from hourglass.common.bounded_json import parse_json
from hourglass.common.logger import Logger
from hourglass.errors import BusError, ConfigError
from hourglass.reasons import Reason

HEARTBEAT_TIMEOUT_S = 2.0
"""Seconds without a server heartbeat after which the subscription counts as broken. This equals four heartbeat
intervals.
"""
RETRY_S = 0.1
INITIAL_ATTEMPT_TIMEOUT_S = 1.0

log = Logger()


@dataclass(slots=True)
class NatsConnection:
    """A JetStream connection that replaces a closed client and recreates streams that the server has lost."""

    config: BusConfig
    refusals: RejectionTracker
    client: NodeClient
    jetstream: JetStreamContext
    streams: NatsStreams
    publisher: Publisher | None = None
    """This connection's publisher, created on first use."""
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
        reply: dict[str, Any] = parse_json(message.data)
        if "error" in reply:
            raise nats.js.errors.APIError.from_error(reply["error"])
        return reply

    async def retry[T](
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
