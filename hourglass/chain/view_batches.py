"""Encodes many calls of cheap views as one `eth_call`. Performs no I/O.

The request runs creation code, so no contract has to be deployed. Each view has its own gas limit and a result of fixed
size, so an untrusted contract cannot affect the other results.
"""

from collections.abc import Sequence

from hourglass.workflow.identifiers import WORD_BYTES, Address

ViewCall = tuple[Address, bytes]
"""A contract and the calldata for it."""
MAX_VIEWS, VIEW_GAS = 100, 100_000
"""A full batch stays below the gas cap even if every view uses all its gas, and a returned byte costs 1,530 gas."""
RESULT_BYTES = 1 + WORD_BYTES
"""A success flag and a word. The flag comes first, because creation code may not return a leading 0xEF (EIP-3541)."""

GT, AND, RETURNDATASIZE, MSTORE, MSTORE8 = b"\x11", b"\x16", b"\x3d", b"\x52", b"\x53"
RETURN, STATICCALL, PUSH0 = b"\xf3", b"\xfa", 0x5F


def encode_views(calls: Sequence[ViewCall]) -> bytes:
    """Return creation code that makes up to `MAX_VIEWS` calls, and returns their results."""
    code, scratch = bytearray(), len(calls) * RESULT_BYTES
    for index, (to, data) in enumerate(calls):
        for offset in range(0, len(data), WORD_BYTES):
            word = data[offset : offset + WORD_BYTES].ljust(WORD_BYTES, b"\0")
            code += _push(scratch + offset, int.from_bytes(word)) + MSTORE
        flag = index * RESULT_BYTES
        code += _push(VIEW_GAS, int.from_bytes(to), scratch, len(data), flag + 1, WORD_BYTES) + STATICCALL
        # The flag is set if the call succeeded and returned a whole word.
        code += _push(WORD_BYTES - 1) + RETURNDATASIZE + GT + AND + _push(flag) + MSTORE8
    return bytes(code + _push(0, scratch) + RETURN)


def decode_views(count: int, data: bytes) -> list[bytes | None]:
    """Return each call's first word, or None for a call that failed. Raises ValueError for data of the wrong size."""
    if len(data) != count * RESULT_BYTES:
        raise ValueError(f"expected {count * RESULT_BYTES} bytes for {count} views, not {len(data)}")
    return [
        data[at + 1 : at + RESULT_BYTES] if data[at] else None for at in range(0, len(data), RESULT_BYTES)
    ]


def _push(*operands: int) -> bytes:
    """Push an instruction's operands, so that the first ends up on top of the stack."""
    encoded = (value.to_bytes(max(1, (value.bit_length() + 7) // 8)) for value in reversed(operands))
    return b"".join(bytes([PUSH0 + len(value)]) + value for value in encoded)
