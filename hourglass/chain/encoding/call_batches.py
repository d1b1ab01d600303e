"""Encodes many of a handler's calls as two `eth_call` requests, with the results of single calls. Performs no I/O.

A single call comes from the zero address, which has no code. No program can match both facts, so a batch runs twice:

- In the *sender run*, a state override puts the program at the zero address. `msg.sender` is right.
- In the *control run*, creation code delegates to the program. The sender and the zero address have no code, and each
  call gets less gas.

A result counts only if both runs give it. Any other call depends on one of the differences, and must be made alone.

The program makes each call in a frame that it then reverts, so no call sees another's writes or warm accesses. Each
call gets a fixed amount of gas. The program stops when it cannot provide that amount, so an endpoint's gas cap only
shortens the batch. Multicall3 offers none of this, and many chains lack it.
"""

from collections.abc import Sequence
from typing import NamedTuple

from hourglass.chain.encoding.evm_code import loop, op, push, when
from hourglass.chain.encoding.view_batches import ViewCall
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, ZERO_ADDRESS, Address

CONTROL_ADDRESS = Address(keccak(b"Hourglass call batch")[-ADDRESS_BYTES:])
"""The program's address in the control run. Nobody can deploy a contract there."""
MAX_INPUT_BYTES = 48_000
"""The control run carries the calls in creation code, which EIP-3860 limits to 49,152 bytes."""
MAX_RESULT_BYTES = 65_536
"""A longer result is left to a single call."""
MAX_OUTPUT_BYTES = 262_144
"""The program stops once its output exceeds this size."""
CONTROL_GAS = GAS_CAP // 4
CAPPED_GAS = GAS_CAP // 2
ROOMY_GAS = 24_000_000
"""A sender run that starts with more gas gives each call `GAS_CAP`, like a single call, and else `CAPPED_GAS`."""
MAX_USED_GAS = CONTROL_GAS // 2
"""A call that uses more is left to a single call, because it may have caught a nested call's lack of gas."""
REVERTED, RETURNED, UNDECIDED = range(3)
LENGTH_BYTES = 2
RECORD_HEAD_BYTES = 4
ENTRY_HEAD_BYTES = ADDRESS_BYTES + LENGTH_BYTES


class CallOutcome(NamedTuple):
    """A call's return data or revert data."""

    has_reverted: bool
    data: bytes


def _build_program(address: int, gas_per_call: bytes) -> bytes:
    """Return the runtime code for an address.

    Its input is a zero word, followed by each call's address, length and calldata. It returns a record for each call
    that it made: a status byte, three bytes of length, and the data. To make a call, it delegates to itself with the
    call's gas and entry.
    """
    cursor_at, end_at, gas_at, size_at, gas_before_at, status_at, buffer = range(
        0, 7 * WORD_BYTES, WORD_BYTES
    )
    cursor, end, gas, size, gas_before, status = (op("mload", at) for at in range(0, buffer, WORD_BYTES))
    returned = op("returndatasize")
    calldata_at = WORD_BYTES + ENTRY_HEAD_BYTES
    target = op("shr", 96, op("calldataload", WORD_BYTES))
    is_too_costly = op(
        "or", op("gt", op("sub", gas_before, op("gas")), MAX_USED_GAS), op("gt", returned, MAX_RESULT_BYTES)
    )
    make_call = (
        op("mstore", size_at, op("sub", op("calldatasize"), calldata_at)),
        op("calldatacopy", buffer, calldata_at, size),
        op("mstore", gas_before_at, op("gas")),
        op("mstore", status_at, op("call", op("calldataload", 0), target, 0, buffer, size, 0, 0)),
        when(is_too_costly, op("mstore", buffer, UNDECIDED << 248), op("revert", buffer, RECORD_HEAD_BYTES)),
        op("mstore", buffer, op("or", op("shl", 248, status), op("shl", 224, returned))),
        op("returndatacopy", buffer + RECORD_HEAD_BYTES, 0, returned),
        op("revert", buffer, op("add", RECORD_HEAD_BYTES, returned)),
    )
    # Each of the two frames keeps 1/64 of its gas (EIP-150).
    has_gas = op("gt", op("gas"), op("add", gas, op("shr", 4, gas)))
    has_call = op("and", op("lt", cursor, op("calldatasize")), op("lt", end, buffer + MAX_OUTPUT_BYTES))
    length = op("shr", 240, op("calldataload", op("add", cursor, ADDRESS_BYTES)))
    return b"".join(
        (
            # A contract that calls its sender finds an account that does nothing.
            when(op("caller"), op("stop")),
            when(op("calldataload", 0), *make_call),
            op("mstore", gas_at, gas_per_call),
            op("mstore", cursor_at, WORD_BYTES),
            op("mstore", end_at, buffer),
            loop(
                op("and", has_gas, has_call),
                op("mstore", size_at, op("add", ENTRY_HEAD_BYTES, length)),
                op("mstore", end, gas),
                op("calldatacopy", op("add", end, WORD_BYTES), cursor, size),
                op("pop", op("delegatecall", op("gas"), address, end, op("add", size, WORD_BYTES), 0, 0)),
                when(op("lt", returned, RECORD_HEAD_BYTES), op("stop")),
                op("returndatacopy", end, 0, returned),
                op("mstore", end_at, op("add", end, returned)),
                op("mstore", cursor_at, op("add", cursor, size)),
            ),
            op("return", buffer, op("sub", end, buffer)),
        )
    )


