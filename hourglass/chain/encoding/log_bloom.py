"""Uses a block header's Bloom filter to rule out a contract's events without requesting logs.

Each address and topic sets three of the filter's 2,048 bits (Yellow Paper, 4.4.1). False positives are possible, so the
filter can prove only that there are no events.
"""

from functools import cache

from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import (
    Address,
)

BLOOM_BITS = 2_048
"""The size of a header's Bloom filter. Each address and topic sets three of its bits (Yellow Paper, 4.4.1)."""


def may_have_events(bloom: int, emitter: Address) -> bool:
    """Return False if the Bloom filter proves that the contract emitted no events in the block. True proves nothing."""
    mask = _bloom_mask(emitter)
    return bloom & mask == mask


def read_bloom(bloom: object) -> int:
    """Parse a header's `logsBloom`. Returns 0 if it is missing or invalid, as on some chains."""
    try:
        return int(bloom, 16) if isinstance(bloom, str) else 0
    except ValueError:
        return 0


@cache
def _bloom_mask(emitter: Address) -> int:
    digest = keccak(bytes(emitter))
    mask = 0
    for start in (0, 2, 4):
        mask |= 1 << int.from_bytes(digest[start : start + 2], "big") % BLOOM_BITS
    return mask
