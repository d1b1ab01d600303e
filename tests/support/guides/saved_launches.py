"""Launched AVSs that tests share. Each is set up once, and its chains and files are restored for every later test."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
from support.chain.cached_reads import cache_reads, cache_yaml
from support.guides.avs_launch import Launch, write_launch_files

from hourglass.chain.endpoints.http import open_rpc
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.development_chain import RPC_TIMEOUT_S
from hourglass.localnet.rehearsal import Rehearsal, start_rehearsal

MAX_MINED_BLOCKS = 250
"""The number of blocks after which a launch is set up again. After 500, anvil writes each block's state to disk."""


@dataclass
class Snapshot:
    """A chain's state, to which it can return any number of times."""

    id: str
    head: dict[str, Any]
    next_base_fee: str

    @classmethod
    async def take(cls, chain: Anvil) -> Snapshot:
        fees = await chain.request("eth_feeHistory", "0x1", "latest", [])
        return cls(await chain.request("evm_snapshot"), await read_head(chain), fees["baseFeePerGas"][-1])

    async def count_later_blocks(self, chain: Anvil) -> int:
        return int((await read_head(chain))["number"], 16) - int(self.head["number"], 16)

    async def restore(self, chain: Anvil) -> None:
        """Revert the chain and its clock."""
        await chain.request("anvil_dropAllTransactions")
        await chain.request("evm_revert", self.id)
        await chain.request("anvil_setNextBlockBaseFeePerGas", self.next_base_fee)
        assert await read_head(chain) == self.head
        self.id = await chain.request("evm_snapshot")


async def read_head(chain: Anvil) -> dict[str, Any]:
    return await chain.request("eth_getBlockByNumber", "latest", False)


@dataclass
class SavedFolder:
    """The files in a folder, which may mention the folder's path."""

    origin: Path
    entries: dict[Path, tuple[int, bytes | Path | None]]
    """Each entry's mode, and a file's contents or a link's target."""

    @classmethod
    def read(cls, folder: Path) -> SavedFolder:
        def contents(path: Path) -> bytes | Path | None:
            return path.readlink() if path.is_symlink() else None if path.is_dir() else path.read_bytes()

        paths = sorted(folder.rglob("*"))
        return cls(
            folder, {path.relative_to(folder): (path.stat().st_mode, contents(path)) for path in paths}
        )

    def write(self, folder: Path) -> None:
        for name, (mode, contents) in self.entries.items():
            if isinstance(contents, Path):
                (folder / name).symlink_to(contents)
            elif contents is None:
                (folder / name).mkdir(mode)
            else:
                (folder / name).touch(mode)
                (folder / name).write_bytes(contents.replace(bytes(self.origin), bytes(folder)))


@dataclass
class SavedLaunch:
    rehearsal: Rehearsal
    processes: AsyncExitStack
    files: SavedFolder | None = None
    snapshots: list[Snapshot] = field(default_factory=list)
    mined_blocks: int = 0
    is_reusable: bool = False


class SavedLaunches:
    """Runs the anvils in a separate event loop, because each test has its own loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._saved: dict[object, SavedLaunch] = {}

    @classmethod
    @contextmanager
    def open(cls) -> Iterator[SavedLaunches]:
        """Yield an empty collection, and stop its anvils when the context ends."""
        with asyncio.Runner() as runner:
            loop = runner.get_loop()
            thread = Thread(target=loop.run_forever)
            thread.start()
            launches = cls(loop)
            try:
                yield launches
            finally:
                for saved in launches._saved.values():
                    asyncio.run_coroutine_threadsafe(saved.processes.aclose(), loop).result()
                loop.call_soon_threadsafe(loop.stop)
                thread.join()

    @asynccontextmanager
    async def restore(
        self,
        folder: Path,
        set_up: Callable[..., Awaitable[object]] | None = None,
        has_all_parties: bool = False,
        **options: Any,
    ) -> AsyncIterator[Launch]:
        """Yield a launch in an empty folder, as `start_launch` and then `set_up(launch, **options)` leave it.

        The chains' clocks continue from the set-up, so they may be behind the real time. Reads are cached. Use
        `start_launch` instead if another process sends transactions, or if the test stops a chain or its automine.
        """
        saved = await self._find_or_start((set_up, has_all_parties, repr(options)))
        saved.is_reusable = False
        async with AsyncExitStack() as stack:
            monkeypatch = stack.enter_context(pytest.MonkeyPatch.context())
            cache_reads(monkeypatch)
            cache_yaml(monkeypatch)
            chains = [
                replace(chain, rpc=await stack.enter_async_context(open_rpc(chain.rpc_url, RPC_TIMEOUT_S)))
                for chain in saved.rehearsal.chains
            ]
            if saved.files is None:
                launch = await write_launch_files(folder, _copy(saved.rehearsal, chains), has_all_parties)
                if set_up is not None:
                    await set_up(launch, **options)
                saved.rehearsal, saved.files = _copy(launch.rehearsal, chains), SavedFolder.read(folder)
                saved.snapshots = [await Snapshot.take(chain) for chain in chains]
            else:
                saved.files.write(folder)
                # A revert at the end of the previous test would leave a gap, which distorts the mean block time.
                await asyncio.gather(*map(Snapshot.restore, saved.snapshots, chains, strict=False))
            yield Launch(_copy(saved.rehearsal, chains), folder / "avs.yaml")
            saved.mined_blocks += await saved.snapshots[0].count_later_blocks(chains[0])
            saved.is_reusable = saved.mined_blocks < MAX_MINED_BLOCKS

    async def _find_or_start(self, key: object) -> SavedLaunch:
        if key in self._saved and not self._saved[key].is_reusable:
            await self._run_in_anvil_loop(self._saved.pop(key).processes.aclose())
        if key not in self._saved:
            processes = AsyncExitStack()
            rehearsal = await self._run_in_anvil_loop(processes.enter_async_context(start_rehearsal()))
            self._saved[key] = SavedLaunch(rehearsal, processes)
        return self._saved[key]

    async def _run_in_anvil_loop(self, work: Coroutine[Any, Any, Any]) -> Any:
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))


def _copy(rehearsal: Rehearsal, chains: list[Anvil]) -> Rehearsal:
    """Return a rehearsal on these connections, with its own record of the transported tables."""
    tables, triggers = {**rehearsal._transported}, {**rehearsal._triggers}
    return replace(rehearsal, chains=tuple(chains), _transported=tables, _triggers=triggers)
