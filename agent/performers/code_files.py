"""Detects changes to the AVS's Python source files while the agent runs.

With the `reload` setting, the agent loads the changed code. Otherwise it keeps running the old code and logs a warning.
Reloading is not automatic because results from new code cannot reach a quorum until enough operators run that code.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path

import structlog

from agent.performers.python import PythonPerformer
from agent.performers.source_files import fingerprint_file
from agent.sandbox.quota import Quota
from hourglass.errors import ConfigError
from messages.subjects import serving_metadata

POLL_INTERVAL_S = 10.0
RELOAD_POLL_INTERVAL_S = 0.25
"""Polling interval with `reload`. It is short because a developer is waiting for the change to take effect."""
RELOADED = "changed code is at work"
"""The log event of a successful reload."""
NOT_RELOADED = "changed code does not load: the old one goes on"
"""The log event of a failed reload."""
OUTDATED = (
    "the files of the handlers have changed, and the code before is at work: restart the agent to load them"
)

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class CodeFiles:
    """Watches the source files of an agent's handlers."""

    reload: bool = False
    changed: tuple[str, ...] = ()
    """The files that have changed since the running code was loaded."""
    reloads: int = 0
    serves_any_definition: bool = False
    """True if the agent has a gRPC performer, which is assumed to serve any workflow definition."""
    _performers: Sequence[PythonPerformer] = ()
    _previous_hashes: dict[int, Mapping[str, str]] = field(default_factory=dict)
    """Each performer's file hashes at the previous poll."""

    @property
    def quotas(self) -> list[Quota]:
        """The quota of each confined folder of workflow files."""
        return [performer.confinement.quota for performer in self._performers if performer.confinement]

    def bus_metadata(self) -> dict[str, str]:
        """Return the metadata that this agent advertises on the bus: the workflow definitions that it serves."""
        served = (
            definition for performer in self._performers for definition in performer.definitions.values()
        )
        return serving_metadata(served, self.serves_any_definition)

    @asynccontextmanager
    async def watch_source_files(self, performers: Sequence[PythonPerformer]) -> AsyncIterator[None]:
        """Watch these performers' source files for the duration of the context."""
        self._performers = performers
        async with asyncio.TaskGroup() as tasks:
            follower = tasks.create_task(self._watch(performers))
            try:
                yield
            finally:
                follower.cancel()

    async def _watch(self, performers: Sequence[PythonPerformer]) -> None:
        while True:
            await asyncio.sleep(RELOAD_POLL_INTERVAL_S if self.reload else POLL_INTERVAL_S)
            changed: list[str] = []
            for index, performer in enumerate(performers):
                if self.reload:
                    await self._reload_if_changed(index, performer)
                changed += changed_files(
                    performer.files, await asyncio.to_thread(hash_files, performer.files)
                )
            if not self.reload and not set(changed) <= set(self.changed):
                log.warning(OUTDATED, files=changed)
            self.changed = tuple(changed)

    async def _reload_if_changed(self, index: int, performer: PythonPerformer) -> None:
        """Reload the code if the files have changed. The reload waits until two polls see the same contents, because an
        editor may still be writing the files.
        """
        now = await asyncio.to_thread(hash_files, performer.files_tried)
        before = self._previous_hashes.get(index)
        self._previous_hashes[index] = now
        files = changed_files(performer.files_tried, now)
        if not files or now != before:
            return
        known = dict(performer.definitions)
        # Mark this version as tried, so that a failed load is not repeated until the files change again.
        performer.files_tried = now
        try:
            await performer.reload()
        except ConfigError as error:
            log.warning(
                NOT_RELOADED, files=files, detail=error.detail, code=_code_version(performer.files_tried)
            )
        else:
            self.reloads += 1
            redefined = [
                spec for spec, definition in performer.definitions.items() if known.get(spec) != definition
            ]
            log.info(RELOADED, files=files, redefined=redefined, code=_code_version(performer.files))


def hash_files(files: Mapping[str, str]) -> dict[str, str]:
    """Return the current fingerprint of each file, or an empty string for a file that cannot be read."""
    return {path: fingerprint_file(Path(path)) for path in files}


def changed_files(loaded: Mapping[str, str], now: Mapping[str, str]) -> tuple[str, ...]:
    """Return the paths whose current hash differs from the hash at load time."""
    return tuple(path for path, digest in loaded.items() if now.get(path) != digest)


def _code_version(files: Mapping[str, str]) -> str:
    return sha256(repr(sorted(files.items())).encode()).hexdigest()[:8]
