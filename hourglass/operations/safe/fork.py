"""A local copy of a chain on which a Safe's calls are executed without signatures.

The copy is an anvil fork. It needs only ordinary reads of one recent block, which every RPC provider serves. Anvil
reads through a relay in this process, so that the configured headers, fallback endpoints, quorum and retries apply,
and no API key appears on a command line.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Any

from hourglass.chain.anvil.process import AnvilProcess, anvil_command
from hourglass.chain.anvil.relay import fork_arguments, is_state_missing, serve_reads
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.gas_limits import MAX_SIMULATION_GAS
from hourglass.chain.transactions.storage_costs import STANDARD_PRICES, StoragePrices, read_storage_prices
from hourglass.errors import ChainError
from hourglass.operations.safe.repricing import ForkWrites
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES, Address

RPC_TIMEOUT_S = 60.0
"""The timeout of a request to anvil, which may have to fetch much state from the real chain first."""


@dataclass(frozen=True, slots=True)
class MinedCall:
    """A call that the fork has executed."""

    receipt: dict[str, Any]
    """The JSON-RPC receipt."""
    gas: int
    """The gas used, at the real chain's prices."""
    storage_gas: int = 0
    """The part of `gas` that the real chain meters separately from execution."""


@dataclass(slots=True)
class Fork:
    """A running fork."""

    rpc: RpcConnection
    """The connection to anvil."""
    block: int
    """The number of the real block that the fork continues."""
    prices: StoragePrices | None
    """The real chain's prices for storage, or None if its endpoint cannot measure them."""
    gas_cap: int
    """The most gas that a transaction on the real chain can use, if a wallet must be able to estimate it."""
    _needs_repricing: bool
    """True if the real chain has the Amsterdam fork's rules, and anvil does not."""
    _snapshot: str

    @classmethod
    @asynccontextmanager
    async def start(cls, real: RpcConnection, chain_id: int) -> AsyncIterator[Fork]:
        """Fork the chain at its latest block. Raises ConfigError if anvil does not start, or ChainError."""
        from hourglass.chain.endpoints.http import open_rpc  # importing the client must not load aiohttp

        # Endpoints keep a block's state only briefly, so the block is chosen after anvil's first installation.
        command = await anvil_command(chain_id)
        prices = await _measure_prices(real)
        usable = prices or STANDARD_PRICES
        block = int(await real.request("eth_blockNumber"), 16)
        header = await _control(real, "eth_getBlockByNumber", hex(block), False)
        gas_cap = min(usable.gas_cap, int(header["gasLimit"], 16)) if header else usable.gas_cap
        async with serve_reads(real, block) as url, AsyncExitStack() as stack:
            options = "--auto-impersonate", "--disable-block-gas-limit", "--no-mining"
            # Without --accounts, anvil would give ether to its well-known accounts.
            arguments = *fork_arguments(url, block), *options, "--accounts", "0"
            anvil = await AnvilProcess.start(command, *arguments, "--port", "0")
            stack.push_async_callback(anvil.stop)
            opened = await stack.enter_async_context(open_rpc(f"http://{anvil.address}", RPC_TIMEOUT_S))
            rpc = _AnvilConnection(opened, chain_id, block)
            needs_repricing = (
                usable.is_metered_separately and not (await read_storage_prices(rpc)).is_metered_separately
            )
            yield cls(rpc, block, prices, gas_cap, needs_repricing, await _control(rpc, "evm_snapshot"))

    async def execute(self, sender: Address, to: Address, data: bytes, value_wei: int = 0) -> MinedCall:
        """Execute a call from any account. Raises RpcRefusedError if it reverts."""
        call = {"from": str(sender), "to": str(to), "data": "0x" + data.hex(), "value": hex(value_wei)}
        call |= {"gas": hex(MAX_SIMULATION_GAS)}
        rpc = self.rpc
        await rpc.request("eth_call", call, "latest")  # a receipt would not contain the revert reason
        prices = self.prices or STANDARD_PRICES
        changes = await self._trace(call) if prices.is_metered_separately else None
        # The account that executes a Safe's transaction pays the gas, so the Safe's balance must not.
        await rpc.request("anvil_setNextBlockBaseFeePerGas", "0x0")
        await rpc.request("evm_setBlockGasLimit", hex(MAX_SIMULATION_GAS))  # `rewind` resets the limit
        tx_hash = await rpc.request("eth_sendTransaction", call | {"gasPrice": "0x0"})
        await rpc.request("evm_mine")
        receipt: dict[str, Any] | None = await rpc.request("eth_getTransactionReceipt", tx_hash)
        if receipt is None:
            raise ChainError(Reason.TRANSACTION_FAILED, "The local fork did not mine the simulated call.")
        if not int(receipt["status"], 16):
            raise RpcRefusedError({"code": 3, "message": "execution reverted"})
        gas = int(receipt["gasUsed"], 16)
        if changes is None:
            return MinedCall(receipt, gas)
        if self._needs_repricing:
            gas = changes.reprice(gas, len(data), prices)
        return MinedCall(receipt, gas, changes.storage_gas(prices))

    async def _trace(self, call: dict[str, str]) -> ForkWrites:
        options = {"tracer": "prestateTracer", "tracerConfig": {"diffMode": True}}
        trace = await _control(self.rpc, "debug_traceCall", call, "latest", options)
        if "post" not in trace:
            raise invalid_config_error(
                "This anvil cannot trace storage writes, which this chain's gas depends on. Update Foundry."
            )
        return ForkWrites.from_trace(trace, call["from"])

    async def read_slot(self, account: Address, slot: bytes) -> bytes:
        """Return the value of a storage slot. Raises ChainError."""
        value = await _control(self.rpc, "eth_getStorageAt", str(account), "0x" + slot.hex(), "latest")
        return int(value, 16).to_bytes(WORD_BYTES, "big")

    async def clear_slot(self, account: Address, slot: bytes) -> None:
        """Set a storage slot to zero. Raises ChainError."""
        await _control(
            self.rpc, "anvil_setStorageAt", str(account), "0x" + slot.hex(), "0x" + "00" * WORD_BYTES
        )

    async def rewind(self, later_s: int) -> None:
        """Undo all calls, and mine an empty block `later_s` seconds after the real block. This works once."""
        await _control(self.rpc, "evm_revert", self._snapshot)
        head = await _control(self.rpc, "eth_getBlockByNumber", "latest", False)
        await _control(self.rpc, "evm_setNextBlockTimestamp", hex(int(head["timestamp"], 16) + later_s))
        await _control(self.rpc, "anvil_mine", "0x1")

    async def has_code(self, address: Address) -> bool:
        """Return True if a contract is deployed at the address. Raises ChainError."""
        return bool(await _control(self.rpc, "eth_getCode", str(address), "latest") != "0x")

    async def request(self, real: RpcConnection, method: str, parameters: Sequence[Any]) -> Any:
        """Answer a read with the state after the calls so far.

        Past logs come directly from `real`, because anvil would hide the provider's errors about block ranges.
        """
        query = parameters[0] if method == "eth_getLogs" else {}
        first, last = (query.get(name, "latest") for name in ("fromBlock", "toBlock"))
        if not first.startswith("0x") or int(first, 16) > self.block:
            return await self.rpc.request(method, *parameters)
        if last.startswith("0x") and int(last, 16) <= self.block:
            return await real.request(method, query)
        past = await real.request(method, query | {"toBlock": hex(self.block)})
        if int(await self.rpc.request("eth_blockNumber"), 16) == self.block:
            return past
        return [*past, *await self.rpc.request(method, query | {"fromBlock": hex(self.block + 1)})]


@dataclass(frozen=True, slots=True)
class _AnvilConnection:
    """A connection to anvil that explains the loss of the forked block's state."""

    anvil: RpcConnection
    chain_id: int
    block: int

    @property
    def url(self) -> str:
        return self.anvil.url

    async def request(self, method: str, *parameters: Any) -> Any:
        try:
            return await self.anvil.request(method, *parameters)
        except RpcRefusedError as error:
            if not is_state_missing(error):
                raise
            raise ChainError(
                Reason.ENDPOINT_REFUSED,
                f"The endpoint of chain {self.chain_id} discarded the state of block {self.block} during the "
                "simulation. Run the command again, which starts from a newer block. If that fails too, use a "
                "faster endpoint or an archive node.",
            ) from error


async def _measure_prices(real: RpcConnection) -> StoragePrices | None:
    try:
        return await read_storage_prices(real)
    except ChainError:
        return None


async def _control(rpc: RpcConnection, method: str, *parameters: Any) -> Any:
    try:
        return await rpc.request(method, *parameters)
    except RpcRefusedError as error:
        raise ChainError(Reason.TRANSACTION_FAILED, f"{method}: {error}") from error
