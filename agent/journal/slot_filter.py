"""An in-memory Bloom filter that tracks which phases have journal entries. It uses one hash function.

Nearly all requests are for new phases or ticks, and the filter lets the agent skip the disk lookup for them. A false
positive costs one lookup. False negatives cannot occur.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from hourglass.certificate.slots import ObservationSlot, Slot

FILTER_BITS = 1 << 23
"""Filter size in bits (1 MiB). With a million phases in the journal, the false-positive rate is about 10%."""
TICK_BUCKETS = 1 << 14
"""Number of tick numbers kept. Phases that share a bucket share the highest of their ticks."""


@dataclass(slots=True)
class SlotFilter:
    """A Bloom filter of the slots that may have journal entries."""

    _bits: bytearray = field(default_factory=lambda: bytearray(FILTER_BITS // 8), repr=False)
    _highest_ticks: list[int] = field(default_factory=lambda: [0] * TICK_BUCKETS, repr=False)

    def add(self, slots: Iterable[tuple[bytes, int, int]]) -> None:
        """Add slots, given as (execution ID, phase index, tick), before their entries are written. Not thread-safe."""
        bits = self._bits
        highest = self._highest_ticks
        for execution_id, phase_index, tick in slots:
            bit = hash((execution_id, phase_index)) % FILTER_BITS
            bits[bit >> 3] |= 1 << (bit & 7)
            highest[bit % TICK_BUCKETS] = max(highest[bit % TICK_BUCKETS], tick)

    def may_contain(self, slot: ObservationSlot | Slot) -> bool:
        """Return False if the journal definitely has no entry for the slot."""
        bit = hash((slot.execution_id, slot.phase_index)) % FILTER_BITS
        has_phase = bool(self._bits[bit >> 3] & 1 << (bit & 7))
        return has_phase and slot.tick <= self._highest_ticks[bit % TICK_BUCKETS]
