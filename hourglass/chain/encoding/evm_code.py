"""Assembles the small EVM programs that `eth_call` carries, in the functional notation of Yul. Performs no I/O."""

OPCODES = {
    "stop": 0x00, "add": 0x01, "mul": 0x02, "sub": 0x03, "lt": 0x10, "gt": 0x11, "iszero": 0x15, "and": 0x16,
    "or": 0x17, "shl": 0x1B, "shr": 0x1C, "caller": 0x33, "calldataload": 0x35, "calldatasize": 0x36,
    "calldatacopy": 0x37, "codesize": 0x38, "codecopy": 0x39, "returndatasize": 0x3D, "returndatacopy": 0x3E,
    "pop": 0x50, "mload": 0x51, "mstore": 0x52, "mstore8": 0x53, "jump": 0x56, "jumpi": 0x57, "pc": 0x58,
    "gas": 0x5A, "jumpdest": 0x5B, "call": 0xF1, "return": 0xF3, "delegatecall": 0xF4, "staticcall": 0xFA,
    "revert": 0xFD, "eq": 0x14, "extcodesize": 0x3B, "sstore": 0x55, "swap1": 0x90, "create": 0xF0,
}  # fmt: skip
PUSH0 = 0x5F


def op(name: str, *operands: bytes | int) -> bytes:
    """Return the code of an instruction. Each operand is a number, or code that leaves one value on the stack."""
    pushed = (push(operand) if isinstance(operand, int) else operand for operand in reversed(operands))
    return b"".join(pushed) + bytes([OPCODES[name]])


def push(value: int, size: int = 1) -> bytes:
    """Return code that pushes a number with at least `size` bytes. It avoids PUSH0, which some chains lack."""
    encoded = value.to_bytes(max(size, (value.bit_length() + 7) // 8))
    return bytes([PUSH0 + len(encoded)]) + encoded


def when(condition: bytes, *statements: bytes) -> bytes:
    """Return code that runs the statements if the condition is not zero. Jumps are relative, so code can be joined."""
    body = b"".join(statements)
    distance = len(op("pc") + op("add") + op("jumpi") + body)
    return (
        op("jumpi", op("add", op("pc"), push(distance, 2)), op("iszero", condition)) + body + op("jumpdest")
    )


def loop(condition: bytes, *statements: bytes) -> bytes:
    """Return code that repeats the statements while the condition is not zero."""

    def assemble(distance: int) -> bytes:
        back = op("jump", op("sub", op("pc"), push(distance, 2)))
        return op("jumpdest") + when(condition, *statements, back)

    return assemble(len(assemble(0)) - len(op("pc") + op("sub") + op("jump") + op("jumpdest")))
