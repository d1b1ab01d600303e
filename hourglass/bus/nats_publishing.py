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

NO_RESPONDERS = "503"
"""Status code of the server's answer if no stream has the subject."""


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
            raise nats.js.errors.APIError.from_error(json.loads(answer)["error"])
        self.stored += 1

    def _confirm(self, subject: bytes, _: bytes, data: bytes, headers: bytes) -> None:
        confirmed = self._waiting.get(subject)
        if confirmed is not None and not confirmed.done():
            confirmed.set_result((data, headers))
