"""One anvil with the deployed contracts, which is reset after each test that uses it."""

import asyncio
import time
from collections.abc import AsyncIterator, Coroutine, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from threading import Thread
from typing import Any

from support.chain.backends import ChainUnderTest, open_anvil_chain, operator_registrations
from support.chain.state_history import LONG_HISTORY, MAX_MINED_BLOCKS

from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.http import open_rpc
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import Deployment, deploy_local
from hourglass.localnet.development_chain import RPC_TIMEOUT_S, DevelopmentChain
from hourglass.testing.chain_under_test import THIRD_PARTY


class SharedChain:
    """Runs anvil in a separate event loop, because each test has its own loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, genesis_timestamp: int | None = None) -> None:
        self._genesis_timestamp = genesis_timestamp
        self._loop = loop
        self._stack = AsyncExitStack()
        self._running: tuple[Anvil, Deployment] | None = None
        self._mined = 0

    @classmethod
    @contextmanager
    def open(cls, genesis_timestamp: int | None = None) -> Iterator[SharedChain]:
        """Yield a shared chain. Anvil starts on first use, and stops when the context ends.

        Each test starts at the real time, or just after the deployment if `genesis_timestamp` is still in the future.
        """
        with asyncio.Runner() as runner:
            loop = runner.get_loop()
            thread = Thread(target=loop.run_forever)
            thread.start()
            shared = cls(loop, genesis_timestamp)
            try:
                yield shared
            finally:
                asyncio.run_coroutine_threadsafe(shared._end(), loop).result()
                loop.call_soon_threadsafe(loop.stop)
                thread.join()

    @asynccontextmanager
    async def world(self) -> AsyncIterator[ChainUnderTest]:
        """Yield a `ChainUnderTest` for the contracts as deployed."""
        async with self.as_deployed() as (chain, deployed), open_anvil_chain(chain, deployed) as world:
            yield world

    @asynccontextmanager
    async def as_deployed(self) -> AsyncIterator[tuple[DevelopmentChain, Deployment]]:
        """Yield the chain and its deployment, and revert the test's changes afterwards."""
        anvil, deployed = await self._run_in_anvil_loop(self._start())
        async with open_rpc(anvil.rpc_url, RPC_TIMEOUT_S) as rpc:
            chain = DevelopmentChain(anvil.rpc_url, anvil.chain_id, anvil.accounts, rpc)
            snapshot = await chain.request("evm_snapshot")
            first = await _latest_block(chain)
            # Reverting to a snapshot also sets the clock back.
            await chain.mine_at(max(int(time.time()), first.timestamp + 1))
            try:
                yield chain, deployed
            finally:
                self._mined += (await _latest_block(chain)).number - first.number
                if self._mined > MAX_MINED_BLOCKS or not await _revert_to_snapshot(chain, snapshot, first):
                    await self._run_in_anvil_loop(self._end())

    async def _run_in_anvil_loop(self, work: Coroutine[Any, Any, Any]) -> Any:
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    async def _start(self) -> tuple[Anvil, Deployment]:
        if self._running is None:
            anvil = await self._stack.enter_async_context(
                Anvil.start(genesis_timestamp=self._genesis_timestamp, extra_arguments=LONG_HISTORY)
            )
            self._running = anvil, await deploy_local(anvil, operator_registrations(), [THIRD_PARTY.address])
        return self._running

    async def _end(self) -> None:
        self._running, self._mined = None, 0
        await self._stack.aclose()


@dataclass(frozen=True, slots=True)
class Block:
    """A block, and the base fee of the next block."""

    number: int
    hash: str
    timestamp: int
    next_base_fee: str


async def _latest_block(chain: DevelopmentChain) -> Block:
    block = await chain.request("eth_getBlockByNumber", "latest", False)
    fees = await chain.request("eth_feeHistory", "0x1", "latest", [])
    return Block(
        int(block["number"], 16), block["hash"], int(block["timestamp"], 16), fees["baseFeePerGas"][-1]
    )


async def _revert_to_snapshot(chain: DevelopmentChain, snapshot: str, first: Block) -> bool:
    """Revert to the snapshot. Return False if a reorg has replaced the snapshot's own blocks."""
    await chain.request("anvil_dropAllTransactions")
    await chain.set_automine(True)
    await chain.request("evm_revert", snapshot)
    await chain.request("anvil_setNextBlockBaseFeePerGas", first.next_base_fee)
    return await _latest_block(chain) == first


def evm(world: ChainUnderTest) -> EvmChain:
    """Return the chain of a test that runs only on anvil."""
    assert isinstance(world.chain, EvmChain)
    return world.chain
