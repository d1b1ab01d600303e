"""The on-chain record by which a workflow's creator gives an event up, for example to serve it by hand.

The record is an entry among the creator's trusted starters in `Deliveries`, for an address that is derived from the
event. Nobody can have a key or deploy a contract for such an address, so the entry trusts nobody.
"""

from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

DISMISSAL_PREFIX = b"dismiss:"


def dismissal_address(workflow_name: str, transaction_hash: bytes, index: int) -> Address:
    """Return the starter that stands for an event's dismissal. `index` is the log's position in its transaction."""
    digest = keccak(keccak(workflow_name.encode()) + transaction_hash + index.to_bytes(4, "big"))
    return Address((DISMISSAL_PREFIX + digest)[:ADDRESS_BYTES])


def is_dismissal(starter: Address) -> bool:
    """Return True if a trusted starter only records a dismissal."""
    return starter.startswith(DISMISSAL_PREFIX)
