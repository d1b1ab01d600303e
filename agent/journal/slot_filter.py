"""An in-memory Bloom filter that tracks which phases have journal entries. It uses one hash function.

Nearly all requests are for new phases, and the filter lets the agent skip the disk lookup for them. A false positive
costs one lookup. False negatives cannot occur.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from hourglass.certificate.slots import ObservationSlot, Slot

FILTER_BITS = 1 << 23
"""Filter size in bits (1 MiB). With a million phases in the journal, the false-positive rate is about 10%."""


@dataclass(slots=True)
class SlotFilter:
    """A Bloom filter of the slots that may have journal entries."""

    _bits: bytearray = field(default_factory=lambda: bytearray(FILTER_BITS // 8), repr=False)

    def add(self, phases: Iterable[tuple[bytes, int]]) -> None:
        """Add phases, given as (execution ID, phase index), before their entries are written. Not thread-safe."""
        bits = self._bits
        for phase in phases:
            bit = hash(phase) % FILTER_BITS
            bits[bit >> 3] |= 1 << (bit & 7)

    def may_contain(self, slot: ObservationSlot | Slot) -> bool:
        """Return False if the journal definitely has no entry for the slot."""
        bit = hash((slot.execution_id, slot.phase_index)) % FILTER_BITS
        return bool(self._bits[bit >> 3] & 1 << (bit & 7))
