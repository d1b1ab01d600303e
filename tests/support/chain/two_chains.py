"""A source and a destination chain with a real Safe on each, which are reset after each test."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Any

from support.chain.real_safe import RealSafe
from support.chain.shared_chain import _latest_block, _revert_to_snapshot
from support.chain.state_history import MAX_MINED_BLOCKS, chains_with_long_history
from support.chain.time_of_day import chains_at_fixed_hour

from hourglass.bls.signatures import SecretKey
from hourglass.chain.endpoints.http import open_rpc
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import Deployment, OperatorRegistration, deploy_local
from hourglass.localnet.development_chain import RPC_TIMEOUT_S
from hourglass.localnet.local_network import start_destination_chain


@dataclass(frozen=True)
class TwoChains:
    deployed: Deployment
    safes: tuple[RealSafe, ...]
    """The Safe on the source chain and on the destination chain. Both have the same address."""
    settings: dict[str, Any]
    """The settings `chain` and `chains` of a network file."""


@asynccontextmanager
async def start_two_chains() -> AsyncIterator[TwoChains]:
    async with Anvil.start() as source:
        operator = OperatorRegistration(source.accounts[2].address, SecretKey(7), {1: (100,)})
        deployed = await deploy_local(source, [operator], [source.accounts[1].address])
        async with start_destination_chain(source, deployed, 1, is_ecdsa=False) as second:
            first = await RealSafe.deploy(source)
            safes = first, await RealSafe.deploy(second.anvil, first.owners)
            chain = deployed.settings(source.rpc_url, source.chain_id) | {"reports": str(second.reports)}
            yield TwoChains(deployed, safes, {"chain": chain, "chains": [second.settings()]})


class SharedTwoChains:
    """Starts and stops the anvils in a separate event loop, because each test has its own loop."""

    def __init__(self, runner: asyncio.Runner) -> None:
        self._runner, self._stack = runner, AsyncExitStack()
        self._running: TwoChains | None = None
        self._mined, self._is_stale = Counter[int](), False

    def stop(self) -> None:
        self._running, self._mined, self._is_stale = None, Counter(), False
        self._runner.run(self._stack.aclose())

    @asynccontextmanager
    async def as_deployed(self) -> AsyncIterator[TwoChains]:
        """Yield the chains, and revert the test's changes afterwards."""
        if self._is_stale:
            await asyncio.to_thread(self.stop)
        if self._running is None:
            starting = self._stack.enter_async_context(start_two_chains())
            with chains_at_fixed_hour(), chains_with_long_history():
                self._running = await asyncio.to_thread(self._runner.run, starting)
        async with AsyncExitStack() as stack:
            safes = [await stack.enter_async_context(self._reverting(safe)) for safe in self._running.safes]
            yield TwoChains(self._running.deployed, tuple(safes), deepcopy(self._running.settings))

    @asynccontextmanager
    async def _reverting(self, safe: RealSafe) -> AsyncIterator[RealSafe]:
        async with open_rpc(safe.chain.rpc_url, RPC_TIMEOUT_S) as rpc:
            chain = replace(safe.chain, rpc=rpc)
            snapshot, first = await chain.request("evm_snapshot"), await _latest_block(chain)
            # Reverting to a snapshot also sets the clock back.
            await chain.mine_at(first.timestamp + 1)
            try:
                yield replace(safe, chain=chain)
            finally:
                self._mined[chain.chain_id] += (await _latest_block(chain)).number - first.number
                self._is_stale |= self._mined[chain.chain_id] > MAX_MINED_BLOCKS
                self._is_stale |= not await _revert_to_snapshot(chain, snapshot, first)
