"""API for a project's `story.py`, a scenario script that `hourglass dev` runs against the local chain.

The script sends transactions to which the service reacts:

    async def play(chain: LocalChain) -> None:
        chain.say("An attacker empties the vault.")
        await chain.send(VAULT, "withdraw(uint256)", 15, sender=3)
        await chain.until(VAULT, "paused()(bool)")

The script may also define `prepare`, which is called before the service starts.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from math import ceil
from typing import Any

from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.testing.anvil import Anvil
from hourglass.testing.development_chain import PUBLISH_S
from hourglass.workflow.abi_signatures import parse_function_signature as parsed
from hourglass.workflow.chain_reads import ContractError
from hourglass.workflow.identifiers import Address

POLL_S = 0.1
WAIT_TIMEOUT_S = 120.0


@dataclass(frozen=True, slots=True)
class LocalChain:
    """A local chain with funded accounts, as passed to a project's `story.py`.

    The first account owns the project's contracts.

        async def play(chain: LocalChain) -> None:
            await chain.send(VAULT, "withdraw(uint256)", 15, sender=3)
            await chain.until(VAULT, "paused()(bool)")
    """

    rpc: RpcConnection
    accounts: tuple[Address, ...]
    say: Callable[[str], None]
    """Prints a message for the user."""
    block_s: int = 0
    """The block time in whole seconds, rounded up. A value of 0 means that each transaction is mined immediately."""
    feeds: Mapping[str, Address] = field(default_factory=dict)
    """The addresses of the `feeds` in `hourglass.yaml`, by name. They are deployed after `prepare`."""

    @classmethod
    def from_anvil(cls, anvil: Anvil, say: Callable[[str], None]) -> "LocalChain":
        """Create a `LocalChain` for a running anvil.

        Args:
            anvil: The local network's anvil.
            say: The function that prints messages for the user.
        """
        return cls(anvil.rpc, tuple(account.address for account in anvil.accounts), say, ceil(anvil.block_s))

    async def send(
        self, to: Address, function: str = "", *arguments: Any, sender: int = 0, wei: int = 0
    ) -> None:
        """Send a transaction and wait until it is mined.

        For example, `send(TOKEN, "transfer(address,uint256)", friend, 5, sender=2)` calls a function, and `send(VAULT,
        wei=10**18)` only transfers ether.

        Args:
            to: The recipient's address.
            function: The function signature. Leave it empty for an ether transfer.
            *arguments: The function's arguments.
            sender: The index of the sending account in `accounts`.
            wei: The amount of ether to send, in wei.

        Raises:
            ContractError: The transaction reverted or was rejected.
        """
        transaction = {
            "from": str(self.accounts[sender]),
            "to": str(to),
            "value": hex(wei),
            "data": "0x" + (parsed(function).encode_calldata(arguments).hex() if function else ""),
        }
        tx_hash = await self._request("eth_sendTransaction", transaction)
        while (receipt := await self.rpc.request("eth_getTransactionReceipt", tx_hash)) is None:
            await asyncio.sleep(POLL_S)
        if receipt["status"] != "0x1":
            raise ContractError(f"the transaction to {to} reverted: {function or 'ether transfer'}")

    async def call(self, to: Address, function: str, *arguments: Any) -> Any:
        """Call a contract function at the latest block, without sending a transaction.

        Args:
            to: The contract's address.
            function: The signature with return types, such as `"balanceOf(address)(uint256)"`.
            *arguments: The function's arguments.

        Returns:
            The return value, decoded in the same way as by `ctx.chain.call`.

        Raises:
            ContractError: The call reverted.
        """
        signature = parsed(function)
        call = {"to": str(to), "data": "0x" + signature.encode_calldata(arguments).hex()}
        returned = await self._request("eth_call", call, "latest")
        return signature.decode_return_data(bytes.fromhex(returned[2:]))

    async def until(self, to: Address, function: str, *arguments: Any) -> Any:
        """Poll a contract function until it returns a truthy value, such as True or a non-zero number.

        Args:
            to: The contract's address.
            function: The signature with return types, such as `"paused()(bool)"`.
            *arguments: The function's arguments.

        Returns:
            The first truthy return value.

        Raises:
            TimeoutError: No truthy value was returned within 120 seconds.
            ContractError: The call reverted.
        """
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while not (returned := await self.call(to, function, *arguments)):
                await asyncio.sleep(POLL_S)
        await asyncio.sleep(PUBLISH_S)
        return returned

    async def _request(self, method: str, *parameters: Any) -> Any:
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as error:
            raise ContractError(error_text(error.data) if error.is_revert else str(error)) from error


def calldata(function: str, *arguments: Any) -> bytes:
    """ABI-encode a function call, for example to pass to a contract that makes the call later.

    Args:
        function: The function signature, such as `"transfer(address,uint256)"`.
        *arguments: The function's arguments.

    Returns:
        The selector followed by the encoded arguments.
    """
    return parsed(function).encode_calldata(arguments)
