"""Decides how long the bus keeps the messages of a stream's ticks. Does no I/O.

A stream sends messages every second for days, and a full bus drops the oldest messages of all executions. Each sender
therefore gives its tick messages a time to live (TTL) that keeps the stream within a fixed share of the bus. No node
deletes another node's messages, and the subjects and permissions are those of any other phase.
"""

from dataclasses import dataclass, field

from hourglass.certificate.slots import tick_of
from messages.subjects import MAX_AGE_S, MAX_RESPONSES, MAX_STREAM_BYTES, RESPONSE_TYPES
from messages.types import PhaseRequest, TickCertificate
from messages.wire import Message

SHARE_BYTES = MAX_STREAM_BYTES // 128
"""The space for one stream's messages of one type, from all senders together."""
STREAMS_WITH_FULL_SHARE = 32
"""Further streams divide the same space, so that all ticks together take at most three quarters of the bus."""
OVERHEAD_BYTES = 256
"""The space that the server needs for a message's subject, headers and record."""
MIN_RESPONSE_BYTES = MAX_STREAM_BYTES // MAX_RESPONSES
"""The least that a response counts, because the bus also limits the number of responses."""
MIN_TTL_S = 30
"""The shortest retention, even beyond the share. It leaves time for redelivery."""
MIN_TTL_TICKS = 4
"""The shortest retention in tick intervals. It leaves time for `why` to read recent ticks."""
SAMPLE_PERIOD_S = 4 * 3_600
"""The period in which one message of each type gets no TTL. These samples show who took part in the stream, and let a
restarted aggregator find it after a long outage.
"""


def min_ttl_s(interval_s: int) -> int:
    """Return the time for which the bus keeps every tick message of a stream with this interval."""
    return max(MIN_TTL_S, MIN_TTL_TICKS * interval_s)


@dataclass(slots=True)
class TickRetention:
    """One node's TTLs for one stream. Do not use it for a series, whose agents need every tick certificate."""

    _sampled_periods: dict[type[Message], int] = field(default_factory=dict)

    def ttl_s(self, message: Message, size: int, interval_s: int, peers: int, streams: int = 1) -> int | None:
        """Return the TTL of a message, or None if the bus should keep it as long as any other.

        Args:
            message: A message about the stream.
            size: Its encoded size in bytes.
            interval_s: The stream's interval.
            peers: The number of operators for a response, and of aggregators otherwise.
            streams: The number of streams that this node serves.
        """
        tick = message.certified.tick if isinstance(message, TickCertificate) else tick_of(message.slot)
        if not tick:
            return None
        period = tick * interval_s // SAMPLE_PERIOD_S
        if period > self._sampled_periods.get(type(message), -1):
            self._sampled_periods[type(message)] = period
            return None
        tick_bytes = size + OVERHEAD_BYTES
        if isinstance(message, RESPONSE_TYPES):
            tick_bytes = max(tick_bytes, MIN_RESPONSE_BYTES) * peers
        elif isinstance(message, PhaseRequest | TickCertificate):
            tick_bytes *= max(peers, 1)  # Every aggregator sends these, but only the tick's leader proposes.
        share_bytes = SHARE_BYTES * STREAMS_WITH_FULL_SHARE // max(streams, STREAMS_WITH_FULL_SHARE)
        ttl_s = max(share_bytes * interval_s // tick_bytes, min_ttl_s(interval_s))
        return ttl_s if ttl_s < MAX_AGE_S else None
