"""Decides when a settlement or a refund is safe from reorgs."""

from hourglass.chain.block_time import MAX_REWIND_SPAN, estimate_span_start_block
from hourglass.chain.port import Chain
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import BlockNumber


async def last_final_block(chain: Chain) -> BlockNumber:
    """Return the finalized block. Raises ChainError.

    Only cross-chain reports require the `finalized` tag. If the endpoint does not serve it, the deepest reorg that an
    aggregator can undo sets the limit instead.
    """
    try:
        return await chain.finalized_block_number()
    except ChainError:
        return await estimate_span_start_block(chain, await chain.head(), MAX_REWIND_SPAN)
