"""Compiles a release's dependencies once, so that its process does not compile them at every start.

Parsing untrusted source can exhaust memory or crash the interpreter, so a confined process compiles, within the
creator's quota. That process cannot write. It returns the bytecode, and the agent chooses each file's name.
"""

import asyncio
import json
import os
import signal
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Any

import structlog

from agent.releases import seal
from agent.releases.bytecode_worker import SIZE_BYTES
from agent.sandbox.confinement import START_DIRECTORY, Confinement, confined_environment
from hourglass.releases.limits import MIB

WORKER = Path(__file__).with_name("bytecode_worker.py")
TIMEOUT_S = 180.0
MAX_FILE_BYTES = 16 * MIB
BATCH_BYTES = MIB
"""The amount of bytecode that is collected before a thread writes it."""
TEST_FOLDERS = frozenset({"tests", "test"})
"""Folders that handlers do not import. They hold half of the source of pandas and NumPy."""

InThread = Callable[..., Awaitable[Any]]

log = structlog.get_logger(__name__)


async def compile_packages(
    folder: Path, confinement: Confinement, max_bytes: int, in_thread: InThread
) -> None:
    """Write a `.pyc` file for each Python file in the folder, until the time or `max_bytes` of disk space is used up.

    Bytecode only saves time, so a file that is left out is no error: Python compiles it when it is imported.

    Raises:
        ConfigError: The confinement would expose a secret.
        OSError: The folder cannot be read or written, or the process cannot be started.
    """
    if not (sources := await in_thread(_find_sources, folder)):
        return
    batch: list[tuple[Path, bytes]] = []
    folders = set[Path]()
    done = 0
    batch_bytes = 0
    with suppress(TimeoutError):
        async with asyncio.timeout(TIMEOUT_S), aclosing(_compile(sources, confinement)) as results:
            async for source, compiled in results:
                max_bytes -= seal.disk_usage(len(compiled))
                max_bytes -= 0 if source.parent in folders else seal.BYTES_PER_INODE
                if max_bytes < 0:
                    break
                folders.add(source.parent)
                batch.append((source, compiled))
                done += 1
                batch_bytes += len(compiled)
                if batch_bytes >= BATCH_BYTES:
                    await in_thread(_write, batch)
                    batch = []
                    batch_bytes = 0
    await in_thread(_write, batch)
    if done < len(sources):
        log.warning("a release's dependencies are only partly compiled", compiled=done, files=len(sources))


def _find_sources(folder: Path) -> list[Path]:
    sources = []
    for parent, children, names in os.walk(folder):
        children[:] = sorted(set(children) - TEST_FOLDERS)
        sources += [Path(parent, name) for name in sorted(names) if _is_module(name)]
    return sources


def _is_module(name: str) -> bool:
    # The limit leaves room for the interpreter's tag in a file name of 255 bytes.
    return name.endswith(".py") and "." not in name[:-3] and len(name.encode()) <= 200


def _write(batch: Sequence[tuple[Path, bytes]]) -> None:
    for source, compiled in batch:
        if compiled:
            (cache := source.with_name("__pycache__")).mkdir(exist_ok=True)
            (cache / f"{source.stem}.{sys.implementation.cache_tag}.pyc").write_bytes(compiled)


async def _compile(sources: Sequence[Path], confinement: Confinement) -> AsyncGenerator[tuple[Path, bytes]]:
    """Yield each source file with its bytecode. Stop early if the process ends or exceeds a limit."""
    await confinement.quota.wait_to_start_process()
    # The launcher runs the script only after confining it, so its report is not needed, and goes to standard error.
    process = await asyncio.create_subprocess_exec(
        *confinement.command([str(WORKER)], report=2, descriptors=()),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
        start_new_session=True,
        env=confined_environment({}),
        cwd=START_DIRECTORY,
    )
    assert process.stdin is not None
    assert process.stdout is not None

    def kill(_: object = None) -> None:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGKILL)

    supervisor = asyncio.create_task(confinement.quota.supervise(process))
    supervisor.add_done_callback(kill)
    try:
        process.stdin.write(json.dumps([str(source.absolute()) for source in sources]).encode())
        process.stdin.close()
        with suppress(asyncio.IncompleteReadError):
            for source in sources:
                size = int.from_bytes(await process.stdout.readexactly(SIZE_BYTES), "big")
                if size > MAX_FILE_BYTES:
                    return
                yield source, await process.stdout.readexactly(size)
    finally:
        supervisor.cancel()
        kill()
        # A pipe with unread data would keep `wait` from returning.
        await process.stdout.read()
        await process.wait()
