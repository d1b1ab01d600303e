"""API for a project's `story.py`, a scenario script that `hourglass dev` runs against the local chain.

The script sends transactions to which the service reacts:

    async def play(chain: LocalChain) -> None:
        chain.say("An attacker empties the vault.")
        await chain.send(VAULT, "withdraw(uint256)", 15, sender=3)
        await chain.until(VAULT, "paused()(bool)")

The script may also define `prepare`, which is called before the service starts. On a fork, `prepare_fork` and
`play_fork` are called instead.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from math import ceil
from typing import Any

from hourglass.chain.encoding.codec import SELECTOR_BYTES
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.development_chain import PUBLISH_S
from hourglass.testing.argument_checks import require_kind
from hourglass.workflow.encoding.abi import AbiType, parse_type
from hourglass.workflow.encoding.abi_signatures import FunctionLike
from hourglass.workflow.encoding.abi_signatures import parse_function_signature as parsed
from hourglass.workflow.encoding.calls import Call, Contract
from hourglass.workflow.handler.chain_reads import ContractError
from hourglass.workflow.identifiers import Address

POLL_S = 0.1
WAIT_TIMEOUT_S = 120.0
WAIT_BLOCKS = 20
COMPLETED_TOPIC = "0x" + keccak(b"WorkflowCompleted(bytes32)").hex()
EXTRA_GAS = 200_000
"""The gas that a transaction gets beyond twice its estimate. A lending market, for example, accrues interest only if
time has passed since the estimate's block.
"""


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
    prices: dict[str, float] = field(default_factory=dict)
    """Sets dollar prices in the mock API of `hourglass dev`. After `prices["USDX-USD"] = 0.9`, the URL
    `https://a.prices.example/USDX-USD` returns `{"price": 0.9}`.
    """

    @classmethod
    def from_anvil(cls, anvil: Anvil, say: Callable[[str], None]) -> LocalChain:
        """Create a `LocalChain` for a running anvil.

        Args:
            anvil: The local network's anvil.
            say: The function that prints messages for the user.
        """
        return cls(anvil.rpc, tuple(account.address for account in anvil.accounts), say, ceil(anvil.block_s))

    async def send(
        self,
        to: Contract | Address | Call,
        function: FunctionLike = "",
        *arguments: Any,
        sender: int | Address = 0,
        wei: int = 0,
    ) -> None:
        """Send a transaction and wait until it is mined.

        For example, `send(TOKEN, "transfer(address,uint256)", friend, 5, sender=2)` calls a function, and `send(VAULT,
        wei=10**18)` only transfers ether.

        Args:
            to: The recipient's address, or a `Call`, which includes the function and its arguments.
            function: The function signature. Leave it empty for an ether transfer.
            *arguments: The function's arguments.
            sender: The index of the sending account in `accounts`, or any address to impersonate, such as a real
                contract's owner on a fork. An impersonated account gets the ether for gas if it lacks that.
            wei: The amount of ether to send, in wei.

        Raises:
            ContractError: The transaction reverted or was rejected.
        """
        require_kind("wei", wei, int, "a whole number of wei")
        call = await self._to_call(to, function, arguments)
        account = self.accounts[sender] if isinstance(sender, int) else Address.parse(str(sender))
        transaction = {
            "from": str(account),
            "to": str(call.to),
            "value": hex(wei),
            "data": "0x" + call.data.hex(),
        }
        estimate = int(await self._request(call, "eth_estimateGas", transaction), 16)
        head = await self.rpc.request("eth_getBlockByNumber", "latest", False)
        gas = max(estimate, min(2 * estimate + EXTRA_GAS, GAS_CAP, int(head["gasLimit"], 16)))
        transaction["gas"] = hex(gas)
        if account not in self.accounts:
            price = 2 * int(await self.rpc.request("eth_gasPrice"), 16)
            transaction["gasPrice"] = hex(price)
            await self._impersonate(account, wei, gas * price)
        tx_hash = await self._request(call, "eth_sendTransaction", transaction)
        while (receipt := await self.rpc.request("eth_getTransactionReceipt", tx_hash)) is None:
            await asyncio.sleep(POLL_S)
        if receipt["status"] != "0x1":
            trace = await self._request(call, "debug_traceTransaction", tx_hash, {"tracer": "callTracer"})
            data = bytes.fromhex((trace.get("output") or "0x")[2:])
            reason = _describe_revert(call, data) if data else trace.get("error")
            selector = f"0x{call.data[:SELECTOR_BYTES].hex()}" if call.data else "ether transfer"
            action = selector if call.function is None else call.function.signature
            raise ContractError(f"the transaction to {call.to} reverted: {action}: {reason}")

    async def call(self, to: Contract | Address | Call, function: FunctionLike = "", *arguments: Any) -> Any:
        """Call a contract function at the latest block, without sending a transaction.

        Args:
            to: The contract's address, or a `Call`, which includes the function and its arguments.
            function: The signature with return types, such as `"balanceOf(address)(uint256)"`.
            *arguments: The function's arguments.

        Returns:
            The return value, decoded in the same way as by `ctx.chain.call`.

        Raises:
            ContractError: The call reverted.
        """
        if function == "" and not isinstance(to, Call):
            raise ValueError(
                f'The call to {to} names no function: add a signature, such as "paused()(bool)".'
            )
        call = await self._to_call(to, function, arguments)
        request = {"to": str(call.to), "data": "0x" + call.data.hex()}
        returned = await self._request(call, "eth_call", request, "latest")
        return call.decode_result(bytes.fromhex(returned[2:]))

    async def until(self, to: Contract | Address | Call, function: FunctionLike = "", *arguments: Any) -> Any:
        """Poll a contract function until it returns a truthy value, such as True or a non-zero number.

        A zero address or hash is false. If the first of several values is a `bool`, as in `checkUpkeep`, it decides.
        Otherwise one of the values must be truthy.

        Args:
            to: The contract's address, or a `Call`, which includes the function and its arguments.
            function: The signature with return types, such as `"paused()(bool)"`.
            *arguments: The function's arguments.

        Returns:
            The first truthy return value.

        Raises:
            TimeoutError: No truthy value was returned within 120 seconds and 20 blocks.
            ContractError: The call reverted.
        """
        is_truthy = self._find_truth_test(await self._to_call(to, function, arguments))
        async with asyncio.timeout(WAIT_TIMEOUT_S + WAIT_BLOCKS * self.block_s):
            while not is_truthy(returned := await self.call(to, function, *arguments)):
                await asyncio.sleep(POLL_S)
        await asyncio.sleep(PUBLISH_S)
        return returned

    async def until_completed(self, count: int = 1) -> None:
        """Wait until executions have completed, for example to show that one of them did nothing.

        Args:
            count: The number of executions, of any workflow, since the network started.

        Raises:
            TimeoutError: Fewer executions completed within 120 seconds and 20 blocks.
        """
        require_kind("count", count, int, "a number of executions")
        query = {"fromBlock": "earliest", "topics": [COMPLETED_TOPIC]}
        async with asyncio.timeout(WAIT_TIMEOUT_S + WAIT_BLOCKS * self.block_s):
            while len(await self.rpc.request("eth_getLogs", query)) < count:
                await asyncio.sleep(POLL_S)

    @staticmethod
    def _find_truth_test(call: Call) -> Callable[[Any], bool]:
        if call.function is None:
            raise ValueError(
                "A `Call` of raw calldata returns bytes, which are always true: use its declaration."
            )
        return partial(_is_truthy_result, [parse_type(name) for name in call.function.output_types or ()])

    async def _to_call(
        self, to: Contract | Address | Call, function: FunctionLike, arguments: tuple[Any, ...]
    ) -> Call:
        if not isinstance(to, Call):
            signature = parsed(function) if function != "" else None
            to = Call(to, signature.encode_calldata(arguments) if signature else b"", function=signature)
        elif function != "" or arguments:
            raise ValueError(f"A `Call` already has its function and arguments: remove {function!r}.")
        if to.chain_id is not None and to.chain_id != int(await self.rpc.request("eth_chainId"), 16):
            raise ValueError(f"The call is for chain {to.chain_id}, but a story runs on the source chain.")
        return to

    async def _impersonate(self, account: Address, wei: int, fee_wei: int) -> None:
        await self.rpc.request("anvil_impersonateAccount", str(account))
        balance = int(await self.rpc.request("eth_getBalance", str(account), "latest"), 16)
        if balance < wei + fee_wei:
            await self.rpc.request("anvil_setBalance", str(account), hex(balance + fee_wei))

    async def _request(self, call: Call, method: str, *parameters: Any) -> Any:
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as error:
            raise ContractError(
                _describe_revert(call, error.data) if error.is_revert else str(error)
            ) from error


def _is_truthy_result(kinds: Sequence[AbiType], returned: Any) -> bool:
    if not kinds:
        return bool(returned)
    return _has_truthy_member(kinds, [returned] if len(kinds) == 1 else returned)


def _has_truthy_member(kinds: Sequence[AbiType], values: Sequence[Any]) -> bool:
    return bool(values[0]) if kinds[0].name == "bool" else any(map(_is_truthy, kinds, values, strict=False))


def _is_truthy(kind: AbiType, value: Any) -> bool:
    if kind.parts:
        return _has_truthy_member(kind.parts, value)
    if kind.item and not kind.name.endswith("[]"):
        return any(_is_truthy(kind.item, item) for item in value)
    return bool(value) if kind.is_dynamic else any(kind.encode(value))


def _describe_revert(call: Call, data: bytes) -> str:
    """Decode revert data with the errors of this package's contracts, or else with those that the call declares."""
    text = error_text(data)
    return call.describe_revert(data) if text == f"0x{data.hex()}" else text


def calldata(function: FunctionLike, *arguments: Any) -> bytes:
    """ABI-encode a function call, for example to pass to a contract that makes the call later.

    Args:
        function: The function signature, such as `"transfer(address,uint256)"`.
        *arguments: The function's arguments.

    Returns:
        The selector followed by the encoded arguments.
    """
    return parsed(function).encode_calldata(arguments)
