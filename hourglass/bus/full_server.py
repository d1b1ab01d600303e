"""Notices that the server stores nothing, and tells other nodes.

After a failed write to its disk a NATS server answers every question as before, but stores nothing until it is
restarted, whatever room there is by then. Only a message that it drops shows that (`Publisher.is_discarded`). So the
node sends such a message again until it is stored, and meanwhile keeps a note in the stream's metadata: nodes that only
listen have no other sign.
"""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from hourglass.bus.nats_client import PASSING, Error, reason_of
from hourglass.bus.nats_connection import NatsConnection
from hourglass.bus.permissions import look_at, update
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason

RETRY_S = 5.0
NOTE = "hourglass_stored_nothing_at"
"""The note's name in the metadata. Its value is the time by the server's clock."""
NOTE_LASTS_S = 6 * RETRY_S
"""How long others believe a note that nobody renews: its author may be gone."""

log = Logger()


@dataclass(slots=True)
class FullServer:
    """What one node knows of whether the server stores messages."""

    bus: NatsConnection
    error: BusError | None = None
    """None: the server stores messages, as far as this node knows."""
    _trying: asyncio.Task[None] | None = None

    def noticed(self, detail: str, subject: str, data: bytes) -> BusError:
        """Record that the server has dropped this message or rejected it for lack of room."""
        error = BusError(Reason.BUS_FULL, detail)
        if self.error is None:
            self.error, reason = error, error.reason
            log.error(reason.summary, reason=reason.code, detail=detail, advice=reason.advice)
            self._trying = asyncio.create_task(self._until_stored(subject, data), name="full bus")
        return error

    async def _until_stored(self, subject: str, data: bytes) -> None:
        # The stream that gets the note; None once it is known that this node may not change it.
        stream = self.bus.streams.name_for(subject)
        while True:
            if stream is not None and not await self._keep_note(stream, True):
                stream = None
            try:
                await self.bus.publish_once(subject, data)
                break
            except BusError as error:
                if error.reason not in PASSING:
                    break  # a refusal of this message, which a full server would not give
            await asyncio.sleep(RETRY_S)
        self.error = None
        log.info("the bus stores messages again")
        if stream is not None:
            await self._keep_note(stream, False)

    async def _keep_note(self, stream: str, is_full: bool) -> bool:
        """Write or remove the note; false if this node may not change the stream."""
        try:
            seen = await self.bus.ask(look_at(stream), b"")
            config, metadata = seen["config"], dict(seen["config"].get("metadata") or {})
            metadata.pop(NOTE, None)
            if is_full:
                metadata[NOTE] = seen["ts"]
            # With a full disk the server answers with an error, and shows the note all the same.
            await self.bus.ask(update(stream), json.dumps({**config, "metadata": metadata}).encode())
        except Error as error:
            return reason_of(error) is not Reason.BUS_DENIED
        return True

    async def close(self) -> None:
        """Stop trying."""
        if self._trying is not None:
            self._trying.cancel()
            await asyncio.wait((self._trying,))


def is_noted(stream: Mapping[str, Any]) -> bool:
    """Does a node say that this stream stores nothing? `stream`: its state as the server reports it."""
    try:
        at = datetime.fromisoformat(stream["config"]["metadata"][NOTE])
        return (datetime.fromisoformat(stream["ts"]) - at).total_seconds() < NOTE_LASTS_S
    except (KeyError, TypeError, ValueError):
        return False
