"""State of a fake `StreamForwarder`. No I/O."""

from dataclasses import dataclass

from hourglass.certificate.stream_proofs import StreamSource
from hourglass.workflow.identifiers import Address, BasisPoints, BlockNumber


@dataclass(frozen=True, slots=True)
class StoredForwarder:
    """A forwarder on the source chain, together with its trust policy."""

    source: StreamSource
    threshold: BasisPoints
    definitions: frozenset[bytes]
    """The definition hashes that the policy trusts."""
    acted_in_block: BlockNumber
    max_age_s: int
    allowed: tuple[tuple[Address, bytes], ...] | None = None
    """The target and the calldata's prefix of each allowed call. None allows every call."""
    is_funded: bool = True
    """True if the creator's gas deposit covers the forwarder."""
