"""Encodes a list of calls as one `eth_call` that makes them as `AllowedCalls.sol` would. Performs no I/O.

A state override puts a program at the forwarder's address. Unlike the forwarder, the program continues after a failed
call. It assigns each call's gas itself, and stops if it has less, so an endpoint's gas cap never fails a call.
The first word of its input is the gas that the calls share. `CONTROL_ADDRESS` stands for the aggregator as the origin.
"""

from hourglass.chain.encoding import call_batches
from hourglass.chain.encoding.call_batches import ENTRY_HEAD_BYTES, RECORD_HEAD_BYTES, RETURNED, UNDECIDED
from hourglass.chain.encoding.evm_code import loop, op, when
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES

MAX_REASON_BYTES = 256
"""The forwarder's limit on revert data. It also applies to the return data of every call but the last."""
GAS_PER_CALL = 3_000
"""An upper estimate of what a forwarder spends between two calls, so that a list that fits here also fits there."""
OWN_GAS = 200_000
"""The gas that the program keeps for its output."""


def _build_program() -> bytes:
    """Return runtime code with the formats of `call_batches`. `UNDECIDED` marks a target without code."""
    cursor_at, end_at, left_at, size_at, used_at, status_at, buffer = range(0, 7 * WORD_BYTES, WORD_BYTES)
    cursor, end, left, size, used, status = (op("mload", at) for at in range(0, buffer, WORD_BYTES))
    target = op("shr", 96, op("calldataload", cursor))
    has_call = op("lt", cursor, op("calldatasize"))
    has_gas = op("gt", op("gas"), op("add", OWN_GAS, op("add", left, op("shr", 4, left))))
    has_returned = op("eq", status, RETURNED)
    body = (
        op("mstore", size_at, op("shr", 240, op("calldataload", op("add", cursor, ADDRESS_BYTES)))),
        op("calldatacopy", end, op("add", cursor, ENTRY_HEAD_BYTES), size),
        op("mstore", used_at, op("add", GAS_PER_CALL, op("gas"))),
        op("mstore", status_at, op("call", left, target, 0, end, size, 0, 0)),
        when(op("iszero", op("extcodesize", target)), op("mstore", status_at, UNDECIDED)),
        op("mstore", used_at, op("sub", used, op("gas"))),
        op("mstore", cursor_at, op("add", cursor, op("add", ENTRY_HEAD_BYTES, size))),
        op("mstore", size_at, MAX_REASON_BYTES),
        when(has_returned, op("mstore", left_at, op("mul", op("sub", left, used), op("gt", left, used)))),
        when(op("gt", has_returned, has_call), op("mstore", size_at, call_batches.MAX_RESULT_BYTES)),
        when(op("gt", size, op("returndatasize")), op("mstore", size_at, op("returndatasize"))),
        op("mstore", end, op("or", op("shl", 248, status), op("shl", 224, size))),
        op("returndatacopy", op("add", end, RECORD_HEAD_BYTES), 0, size),
        op("mstore", end_at, op("add", end, op("add", RECORD_HEAD_BYTES, size))),
    )
    # A forwarder accepts neither a callback nor ether.
    guard = when(op("sub", op("caller"), int.from_bytes(call_batches.CONTROL_ADDRESS)), op("revert", 0, 0))
    code = guard + op("mstore", left_at, op("calldataload", 0))
    code += op("mstore", cursor_at, WORD_BYTES) + op("mstore", end_at, buffer)
    return code + loop(op("and", has_gas, has_call), *body) + op("return", buffer, op("sub", end, buffer))


FORWARDER_PROGRAM = _build_program()
