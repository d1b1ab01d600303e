"""Reorgs on anvil."""

from contextlib import suppress

from hourglass.errors import ChainError
from hourglass.localnet.development_chain import DevelopmentChain

REORG_MARGIN_BLOCKS = 16
"""The maximum number of blocks that anvil is expected to mine while a reorg is being performed."""


async def reorg_anvil(chain: DevelopmentChain, depth: int) -> None:
    """Replace the latest `depth` blocks with empty blocks, dropping their transactions.

    A transaction that arrives during the reorg can leave anvil's chain with a missing block. The reorg is then
    repeated from that block onwards.
    """
    await chain.request("anvil_reorg", depth, [])
    while gap_depth := await _reorg_depth_to_missing_block(chain, depth):
        depth = max(depth, gap_depth)
        # anvil rejects the reorg if the chain has grown so much that the reorg would start from the missing block.
        with suppress(ChainError):
            await chain.request("anvil_reorg", gap_depth, [])


async def _reorg_depth_to_missing_block(chain: DevelopmentChain, depth: int) -> int:
    """Find the first gap in the recent blocks, and return the reorg depth needed to remove it. Return 0 if there is
    no gap.
    """
    head = await chain.head_number()
    parent: str | None = None
    for number in range(max(0, head - depth - REORG_MARGIN_BLOCKS), head + 1):
        block = await chain.request("eth_getBlockByNumber", hex(number), False)
        if block is None or parent not in (None, block["parentHash"]):
            return head - number + 1
        parent = block["hash"]
    return 0
