"""`BlockHeader`: the fields of a block's header that handlers can read."""

from dataclasses import dataclass

from hourglass.workflow.identifiers import BlockNumber, ChainTime


@dataclass(frozen=True, slots=True)
class BlockHeader:
    """A block's header, as `ctx.chain.header()` returns it.

    Attributes:
        number: The block's number.
        hash: The block's 32-byte hash.
        parent_hash: The hash of the previous block.
        time: The block's timestamp, in Unix seconds.
        base_fee: The base fee per gas in wei, or 0 on a chain without EIP-1559.
        gas_used: The gas that the block's transactions used.
        gas_limit: The block's gas limit.
    """

    number: BlockNumber
    hash: bytes
    parent_hash: bytes
    time: ChainTime
    base_fee: int = 0
    gas_used: int = 0
    gas_limit: int = 0
