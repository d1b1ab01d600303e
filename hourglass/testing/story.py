"""What happens on a local chain for a service to react to: a project's `story.py`, which `hourglass dev` plays.

    async def play(chain: LocalChain) -> None:
        chain.say("Somebody empties the vault.")
        await chain.send(VAULT, "withdraw(uint256)", 15, sender=3)
        await chain.until(VAULT, "paused()(bool)")

It may have `prepare`, too, which is called before the service starts.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from math import ceil
from typing import Any

from hourglass.chain.endpoints.rpc import Requests, RpcRefusedError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.testing.anvil import Anvil
from hourglass.workflow.abi_signatures import function as parsed
from hourglass.workflow.chain_reads import ContractError
from hourglass.workflow.identifiers import Address

POLL_S = 0.1
PATIENCE_S = 120.0


@dataclass(frozen=True, slots=True)
class LocalChain:
    """A local chain with funded accounts. The first one owns the project's contracts."""

    rpc: Requests
    accounts: tuple[Address, ...]
    say: Callable[[str], None]
    """Prints a message for the user."""
    block_s: int = 0
    """Seconds between blocks, rounded up, since stories pass it to contracts; 0: each transaction has one at once."""

    @classmethod
    def from_anvil(cls, anvil: Anvil, say: Callable[[str], None]) -> "LocalChain":
        """The chain of a local network."""
        return cls(anvil.rpc, tuple(one.address for one in anvil.accounts), say, ceil(anvil.block_s))

    async def send(
        self, to: Address, function: str = "", *arguments: Any, sender: int = 0, wei: int = 0
    ) -> None:
        """Send a transaction from one of the accounts: `send(TOKEN, "transfer(address,uint256)", friend, 5, sender=2)`.

        `send(VAULT, wei=10**18)` sends ether alone. Raises ContractError if the contract refuses.
        """
        transaction = {
            "from": str(self.accounts[sender]),
            "to": str(to),
            "value": hex(wei),
            "data": "0x" + (parsed(function).calldata(arguments).hex() if function else ""),
        }
        sent = await self._asked("eth_sendTransaction", transaction)
        while (receipt := await self.rpc.request("eth_getTransactionReceipt", sent)) is None:
            await asyncio.sleep(POLL_S)
        if receipt["status"] != "0x1":
            raise ContractError(f"{to} refuses {function or 'ether'}")

    async def call(self, to: Address, function: str, *arguments: Any) -> Any:
        """Call a contract, with the return value of `ctx.chain.call`. Raises ContractError if it refuses."""
        asked = parsed(function)
        call = {"to": str(to), "data": "0x" + asked.calldata(arguments).hex()}
        answer = await self._asked("eth_call", call, "latest")
        return asked.answer(bytes.fromhex(answer[2:]))

    async def until(self, to: Address, function: str, *arguments: Any) -> Any:
        """Wait until a contract returns True or a non-zero number, and return that. Raises TimeoutError."""
        async with asyncio.timeout(PATIENCE_S):
            while not (answer := await self.call(to, function, *arguments)):
                await asyncio.sleep(POLL_S)
            return answer

    async def _asked(self, method: str, *parameters: Any) -> Any:
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as error:
            raise ContractError(error_text(error.data) if error.is_revert else str(error)) from error


def calldata(function: str, *arguments: Any) -> bytes:
    """Encode a call that a contract will make later."""
    return parsed(function).calldata(arguments)
