"""Identifies a deployed contract by its runtime code, ignoring constructor arguments. Performs no I/O.

The compiler appends no metadata and writes each immutable as the operand of a PUSH32. With those operands zeroed, all
deployments of one build have the same code.
"""

import re
from collections.abc import Iterable

from hourglass.chain.codec import load_contract
from hourglass.common.keccak import keccak

PUSH1, PUSH32 = 0x60, 0x7F
FINGERPRINT_BYTES = 16
PREFIX_BYTES = 16
"""Length of the code prefix used for searching. The prefix is part of the function dispatcher and has no immutables."""


def fingerprint(runtime_code: bytes) -> str:
    """Return a hash of the code that ignores its immutables, in hexadecimal."""
    masked, position = bytearray(runtime_code), 0
    while position < len(masked):
        opcode = masked[position]
        start = position + 1
        position = min(start + (opcode - PUSH1 + 1 if PUSH1 <= opcode <= PUSH32 else 0), len(masked))
        if opcode == PUSH32:
            masked[start:position] = bytes(position - start)
    return keccak(bytes(masked))[:FINGERPRINT_BYTES].hex()


def find_bundled_contract_name(runtime_code: bytes, names: Iterable[str]) -> str | None:
    """Return the name of the packaged contract that matches this deployed code, or None.

    Only the contracts in `names` are searched, and the first match wins. The values of immutable variables are ignored.
    """
    if len(runtime_code) < PREFIX_BYTES:
        return None
    # Runtime code follows its constructor's code, which ends with INVALID.
    beginning = re.compile(b"(?<=\xfe)" + re.escape(runtime_code[:PREFIX_BYTES]))
    wanted = fingerprint(runtime_code)
    for name in names:
        creation = load_contract(name).bytecode
        candidates = (
            creation[found.start() :][: len(runtime_code)] for found in beginning.finditer(creation)
        )
        if any(len(code) == len(runtime_code) and fingerprint(code) == wanted for code in candidates):
            return name
    return None
