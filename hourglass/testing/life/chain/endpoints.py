"""The RPC endpoints through which nodes and the author reach the chain."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.endpoints.rpc import require_result
from hourglass.chain.loop_time import loop_time
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.life.chain.reads import Reads, refusal
from hourglass.testing.life.units import BLOCK_S

ROUND_TRIP_S = 0.08
STATE_CHANGES = frozenset(
    f"anvil_{name}"
    for name in (
        *("setBalance", "setCode", "setNonce", "setStorageAt"),
        *("impersonateAccount", "stopImpersonatingAccount"),
    )
)
INCLUSION_BLOCKS = 3
"""How long the author's endpoint holds back its answer to a signed transaction that is not mined."""


@dataclass(slots=True)
class NodeEndpoint:
    """One node's provider, which can fail, lag or lose transactions."""

    url: str
    reads: Reads
    is_down: bool = False
    lag_blocks: int = 0
    loses_transactions: bool = False
    _head: int = field(default=0, init=False)

    async def request(self, method: str, *parameters: Any) -> Any:
        """Answer a JSON-RPC request. Raises ChainError or RpcRefusedError."""
        await asyncio.sleep(ROUND_TRIP_S)
        if self.is_down:
            raise ChainError(Reason.CHAIN_UNREACHABLE, f"{self.url}: HTTP 503 on {method}.")
        ledger = self.reads.ledger
        if method == "eth_sendRawTransaction":
            (raw,) = parameters
            return (
                "0x" + keccak(bytes.fromhex(raw[2:])).hex()
                if self.loses_transactions
                else ledger.add_signed(raw)
            )
        # An endpoint falls behind by missing blocks, so its head never moves back.
        self._head = max(self._head, ledger.blocks.head - self.lag_blocks)
        return require_result(method, self.reads.answer(method, parameters, self._head))


@dataclass(slots=True)
class AuthorEndpoint:
    """The endpoint of stories and commands. It never fails, shows no orphaned block, and has anvil's accounts."""

    url: str
    reads: Reads
    sleep: Callable[[float], Awaitable[None]]

    async def request(self, method: str, *parameters: Any) -> Any:
        """Answer a JSON-RPC request. A transaction is answered once it is mined. Raises RpcRefusedError."""
        ledger = self.reads.ledger
        if method in STATE_CHANGES or method.startswith("eth_send"):
            # Undoing an orphaned block would undo the change too.
            while ledger.is_head_orphaned:
                await _wait_for_block()
        if method in STATE_CHANGES:
            return ledger.change_state(method, *parameters)
        match method:
            case "eth_sendRawTransaction":
                return await self._send_signed(parameters[0])
            case "eth_sendTransaction":
                return await ledger.send_unsigned(parameters[0])
            case "eth_sendTransactionSync":
                return await self.request(
                    "eth_getTransactionReceipt", await ledger.send_unsigned(parameters[0])
                )
            case "anvil_getAutomine":
                return True
            case "evm_mine":
                return await _wait_for_block()
            case "evm_increaseTime":
                return await self.sleep(int(str(parameters[0]), 0))
        if method.startswith(("anvil_", "evm_", "hardhat_")):
            raise refusal(f"a life mines its own blocks, and does not offer {method}: use `life.sleep`")
        head = ledger.blocks.head - ledger.is_head_orphaned
        return require_result(method, self.reads.answer(method, parameters, head))

    async def _send_signed(self, raw: str) -> str:
        tx_hash = self.reads.ledger.add_signed(raw)
        for _ in range(INCLUSION_BLOCKS):
            await _wait_for_block()
            if await self.request("eth_getTransactionReceipt", tx_hash) is not None:
                break
        return tx_hash


async def _wait_for_block() -> None:
    await asyncio.sleep(BLOCK_S - loop_time() % BLOCK_S + ROUND_TRIP_S)
