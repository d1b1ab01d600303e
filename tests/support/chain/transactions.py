"""Transactions from accounts that anvil has unlocked or impersonates. Tests send them only through this module.

Even with automine, `eth_sendTransaction` returns before anvil mines, and anvil serves a receipt before it has finished
the block. A test that goes on too early can read the old state, or have its next clock or base fee overwritten.
"""

from collections.abc import Callable
from typing import Any, Protocol

from support.waiting import eventually, eventually_blocking


class Endpoint(Protocol):
    """An RPC connection, or an anvil."""

    async def request(self, method: str, /, *parameters: Any) -> Any: ...


async def transact(rpc: Endpoint, transaction: dict[str, Any]) -> dict[str, Any]:
    """Send a transaction that must succeed, and return its receipt once its block is finished.

    The chain must be mining.
    """
    tx_hash = await enqueue(rpc, transaction)
    receipt = await eventually(
        lambda: rpc.request("eth_getTransactionReceipt", tx_hash), f"{tx_hash} to be mined"
    )

    async def has_left_mempool() -> bool:
        # That is the last step of anvil's miner.
        is_empty = not int((await rpc.request("txpool_status"))["pending"], 16)
        return is_empty or tx_hash not in str(await rpc.request("txpool_content"))

    await eventually(has_left_mempool, f"the block of {tx_hash} to be finished")
    assert receipt["status"] == "0x1", f"the transaction reverted: {transaction}"
    return receipt


def transact_blocking(request: Callable[..., Any], transaction: dict[str, Any]) -> dict[str, Any]:
    """Send and wait like `transact`, without an event loop. The transaction may revert."""
    tx_hash = enqueue_blocking(request, transaction)
    receipt = eventually_blocking(
        lambda: request("eth_getTransactionReceipt", tx_hash), f"{tx_hash} to be mined"
    )
    eventually_blocking(
        lambda: tx_hash not in str(request("txpool_content")), f"the block of {tx_hash} to be finished"
    )
    return receipt


async def enqueue(rpc: Endpoint, transaction: dict[str, Any]) -> str:
    """Put a transaction in the mempool, and return its hash.

    Use it only if the test has turned automine off, or waits for the transaction's effect.
    """
    return await rpc.request("eth_sendTransaction", transaction)


def enqueue_blocking(request: Callable[..., Any], transaction: dict[str, Any]) -> str:
    """Send like `enqueue`, without an event loop."""
    return request("eth_sendTransaction", transaction)
