"""Controls the clock, mining and account balances of a local or remote anvil."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from tenacity import AsyncRetrying, retry_if_exception_type, stop_after_delay, wait_fixed

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.transactions.account import Account
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, Address

ADMIN_WEI = 10_000 * 10**18
START_TIMEOUT_S = 60.0
RPC_TIMEOUT_S = 60.0
"""The RPC request timeout. It is generous because anvil shares the machine with other tests."""
POLL_S = 0.2
PUBLISH_S = 0.05
"""How long to wait after polling anvil's state, before reading it again. anvil 1.7 exposes a new block's state just
before it advances the head, and may answer a call that arrives in between with the previous block's state
(foundry-rs/foundry#16368).
"""


@dataclass(slots=True)
class DevelopmentChain:
    """A controllable anvil. The first of `accounts` becomes the contracts' admin."""

    rpc_url: str
    chain_id: int
    accounts: tuple[Account, ...]
    rpc: RpcConnection
    block_s: float = field(default=0, init=False)
    """The block time in seconds. 0 means that each transaction is mined immediately."""
    mode_changes: int = field(default=0, init=False)
    """The number of calls of `set_automine`, by which `keep_mining` notices that other code has chosen a mode."""

    @classmethod
    @asynccontextmanager
    async def connect(cls, rpc_url: str) -> AsyncIterator[DevelopmentChain]:
        """Connect to a running or starting anvil, and create a funded admin account.

        Raises ChainError if the endpoint does not respond in time or is not anvil.
        """
        from hourglass.chain.endpoints.http import open_rpc

        async with open_rpc(rpc_url, RPC_TIMEOUT_S) as rpc:
            retrying = AsyncRetrying(
                retry=retry_if_exception_type(ChainError),
                stop=stop_after_delay(START_TIMEOUT_S),
                wait=wait_fixed(POLL_S),
                reraise=True,
            )
            chain_id: str = await retrying(rpc.request, "eth_chainId")
            secret = secrets.token_bytes(WORD_BYTES)
            admin = Account(address_of(secret), secret)
            chain = cls(rpc_url, int(chain_id, 16), (admin,), rpc)
            await chain.fund(admin.address, ADMIN_WEI)
            yield chain

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send any JSON-RPC request. Raises ChainError."""
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as error:
            raise ChainError(Reason.TRANSACTION_FAILED, f"{method}: {error}") from error

    async def head_number(self) -> int:
        """Return the latest block's number."""
        return int(await self.request("eth_blockNumber"), 16)

    async def block_timestamp(self, tag: str = "latest") -> int:
        """Return a block's timestamp. That of the `pending` block is the chain's current time."""
        return int((await self.request("eth_getBlockByNumber", tag, False))["timestamp"], 16)

    async def copy_from(self, source: DevelopmentChain) -> None:
        """Load another chain's blocks and state, and continue from its current time."""
        await self.request("anvil_loadState", await source.request("anvil_dumpState"))
        # anvil keeps its own clock, so the next block could be older than its parent.
        await self.request("evm_setTime", await source.block_timestamp("pending"))

    async def increase_time(self, seconds: int) -> None:
        """Mine a block whose timestamp is `seconds` after the head block's."""
        head = await self.request("eth_getBlockByNumber", "latest", False)
        try:
            await self.mine_at(int(head["timestamp"], 16) + seconds)
        except ChainError:
            if head == await self.request("eth_getBlockByNumber", "latest", False):
                raise
            # A block with a later timestamp was mined in the meantime, so retry from the new head.
            await self.increase_time(seconds)

    async def mine_at(self, timestamp: int) -> None:
        """Mine a block with the given timestamp, which must be later than the head block's. The clock continues from
        there.
        """
        await self.request("evm_setNextBlockTimestamp", hex(timestamp))
        await self.mine()

    async def mine(self, blocks: int = 1) -> None:
        """Mine blocks, which include waiting transactions."""
        await self.request("anvil_mine", hex(blocks))

    async def set_automine(self, enabled: bool) -> None:
        """Set whether each transaction is mined at once."""
        self.mode_changes += 1
        await self.request("evm_setAutomine", enabled)

    async def set_interval_mining(self, seconds: int) -> None:
        """Switch to interval mining, so that transactions wait for the next block as on a public chain."""
        await self.set_automine(False)
        await self.request("evm_setIntervalMining", seconds)
        self.block_s = seconds

    @asynccontextmanager
    async def run_interval_mining(self, seconds: float) -> AsyncIterator[None]:
        """Mine at a fixed interval, which may be fractional.

        anvil's timer supports only whole seconds, so a background task handles fractional intervals.
        """
        if seconds == int(seconds):
            await self.set_interval_mining(int(seconds))
            yield
            return
        await self.set_interval_mining(0)
        self.block_s = seconds
        mining = asyncio.create_task(self._mine_forever(seconds))
        try:
            yield
        finally:
            mining.cancel()
            await asyncio.gather(mining, return_exceptions=True)

    async def _mine_forever(self, interval_s: float) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            await asyncio.sleep(interval_s - clock() % interval_s)
            with suppress(ChainError):  # a test may have stopped the chain for a while
                await self.request("evm_mine")

    async def fund(self, address: Address, wei: int) -> None:
        """Set an account's balance."""
        await self.request("anvil_setBalance", str(address), hex(wei))


MINING_POLL_S = 0.25
BATCH_THRESHOLD_BLOCKS = 4
"""The load at which anvil stops mining one block per transaction and starts mining batches. The load is measured in new
blocks per poll.
"""
MAX_IDLE_POLLS = 4
"""The number of polls without a new block before an empty block is mined. The empty block keeps the chain's clock
moving.
"""
BATCH_INTERVAL_S = 0.05
MAX_IDLE_BATCHES = 10
"""The number of intervals without a transaction after which anvil returns to mining one block per transaction."""


async def follow_clock(chain: DevelopmentChain, source: DevelopmentChain) -> None:
    """Mine blocks until cancelled, so that `chain` gets a block after each of the source chain's, even after a jump."""
    while True:
        await asyncio.sleep(MINING_POLL_S)
        with suppress(ChainError):  # a test may have stopped a chain for a while
            if await chain.block_timestamp() <= (target := await source.block_timestamp()):
                await chain.mine()
                if await chain.block_timestamp() < target:
                    await chain.mine_at(target)


async def keep_mining(chain: DevelopmentChain) -> None:
    """Keep mining blocks until cancelled.

    Normally each transaction gets its own block. Under load, this would use most of the CPU time, because anvil
    rehashes its whole state for every block. Mining then switches to batches, with at most twenty blocks per second.
    Nothing is mined while other code has disabled automine.
    """
    last = await chain.head_number()
    quiet = 0
    while True:
        await asyncio.sleep(MINING_POLL_S)
        with suppress(ChainError):  # a test may have stopped the chain for a while
            head = await chain.head_number()
            changes = chain.mode_changes
            quiet = quiet + 1 if head == last else 0
            is_due = head - last >= BATCH_THRESHOLD_BLOCKS or quiet >= MAX_IDLE_POLLS
            if is_due and await chain.request("anvil_getAutomine") and chain.mode_changes == changes:
                await (chain.mine() if quiet else _mine_in_batches(chain))
                head = await chain.head_number()
                quiet = 0
            last = head


async def _mine_in_batches(chain: DevelopmentChain) -> None:
    changes = chain.mode_changes + 1
    idle = 0
    await chain.set_automine(False)
    while idle < MAX_IDLE_BATCHES:
        await asyncio.sleep(BATCH_INTERVAL_S)
        waiting = await chain.request("txpool_status")
        if chain.mode_changes != changes:
            return
        if int(waiting["pending"], 16):
            await chain.mine()
            idle = 0
        else:
            idle += 1
    await chain.set_automine(True)
    # Mine transactions that arrived since the last poll, which would otherwise wait for the next transaction.
    await chain.mine()
