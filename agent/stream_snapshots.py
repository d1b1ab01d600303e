"""Keeps the chain state of each running stream, so that a tick does not wait for an RPC request. Does no I/O."""

from dataclasses import dataclass, field, replace

from agent.checks import ChainSnapshot
from hourglass.certificate.slots import ObservationSlot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.tick_clock import LEAD_S
from messages.retention import TickRetention
from messages.types import Attestation, Observation, Refusal

MAX_STREAMS = 4_096
REFRESH_S = 15.0
"""Age at which a stream's state is read again. It amounts to 5,760 requests a day."""
RETRY_S = 1.0
"""Minimum time between two refreshes, after a failure or a sign that the state is outdated."""
MAX_AGE_S = LEAD_S
"""Age at which a stream's state is no longer used. The tick clock also stops this long after the last block seen."""
CAUSE_REFRESH_S = 300
"""Chain time between two checks of who started a stream. A check takes several requests."""
UNFINALIZED_S = 900
"""Age up to which every refresh repeats that check, because a reorg can still remove the starting event."""


@dataclass(slots=True)
class KnownStream:
    """The latest state of a stream's attempt. Times are event loop time."""

    snapshot: ChainSnapshot
    read_at: float
    """The time at which the read began."""
    refresh_at: float
    is_refreshing: bool = False
    reads_chain: bool = False
    """True once the handler has read the chain. Each later tick then needs the latest block."""
    retention: TickRetention = field(default_factory=TickRetention)

    def keep_cause(self, newer: ChainSnapshot) -> ChainSnapshot:
        """Return the newer snapshot, marked as covered by the last check of its cause if that check is recent."""
        old, new = self.snapshot.view, newer.view
        checked = self.snapshot.cause_head
        is_covered = (
            (old.started_block, old.started_at) == (new.started_block, new.started_at)
            and checked[1] >= new.started_at + UNFINALIZED_S
            and 0 <= new.as_of - checked[1] < CAUSE_REFRESH_S
        )
        return replace(newer, cause_checked_at=checked) if is_covered else newer


@dataclass(slots=True)
class StreamSnapshots:
    """The streams that the chain has shown as open, by attempt. Every method accepts the slot of any tick."""

    _known: BoundedCache[ObservationSlot, KnownStream] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )

    def get(self, slot: ObservationSlot) -> KnownStream | None:
        """Return the stream's state, however old."""
        return self._known.get(slot.at_tick(Tick(0)))

    def put(self, slot: ObservationSlot, snapshot: ChainSnapshot, read_at: float) -> None:
        """Store the result of a read, unless a read that began later has finished first."""
        known = self.get(slot) or KnownStream(snapshot, read_at, read_at)
        if read_at >= known.read_at:
            known.snapshot, known.read_at, known.refresh_at = snapshot, read_at, read_at + REFRESH_S
            self._known.put_most_recent(slot.at_tick(Tick(0)), known)

    def drop(self, slot: ObservationSlot) -> None:
        """Forget a stream, so that its next message causes a read."""
        self._known.discard(slot.at_tick(Tick(0)))

    def refresh_soon(self, slot: ObservationSlot) -> None:
        """Bring the next refresh forward, because a message suggests that the state has changed."""
        if (known := self.get(slot)) is not None:
            known.refresh_at = min(known.refresh_at, known.read_at + RETRY_S)

    def ttl_s(self, response: Observation | Attestation | Refusal, size: int) -> int | None:
        """Return the time for which the bus should keep a response, or None for the usual time."""
        known = self.get(response.slot.observation_slot) if response.slot.tick else None
        if known is None:
            return None
        interval_s, operators = known.snapshot.schedule.interval_s, len(known.snapshot.table.operators)
        return known.retention.ttl_s(response, size, interval_s, operators)

    def record_chain_read(self, slot: ObservationSlot) -> None:
        """Record that the stream's handler reads the chain."""
        if (known := self.get(slot)) is not None:
            known.reads_chain = True
