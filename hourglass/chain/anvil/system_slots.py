"""Recognizes the storage slots that anvil reads from a forked chain only because a new block overwrites them.

Anvil panics if such a read fails, so mining must not depend on the endpoint.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

BLOCK_HASHES = "0x0000f90827f1c53a10cb7a02335b175320002935"
"""The contract of EIP-2935, which stores the hash of block n in slot n % HISTORY_WINDOW."""
BEACON_ROOTS = "0x000f3df6d732807ef1319fb7b8bb8522d0beac02"
"""The contract of EIP-4788. Its slots follow from timestamps, so a block's reads look like those of a contract."""
HISTORY_WINDOW = 8191
EMPTY_SLOT = "0x" + "00" * 32


def is_system_slot(method: str, parameters: Sequence[Any]) -> bool:
    """Return True if the request reads a slot of a contract to which every block writes."""
    return method == "eth_getStorageAt" and str(parameters[0]).lower() in (BLOCK_HASHES, BEACON_ROOTS)


@dataclass(slots=True)
class OverwrittenHashes:
    """Follows the EIP-2935 slots that the blocks after a forked block overwrite, one after the other.

    The other slots hold hashes that contracts may still read, so they must come from the real chain.
    """

    block: int
    _next: int = 0
    _read: set[int] = field(default_factory=set)
    """The slots that anvil has requested, counted from the first one. Anvil caches them, so mining skips them."""

    def record(self, method: str, parameters: Sequence[Any]) -> bool:
        """Record a request, and return True if it reads a slot that the next block or an earlier one overwrites."""
        if method != "eth_getStorageAt" or str(parameters[0]).lower() != BLOCK_HASHES:
            return False
        slot = int(parameters[1], 16)
        if slot >= HISTORY_WINDOW or parameters[2] != hex(self.block):
            return False
        offset = (slot - self.block) % HISTORY_WINDOW
        is_overwritten = offset <= self._next
        self._read.add(offset)
        while self._next in self._read:
            self._next += 1
        return is_overwritten
