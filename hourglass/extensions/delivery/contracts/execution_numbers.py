"""Finds an execution's sequence number.

No contract function returns the number. The execution ID is a hash that includes the number, so this module tries
numbers until the hash matches.
"""

from typing import TYPE_CHECKING

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.port import ExecutionView
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainId

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

COUNT_SLOT = 0x4C0FE64D2A4BE66D5B1B91B45209EF06CEB8EB01645E05A767E4E6568282C401
"""The storage slot of `WorkflowStateMachineStorage.executionCount`. The slot is the same in all releases."""
COUNT_OFFSET = 4
"""The byte offset of the execution counter within its 32-byte storage slot."""
COUNT_BYTES = 8
"""The length of the execution counter."""


async def read_execution_count(chain: EvmChain, block: BlockNumber | None) -> int | None:
    """Read from storage how many executions had started by the end of `block` (None means the latest block).

    Returns None if the RPC endpoint rejects the request or returns an invalid response.
    """
    at = "latest" if block is None else hex(block)
    try:
        word = await chain.rpc.request("eth_getStorageAt", str(chain.state_machine), hex(COUNT_SLOT), at)
        padded = bytes.fromhex(word.removeprefix("0x")).rjust(WORD_BYTES, b"\0")
        return int.from_bytes(padded[COUNT_OFFSET : COUNT_OFFSET + COUNT_BYTES], "big")
    except RpcRefusedError, ValueError, TypeError, AttributeError:
        return None


def find_execution_number(
    chain_id: ChainId, state_machine: Address, execution: ExecutionView, count: int
) -> int | None:
    """Find the execution's number by trying `count`, `count - 1` and so on. Return None if no number matches.

    Computes the same IDs as `digests.execution_id`, about ten times faster: a million candidates take a few seconds.
    """
    before = b"".join(
        (
            chain_id.to_bytes(WORD_BYTES, "big"),
            bytes(state_machine).rjust(WORD_BYTES, b"\0"),
            execution.workflow_id,
        )
    )
    after = bytes(execution.initiator).rjust(WORD_BYTES, b"\0") + keccak(execution.payload)
    wanted = bytes(execution.execution_id)
    for number in range(count, 0, -1):
        if keccak(before + number.to_bytes(WORD_BYTES, "big") + after) == wanted:
            return number
    return None
