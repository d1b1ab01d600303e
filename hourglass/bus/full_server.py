"""Detects that the NATS server has stopped storing messages, and signals this to other nodes.

After a failed disk write, a NATS server still serves requests but stores nothing until it is restarted, even if space
is freed. The only symptom is a silently dropped message (`Publisher.is_discarded`). The node that detects this resends
the message until it is stored, and meanwhile sets a marker in the stream's metadata. The marker is the only signal for
nodes that do not publish.
"""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from hourglass.bus.nats_client import (
    TRANSIENT_REASONS,
    Error,
    reason_for_error,
)
from hourglass.bus.nats_connection import NatsConnection
from hourglass.bus.permissions import (
    stream_info_subject,
    stream_update_subject,
)
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason

log = Logger()
RETRY_S = 5.0
FULL_MARKER_KEY = "hourglass_stored_nothing_at"
"""Metadata key of the "storage full" marker. The value is a timestamp from the server's clock."""
FULL_MARKER_TTL_S = 6 * RETRY_S
"""The lifetime of a marker without renewal, since the node that set it may have stopped."""


@dataclass(slots=True)
class FullServerDetector:
    """Tracks whether the bus server is storing messages, from this node's point of view.

    After a failed disk write, a NATS server still serves requests but stores nothing until it is restarted, even if
    space is freed. The only symptom is a silently dropped message (`Publisher.is_discarded`). The node that detects
    this resends the message until it is stored, and meanwhile sets a marker in the stream's metadata. The marker is the
    only signal for nodes that do not publish.
    """

    bus: NatsConnection
    error: BusError | None = None
    """The current storage failure, or None if this node knows of none."""
    _retry_task: asyncio.Task[None] | None = None

    def record_failure(self, detail: str, subject: str, data: bytes) -> BusError:
        """Record that the server dropped this message or rejected it for lack of space, and start retrying."""
        error = BusError(Reason.BUS_FULL, detail)
        if self.error is None:
            self.error = error
            reason = error.reason
            log.error(reason.summary, reason=reason.code, detail=detail, advice=reason.advice)
            self._retry_task = asyncio.create_task(self._retry_until_stored(subject, data), name="full bus")
        return error

    async def _retry_until_stored(self, subject: str, data: bytes) -> None:
        # The stream to mark, or None if this node lacks permission to update the stream.
        stream = self.bus.streams.stream_name_for_subject(subject)
        while True:
            if stream is not None and not await self._set_full_marker(stream, True):
                stream = None
            try:
                await self.bus.publish_once(subject, data)
                break
            except BusError as error:
                if error.reason not in TRANSIENT_REASONS:
                    break  # A full server would not reject this specific message.
            await asyncio.sleep(RETRY_S)
        self.error = None
        log.info("the bus stores messages again")
        if stream is not None:
            await self._set_full_marker(stream, False)

    async def _set_full_marker(self, stream: str, is_full: bool) -> bool:
        """Set or clear the "storage full" marker. Return False if this node may not update the stream."""
        try:
            stream_info = await self.bus.api_request(stream_info_subject(stream), b"")
            config = stream_info["config"]
            metadata = dict(stream_info["config"].get("metadata") or {})
            metadata.pop(FULL_MARKER_KEY, None)
            if is_full:
                metadata[FULL_MARKER_KEY] = stream_info["ts"]
            # With a full disk the server returns an error, but still reports the marker.
            await self.bus.api_request(
                stream_update_subject(stream), json.dumps({**config, "metadata": metadata}).encode()
            )
        except Error as error:
            return reason_for_error(error) is not Reason.BUS_DENIED
        return True

    async def close(self) -> None:
        """Cancel the background retry task."""
        if self._retry_task is not None:
            self._retry_task.cancel()
            await asyncio.wait((self._retry_task,))


def has_full_marker(stream: Mapping[str, Any]) -> bool:
    """Return True if the stream info, as reported by the server, has an unexpired "storage full" marker."""
    try:
        marked_at = datetime.fromisoformat(stream["config"]["metadata"][FULL_MARKER_KEY])
        return (datetime.fromisoformat(stream["ts"]) - marked_at).total_seconds() < FULL_MARKER_TTL_S
    except KeyError, TypeError, ValueError:
        return False
