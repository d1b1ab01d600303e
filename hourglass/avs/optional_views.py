"""Calls view functions of contracts that may not have them, and whose ABIs this package does not bundle."""

from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.errors import RevertedError
from hourglass.workflow.abi import decode_leniently
from hourglass.workflow.abi_signatures import parse_function_signature
from hourglass.workflow.identifiers import Address


async def optional_view(chain: EvmChain, at: Address, signature: str, returns: str, *arguments: Any) -> Any:
    """Return a view's first result, or None if the call reverts or returns another type. Raises ChainError."""
    data = parse_function_signature(signature).encode_calldata(arguments)
    try:
        return decode_leniently([returns], await chain.call_latest(at, data))[0]
    except (RevertedError, ValueError):
        return None
