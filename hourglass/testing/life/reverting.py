"""Makes a project's contracts reject the service's calls for a while, as a paused or drained target does."""

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager

from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

PUSH1 = "60"
PUSH2 = "61"
PUSH20 = "73"
ZERO = PUSH1 + "00"
CALLER = "33"
ORIGIN = "32"
EQ = "14"
OR = "17"
AND = "16"
CALLDATASIZE = "36"
CALLDATACOPY = "37"
RETURNDATASIZE = "3d"
RETURNDATACOPY = "3e"
GAS = "5a"
DELEGATECALL = "f4"
ISZERO = "15"
JUMPI = "57"
JUMPDEST = "5b"
RETURN = "f3"
REVERT = "fd"


@asynccontextmanager
async def rejecting(
    rpc: RpcConnection,
    targets: Collection[Address],
    consumers: Collection[Address],
    senders: Collection[Address],
) -> AsyncIterator[None]:
    """Let the targets revert if a consumer calls them in a transaction of one of these senders.

    Every other call runs a target's own code on its own storage, so stories and handlers notice nothing.
    """
    originals = {target: await rpc.request("eth_getCode", str(target), "latest") for target in targets}
    for target, code in originals.items():
        copy = Address(keccak(b"hourglass copy of " + target)[-ADDRESS_BYTES:])
        await rpc.request("anvil_setCode", str(copy), code)
        await rpc.request("anvil_setCode", str(target), build_gate(copy, consumers, senders))
    yield
    for target, code in originals.items():
        await rpc.request("anvil_setCode", str(target), code)


def build_gate(implementation: Address, callers: Collection[Address], origins: Collection[Address]) -> str:
    """Return the code of a proxy that reverts without data for these callers in transactions of these origins."""
    is_rejected = _is_any_of(CALLER, callers) + _is_any_of(ORIGIN, origins) + AND
    delegate = (
        f"{CALLDATASIZE}{ZERO}{ZERO}{CALLDATACOPY}"
        f"{ZERO}{ZERO}{CALLDATASIZE}{ZERO}{PUSH20}{implementation.hex()}{GAS}{DELEGATECALL}"
        f"{RETURNDATASIZE}{ZERO}{ZERO}{RETURNDATACOPY}{ISZERO}"
    )

    def assemble(failure_at: int) -> str:
        jump = f"{PUSH2}{failure_at:04x}{JUMPI}"
        return f"{is_rejected}{jump}{delegate}{jump}{RETURNDATASIZE}{ZERO}{RETURN}"

    # There is no return data before the call, so one exit serves both failures.
    return f"0x{assemble(len(assemble(0)) // 2)}{JUMPDEST}{RETURNDATASIZE}{ZERO}{REVERT}"


def _is_any_of(opcode: str, addresses: Collection[Address]) -> str:
    return ZERO + "".join(f"{opcode}{PUSH20}{address.hex()}{EQ}{OR}" for address in addresses)
