"""Checks a workflow's timeouts against a chain's block time."""

import asyncio

from hourglass.chain.block_time import MEDIAN_BLOCKS, estimate_block_time_s
from hourglass.chain.client import EvmChain
from hourglass.project.contract_addresses import LOCAL_SOURCE_CHAINS
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.review.definition_warnings import Finding
from hourglass.workflow.review.timing_warnings import MIN_CONFIRMATIONS, find_timing_warnings

MIN_LOCAL_BLOCK_S = 10
"""A local chain with shorter gaps between its blocks is assumed to mine on demand, so it has no block time."""


async def read_block_time_s(chain: EvmChain) -> float:
    """Return the typical block time, or 0 if it is unknown. Raises ChainError.

    A mean would be distorted by a halt, or by a jump of a local chain's clock.
    """
    head = await chain.head()
    if head.number < MEDIAN_BLOCKS:
        return 0.0
    numbers = range(head.number - MEDIAN_BLOCKS + 1, head.number)
    earlier = await asyncio.gather(*(chain.block(BlockNumber(number)) for number in numbers))
    return estimate_block_time_s([*filter(None, earlier), head])


async def check_timeouts(
    chain: EvmChain, definition: WorkflowDefinition, confirmations: int
) -> list[Finding]:
    """Return a warning for each timeout that the chain cannot meet. Raises ChainError.

    An author cannot see the operators' settings, so the check assumes at least the confirmations of `avs join`.
    """
    block_s = await read_block_time_s(chain)
    if chain.chain_id in LOCAL_SOURCE_CHAINS and block_s < MIN_LOCAL_BLOCK_S:
        return []
    return find_timing_warnings(definition, block_s, max(confirmations, MIN_CONFIRMATIONS))
