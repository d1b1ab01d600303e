"""Reads the names in workflows' bundles, one bundle at a time, and only after a visitor has requested them.

Bundles come from the bus alone. A release's mirrors are servers that its creator chooses, and are never contacted.
"""

import asyncio
import sys
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import structlog

from hourglass.bus.port import BundleStore
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.bounded_json import parse_json
from hourglass.errors import HourglassError
from hourglass.records.names import NO_NAMES, Names
from hourglass.releases.limits import MAX_BUNDLE_BYTES
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, WorkflowId
from hourglass.workflow.release import release_of

MAX_SOURCES = 64
"""The most bundles whose names are kept, and the most that wait. The console's first page shows at most 60."""
RETRY_S = 30.0
"""The time after which a failed read is repeated, and a project's folder is read again."""
BURST_READS = 8
"""The reads that one creator can cause at once. After those, it can cause one every `RETRY_S`."""
READ_TIMEOUT_S = 30.0
FIRST_WAIT_S = 1.0
"""How long a request waits for names that it is the first to need. Commands wait 2 s for a response."""

Source = tuple[Address, bytes | None]
"""A creator, and a release's digest or None for the creator's project folder."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class NamesReading:
    """The names of one source."""

    names: Names = NO_NAMES
    record: Any = None
    """The names as JSON, or None if they are unknown."""
    expires_at: float = 0.0


@dataclass(slots=True)
class WorkflowNames:
    """A cache of the names that workflows' authors chose. Use it only from the event loop."""

    store: BundleStore | None
    projects: Mapping[str, Path]
    """Project folders, by the checksummed address of their creator."""
    chain_id: int
    on_change: Callable[[], None]
    _readings: BoundedCache[Source, NamesReading] = field(default_factory=lambda: BoundedCache(MAX_SOURCES))
    _budgets: BoundedCache[Address, TokenBucket] = field(default_factory=lambda: BoundedCache(1_024))
    _tasks: dict[Source, asyncio.Task[None]] = field(default_factory=dict)
    _turn: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def look_up(self, workflows: Iterable[RegisteredWorkflow]) -> dict[WorkflowId, NamesReading]:
        """Return each workflow's names as far as they are known, and start the reads that are due."""
        sources = {
            workflow.workflow_id: (workflow.creator, release_of(workflow.definition))
            for workflow in workflows
        }
        first = []
        for source in dict.fromkeys(sources.values()):
            if (known := self._readings.get(source)) is not None:
                self._readings.put_most_recent(source, known)
            if self._admit(source):
                self._tasks[source] = asyncio.create_task(self._renew(source), name="names")
                first += [self._tasks[source]] if known is None else []
        if first:
            await asyncio.wait(first, timeout=FIRST_WAIT_S)
        return {key: self._readings.get(source, NamesReading()) for key, source in sources.items()}

    def _admit(self, source: Source) -> bool:
        """Return True if the source is due, and charge its creator for the read."""
        (creator, digest) = source
        clock = asyncio.get_running_loop().time
        exists = str(creator) in self.projects if digest is None else self.store is not None
        is_due = self._readings.get(source, NamesReading()).expires_at <= clock()
        if not exists or not is_due or source in self._tasks or len(self._tasks) >= MAX_SOURCES:
            return False
        budget = self._budgets.setdefault(creator, TokenBucket(1 / RETRY_S, BURST_READS, clock))
        if budget.time_until(1 / BURST_READS):
            return False
        budget.spend(1)
        return True

    async def _renew(self, source: Source) -> None:
        before = self._readings.get(source, NamesReading())
        names = before.names
        record = before.record
        try:
            async with self._turn, asyncio.timeout(READ_TIMEOUT_S):
                if (output := await self._read(*source)) is not None:
                    record = parse_json(output)
                    names = await asyncio.to_thread(Names.from_json, record, self.chain_id)
        except (HourglassError, OSError, ValueError, RecursionError) as error:
            log.info("a workflow's names could not be read", creator=str(source[0]), error=repr(error))
        finally:
            del self._tasks[source]
        is_final = source[1] is not None and record is not None
        expires_at = float("inf") if is_final else asyncio.get_running_loop().time() + RETRY_S
        self._readings.put_most_recent(source, NamesReading(names, record, expires_at))
        if record != before.record:
            self.on_change()

    async def _read(self, creator: Address, digest: bytes | None) -> bytes | None:
        if digest is None:
            return await run_extraction(b"", str(self.projects[str(creator)]))
        bundle = self.store and await self.store.get(creator, digest, MAX_BUNDLE_BYTES)
        return await run_extraction(bundle) if bundle else None


async def run_extraction(bundle: bytes, *arguments: str) -> bytes:
    """Return the output of `hourglass.releases.names`. Raises OSError if that process fails."""
    pipe = asyncio.subprocess.PIPE
    # With -P, no module is imported from the working directory, which may be an author's project.
    command = sys.executable, "-P", "-m", "hourglass.releases.names", *arguments
    process = await asyncio.create_subprocess_exec(
        *command, stdin=pipe, stdout=pipe, stderr=asyncio.subprocess.DEVNULL
    )
    try:
        output, _ = await process.communicate(bundle)
    finally:
        with suppress(ProcessLookupError):
            process.kill()
    if process.returncode:
        raise OSError(f"The files are invalid or exceed a limit (exit code {process.returncode}).")
    return output
