"""Reads an operator's metadata URI from EigenLayer."""

from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding.abi import decode_leniently
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber

METADATA_TOPIC = keccak(b"OperatorMetadataURIUpdated(address,string)")


async def read_metadata_uri(chain: EvmChain, delegation_manager: Address, operator: Address) -> str | None:
    """Return an operator's latest metadata URI, which EigenLayer keeps only in events. Raises ChainError."""
    read = partial(
        chain.logs_matching, delegation_manager, (METADATA_TOPIC, operator.rjust(WORD_BYTES, b"\0"))
    )
    blocks = BlockNumber(0), (await chain.head()).number
    async for _, logs in read_in_ranges(read, *blocks, newest_first=True, size=sparse_search_range_size()):
        if logs:
            (uri,) = decode_leniently(["bytes"], logs[-1].data)
            return bytes(uri).decode("utf-8", "replace")
    return None
