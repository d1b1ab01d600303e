"""Tells from a block's header that a contract has no events in it, without asking for them. Pure.

Each address and topic sets three of the header's 2,048 bits (Yellow Paper, 4.4.1). Others may set the same bits, so a
filter proves only that there is nothing.
"""

from functools import cache

from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import Address

BITS = 2_048


def may_have_events(bloom: int, emitter: Address) -> bool:
    """False if this contract emitted nothing in a block with this filter."""
    mask = _mask(emitter)
    return bloom & mask == mask


def read_bloom(found: object) -> int:
    """The header's filter; 0 if the endpoint leaves it out or empty, as some chains do."""
    try:
        return int(found, 16) if isinstance(found, str) else 0
    except ValueError:
        return 0


@cache
def _mask(emitter: Address) -> int:
    digest, mask = keccak(bytes(emitter)), 0
    for start in (0, 2, 4):
        mask |= 1 << int.from_bytes(digest[start : start + 2], "big") % BITS
    return mask
