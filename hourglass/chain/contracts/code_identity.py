"""Matches a deployed contract's code with creation code, ignoring constructor arguments. Performs no I/O.

The compiler appends no metadata and writes each immutable as the operand of a PUSH32, which is zero in creation code.
"""

import re
from functools import lru_cache

from hourglass.workflow.identifiers import WORD_BYTES

PUSH1 = 0x60
PUSH32 = 0x7F
PLACEHOLDER = bytes(WORD_BYTES)
PREFIX_BYTES = 16
"""Length of the code prefix used for searching. The prefix is part of the function dispatcher and has no immutables."""


def creates(creation_code: bytes, runtime_code: bytes) -> bool:
    """Return True if the creation code contains this runtime code, whatever the values of its immutables.

    The compiler appends no metadata and writes each immutable as the operand of a PUSH32, which is zero in creation
    code.
    """
    if len(runtime_code) < PREFIX_BYTES:
        return False
    # Runtime code follows its constructor's code, which ends with INVALID.
    beginning = re.escape(b"\xfe" + runtime_code[:PREFIX_BYTES])
    candidates = (creation_code[match.start() + 1 :] for match in re.finditer(beginning, creation_code))
    return any(_starts_with_code(candidate, runtime_code) for candidate in candidates)


def _starts_with_code(template: bytes, runtime_code: bytes) -> bool:
    expected = bytearray(runtime_code)
    for operand in _word_operands(runtime_code):
        if template[operand] == PLACEHOLDER:
            expected[operand] = PLACEHOLDER
    return template.startswith(expected)


@lru_cache(maxsize=4)
def _word_operands(code: bytes) -> tuple[slice, ...]:
    """Return the positions of the operands of PUSH32."""
    operands = []
    position = 0
    while position < len(code):
        opcode = code[position]
        start = position + 1
        position = start + (opcode - PUSH1 + 1 if PUSH1 <= opcode <= PUSH32 else 0)
        if opcode == PUSH32 and position <= len(code):
            operands.append(slice(start, position))
    return tuple(operands)
