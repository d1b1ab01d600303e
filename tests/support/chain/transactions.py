"""Transactions from accounts that anvil has unlocked or impersonates."""

from typing import Any

from support.waiting import eventually

from hourglass.chain.endpoints.rpc import RpcConnection


async def transact(rpc: RpcConnection, transaction: dict[str, Any]) -> dict[str, Any]:
    """Send a transaction that must succeed, and return its receipt. The chain must be mining.

    Even with automine, `eth_sendTransaction` returns before anvil mines. Without the wait, the next read can miss
    the transaction, and a later change of the clock can apply to it.
    """
    tx_hash = await rpc.request("eth_sendTransaction", transaction)
    receipt = await eventually(
        lambda: rpc.request("eth_getTransactionReceipt", tx_hash), f"{tx_hash} to be mined"
    )
    assert receipt["status"] == "0x1", f"the transaction reverted: {transaction}"
    return receipt