def _build_creation_code(own_size: int) -> bytes:
    """Return code that passes the bytes after it to the program. It reverts with the output, because returned bytes
    would be deployed, at a price and within a size limit.
    """
    size = op("sub", op("codesize"), push(own_size))
    returned = op("returndatasize")
    return b"".join(
        (
            op("codecopy", 0, own_size, size),
            op("pop", op("delegatecall", op("gas"), int.from_bytes(CONTROL_ADDRESS), 0, size, 0, 0)),
            op("returndatacopy", 0, 0, returned),
            op("revert", 0, returned),
        )
    )


SENDER_PROGRAM = _build_program(0, op("shl", op("gt", op("gas"), ROOMY_GAS), CAPPED_GAS))
CONTROL_PROGRAM = _build_program(int.from_bytes(CONTROL_ADDRESS), push(CONTROL_GAS))
CONTROL_CREATION_CODE = _build_creation_code(len(_build_creation_code(0)))


def encode_calls(calls: Sequence[ViewCall], first_word: int = 0) -> tuple[bytes, int]:
    """Return the program's input for the leading calls that fit in one request, and their number."""
    encoded = bytearray(first_word.to_bytes(WORD_BYTES))
    count = 0
    for to, data in calls:
        if len(encoded) + ENTRY_HEAD_BYTES + len(data) > MAX_INPUT_BYTES:
            break
        encoded += to + len(data).to_bytes(LENGTH_BYTES) + data
        count += 1
    return bytes(encoded), count


def select_for_sender_run(calls: Sequence[ViewCall], control: Sequence[CallOutcome | None]) -> list[int]:
    """Return the positions of the calls that the sender run can confirm.

    Any other call could only use up that run's gas. At the zero address, a call would find the program itself.
    """
    return [at for at, outcome in enumerate(control) if outcome is not None and calls[at][0] != ZERO_ADDRESS]


def agreed_outcomes(
    control: Sequence[CallOutcome | None], selected: Sequence[int], sender: Sequence[CallOutcome | None]
) -> list[CallOutcome | None]:
    """Return the outcomes of the leading calls that both runs reached, with None for a call that must be made alone."""
    confirmed = {at for at, outcome in zip(selected, sender, strict=False) if outcome == control[at]}
    end = selected[len(sender)] if len(sender) < len(selected) else len(control)
    return [control[at] if at in confirmed else None for at in range(end)]


def decode_records(count: int, output: bytes) -> list[CallOutcome | None]:
    """Decode a run's output for at most `count` calls. Raises ValueError if it is malformed."""
    outcomes: list[CallOutcome | None] = []
    end = 0
    while end < len(output):
        status = output[end]
        start = end + RECORD_HEAD_BYTES
        end = start + int.from_bytes(output[end + 1 : start])
        if status > UNDECIDED or end > len(output) or len(outcomes) == count:
            raise ValueError(f"expected the records of at most {count} calls")
        outcomes.append(None if status == UNDECIDED else CallOutcome(status == REVERTED, output[start:end]))
    return outcomes
