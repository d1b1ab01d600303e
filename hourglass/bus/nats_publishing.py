"""Publishes to JetStream streams and waits for each message's acknowledgement.

All acknowledgements share one subscription. nats-py's own publish allocates a random inbox, a timer and several objects
per message, which takes twice as long.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field

import nats.js.errors

from hourglass.bus.nats_client import TTL_HEADER, NodeClient, parse_status
from hourglass.bus.server_errors import RejectionTracker
from hourglass.common.bounded_json import parse_json
from hourglass.errors import BusError
from hourglass.reasons import Reason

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
    """Number of messages that the server has acknowledged as stored."""
    _omit_ttl_until: float = 0.0

    @classmethod
    async def open(cls, client: NodeClient, refusals: RejectionTracker) -> Publisher:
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
            raise nats.js.errors.APIError.from_error(parse_json(reply_data)["error"])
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
    return parse_json(reply)["error"].get("err_code") if b'"error"' in reply else None
