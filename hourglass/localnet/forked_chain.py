"""Starts the chains of a local network as forks of a real chain, on which nothing that they sign is valid.

A fork has its own chain ID, which every transaction, attestation, approval and report includes. Its accounts are also
new, because some contracts keep the real chain's ID in their EIP-712 domain, and because third parties have given
anvil's well-known accounts nonces and EIP-7702 delegations on public chains.
"""

import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from hourglass.chain.anvil.relay import fork_arguments, is_state_missing, serve_reads
from hourglass.chain.contracts.create2 import FACTORY
from hourglass.chain.endpoints.advice import RpcWrapper
from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.urls import mask_url
from hourglass.errors import ChainError
from hourglass.localnet.anvil import Anvil
from hourglass.project.contract_addresses import FORK_CHAIN
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

FORK_CHAINS = (FORK_CHAIN, FORK_CHAIN + 1)
"""The IDs of a fork and of its destination chain."""
REQUEST_TIMEOUT_S = 30.0
BASE_FEE_WEI = 10**9
"""The first base fee of every local chain. The deployment's fixed gas fees may be too low for the real one."""
WITHOUT_ACCOUNTS = ("--accounts", "0")


@dataclass(frozen=True, slots=True)
class Upstream:
    """A block of a real chain, which can only be read."""

    chain_id: int
    block: int
    rpc: RpcConnection = field(repr=False)
    relay_url: str = field(repr=False)

    async def has_code(self, address: Address) -> bool:
        """Return True if a contract is at the address in the forked block. Raises ChainError."""
        return bool(await _read(self.rpc, "eth_getCode", str(address), hex(self.block)) != "0x")

    @asynccontextmanager
    async def start_fork(
        self, chain_id: int = FORK_CHAIN, port: int | None = None, ipc: Path | None = None
    ) -> AsyncIterator[Anvil]:
        """Start a fork with new accounts, at the current time. Raises ConfigError or ChainError."""
        if chain_id not in FORK_CHAINS:
            raise invalid_config_error(f"A fork must have the chain ID {FORK_CHAIN}, and not {chain_id}.")
        arguments = "--mnemonic-random", "--block-base-fee-per-gas", str(BASE_FEE_WEI)
        arguments_of_fork = fork_arguments(self.relay_url, self.block)
        async with Anvil.start(
            port, chain_id=chain_id, ipc=ipc, extra_arguments=(*arguments_of_fork, *arguments)
        ) as anvil:
            if not await self.has_code(FACTORY):
                await anvil.request("anvil_setCode", str(FACTORY), await _read_factory_code())
            # Nodes compare the chain's time with their clocks.
            await anvil.mine_at(max(int(time.time()), await anvil.block_timestamp() + 1))
            yield anvil

    def start_read_chain(self, chain_id: int) -> AbstractAsyncContextManager[Anvil]:
        """Start a chain that a workflow declares. It has a real chain's ID, so it gets no accounts to sign with."""
        state = fork_arguments(self.relay_url, self.block) if chain_id == self.chain_id else ()
        return Anvil.start(chain_id=chain_id, extra_arguments=(*state, *WITHOUT_ACCOUNTS))


@asynccontextmanager
async def open_upstream(url: str, block: int | None, warn: Callable[[str], None]) -> AsyncIterator[Upstream]:
    """Connect to the chain to fork, at this block or the latest. Raises ConfigError or ChainError."""
    async with open_rpc(url, REQUEST_TIMEOUT_S) as opened:
        chain_id = int(await _read(opened, "eth_chainId"), 16)
        if chain_id in FORK_CHAINS:
            raise invalid_config_error(
                f"{mask_url(url)} serves chain {chain_id}, which is a fork's own ID, so signatures would be valid on "
                "both chains. Use the URL of the chain that it has forked."
            )
        rpc = MonotonicReads(opened)  # for its retries after rate limits
        head = int(await _read(rpc, "eth_blockNumber"), 16)
        if block is not None and block > head:
            raise invalid_config_error(
                f"Block {block} cannot be forked: chain {chain_id} ends at block {head}."
            )
        block = head if block is None else block
        await _read(rpc, "eth_getCode", str(FACTORY), hex(block))
        async with serve_reads(_PruningMonitor(rpc, block, warn), block) as relay_url:
            yield Upstream(chain_id, block, rpc, relay_url)


@dataclass(slots=True)
class _PruningMonitor(RpcWrapper):
    """A connection that warns once if the endpoint discards the forked block's state."""

    rpc: RpcConnection
    block: int
    warn: Callable[[str], None]
    has_warned: bool = False

    async def request(self, method: str, *parameters: Any) -> Any:
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as error:
            if is_state_missing(error) and not self.has_warned:
                self.has_warned = True
                self.warn(
                    f"The fork's endpoint has discarded the state of block {self.block} or an earlier one, so reads "
                    "can fail. Restart the network, or use an archive node."
                )
            raise


async def _read(rpc: RpcConnection, method: str, *parameters: Any) -> Any:
    try:
        return await rpc.request(method, *parameters)
    except RpcRefusedError as error:
        remedy = " An old block needs an archive node." if method == "eth_getCode" else ""
        raise ChainError(
            Reason.ENDPOINT_REFUSED, f"{mask_url(rpc.url)} rejected {method}: {error}.{remedy}"
        ) from error


async def _read_factory_code() -> str:
    """Return the code of the CREATE2 proxy, which anvil installs on every chain but a fork."""
    async with Anvil.start() as anvil:
        return str(await anvil.request("eth_getCode", str(FACTORY), "latest"))
