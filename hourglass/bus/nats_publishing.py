"""Publishes to streams, and waits for each message's confirmation.

All confirmations share one subscription. The client's own publishing takes a random inbox, a timer and several objects
for each message: twice as long in all.
"""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass, field

import nats.js.errors

from hourglass.bus.nats_client import NodeClient, status_of
from hourglass.bus.server_errors import Refusals
from hourglass.errors import BusError
from hourglass.reasons import Reason

NO_RESPONDERS = "503"
"""Status code of the server's answer if no stream has the subject."""
FOR_NO_STREAM = {"Nats-Expected-Stream": "none"}
"""JetStream stores a message with this header only in the named stream (ADR-22), so every stream rejects it."""
WRONG_STREAM = 10060
"""JetStream's code for that rejection."""
NO_RESOURCES = 10023
"""In reply to a message, the server has reached a storage limit. Other requests also get it if servers are down."""


@dataclass(slots=True)
class Publisher:
    """Publishes on one connection."""

    client: NodeClient
    refusals: Refusals
    _inbox: str
    _waiting: dict[bytes, asyncio.Future[tuple[bytes, bytes]]] = field(default_factory=dict)
    """Data and headers of the awaited confirmations, by their subjects."""
    _count: int = 0
    stored: int = 0
    """Messages that were confirmed."""

    @classmethod
    async def open(cls, client: NodeClient, refusals: Refusals) -> "Publisher":
        """Subscribe to the confirmations. Raises an error of the client's."""
        publisher = cls(client, refusals, client.new_inbox())
        await client.subscribe_directly(f"{publisher._inbox}.*", publisher._confirm)
        return publisher

    async def publish(
        self, subject: str, data: bytes, headers: Mapping[str, str] | None, limit_s: float
    ) -> None:
        """Returns once the stream has stored it. Raises an error of the client's, or BusError if the server refuses."""
        if self.refusals.shut_out is not None:
            raise BusError(self.refusals.shut_out.reason, self.refusals.shut_out.detail)
        self._count += 1
        inbox = f"{self._inbox}.{self._count}"
        key, confirmed = inbox.encode(), asyncio.get_running_loop().create_future()

        def stop(refusal: BusError) -> None:
            if not confirmed.done():
                confirmed.set_exception(BusError(refusal.reason, refusal.detail))

        self._waiting[key], self.refusals.waiting[stop] = confirmed, subject
        try:
            await self.client.publish(
                subject, data, reply=inbox, headers=None if headers is None else {**headers}
            )
            answer, status = await self.client.time_limits.wait(confirmed, limit_s)
        finally:
            del self._waiting[key], self.refusals.waiting[stop]
        if status_of(status)[0] == NO_RESPONDERS:
            raise nats.js.errors.NoStreamResponseError
        if b'"error"' in answer:
            if _error_code(answer) == NO_RESOURCES:
                raise BusError(
                    Reason.BUS_FULL, "The server has reached `max_file_store` or `max_memory_store`."
                )
            raise nats.js.errors.APIError.from_error(json.loads(answer)["error"])
        self.stored += 1

    async def is_discarded(self, subject: str, data: bytes, limit_s: float) -> bool:
        """Publish the message between two that the stream must reject; return True if only these get a reply.

        An unreplicated stream replies in order. So both rejections without a reply between them prove that it took the
        message and dropped it. A slow server sends all three replies, and a broken link loses a rejection, too.

        Raises an error of the client's if the last rejection does not arrive in time.
        """
        loop, reconnects = asyncio.get_running_loop(), self.client.stats["reconnects"]
        replies: dict[bytes, asyncio.Future[tuple[bytes, bytes]]] = {}
        try:
            for payload, headers in ((b"", FOR_NO_STREAM), (data, None), (b"", FOR_NO_STREAM)):
                self._count += 1
                inbox = f"{self._inbox}.{self._count}"
                replies[inbox.encode()] = self._waiting[inbox.encode()] = loop.create_future()
                await self.client.publish(subject, payload, reply=inbox, headers=headers)
            before, confirmed, after = replies.values()
            await self.client.time_limits.wait(after, limit_s)
        finally:
            for key in replies:
                del self._waiting[key]
        if confirmed.done() or not before.done() or self.client.stats["reconnects"] != reconnects:
            return False
        return all(_error_code(reply.result()[0]) == WRONG_STREAM for reply in (before, after))

    def _confirm(self, subject: bytes, _: bytes, data: bytes, headers: bytes) -> None:
        confirmed = self._waiting.get(subject)
        if confirmed is not None and not confirmed.done():
            confirmed.set_result((data, headers))


def _error_code(reply: bytes) -> int | None:
    return json.loads(reply)["error"].get("err_code") if b'"error"' in reply else None
