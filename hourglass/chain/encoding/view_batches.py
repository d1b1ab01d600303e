"""Encodes many calls of cheap views as one `eth_call`. Performs no I/O.

The request runs creation code, so no contract has to be deployed. Each view has its own gas limit and a result of fixed
size, so an untrusted contract cannot affect the other results.
"""

from collections.abc import Sequence

from hourglass.chain.encoding.evm_code import op
from hourglass.workflow.identifiers import WORD_BYTES, Address

ViewCall = tuple[Address, bytes]
"""A contract and the calldata for it."""
MAX_VIEWS = 100
"""A full batch stays below the gas cap even if every view uses all its gas."""
VIEW_GAS = 100_000
"""The gas of each view. It also bounds the result, because a returned byte costs 1,530 gas."""
RESULT_BYTES = 1 + WORD_BYTES
"""A success flag and a word. The flag comes first, because creation code may not return a leading 0xEF (EIP-3541)."""


def encode_views(calls: Sequence[ViewCall]) -> bytes:
    """Return creation code that makes up to `MAX_VIEWS` calls, and returns their results."""
    code = bytearray()
    scratch = len(calls) * RESULT_BYTES
    for index, (to, data) in enumerate(calls):
        for offset in range(0, len(data), WORD_BYTES):
            word = data[offset : offset + WORD_BYTES].ljust(WORD_BYTES, b"\0")
            code += op("mstore", scratch + offset, int.from_bytes(word))
        flag = index * RESULT_BYTES
        call = op("staticcall", VIEW_GAS, int.from_bytes(to), scratch, len(data), flag + 1, WORD_BYTES)
        # The flag is set if the call succeeded and returned a whole word.
        code += op("mstore8", flag, op("and", op("gt", op("returndatasize"), WORD_BYTES - 1), call))
    return bytes(code + op("return", 0, scratch))


def decode_views(count: int, data: bytes) -> list[bytes | None]:
    """Return each call's first word, or None for a call that failed. Raises ValueError for data of the wrong size."""
    if len(data) != count * RESULT_BYTES:
        raise ValueError(f"expected {count * RESULT_BYTES} bytes for {count} views, not {len(data)}")
    return [
        data[at + 1 : at + RESULT_BYTES] if data[at] else None for at in range(0, len(data), RESULT_BYTES)
    ]
