"""Finds an execution's number among all of its state machine. No view returns it, but the execution's id contains
it."""

from typing import TYPE_CHECKING

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.port import ExecutionView
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainId

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

COUNT_SLOT = 0x4C0FE64D2A4BE66D5B1B91B45209EF06CEB8EB01645E05A767E4E6568282C401
"""`executionCount` of `WorkflowStateMachineStorage`, in all releases: the second word of its namespace."""
COUNT_OFFSET, COUNT_BYTES = 4, 8
"""Position in the word: a 20-byte address follows it."""


async def executions_until(chain: "EvmChain", block: BlockNumber | None) -> int | None:
    """How many executions had started by the end of this block, from the state machine's storage; None if the endpoint
    does not tell. `block` None: the latest."""
    at = "latest" if block is None else hex(block)
    try:
        word = await chain.rpc.request("eth_getStorageAt", str(chain.state_machine), hex(COUNT_SLOT), at)
        return count_in(bytes.fromhex(word.removeprefix("0x")).rjust(WORD_BYTES, b"\0"))
    except (RpcRefusedError, ValueError, TypeError, AttributeError):
        return None


def count_in(word: bytes) -> int:
    """How many executions have started, from that word of storage."""
    return int.from_bytes(word[COUNT_OFFSET : COUNT_OFFSET + COUNT_BYTES], "big")


def number_among(
    chain_id: ChainId, state_machine: Address, execution: ExecutionView, count: int
) -> int | None:
    """The execution's number, at most `count`; None if none matches. The search begins with the latest.

    Computes ids as `digests.execution_id`, but ten times as fast for many numbers: a million take some seconds.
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
