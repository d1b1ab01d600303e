"""Detects changes to the AVS's Python source files while the agent runs.

With the `reload` setting, the agent loads the changed code. Otherwise it keeps running the old code and logs a warning.
Agents with new code are outvoted until enough operators run it, so operators must choose when to restart.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path

import structlog

from agent.performers.python import PythonPerformer
from hourglass.errors import ConfigError
from messages.subjects import serving_notes

LOOK_S = 10.0
LOOK_TO_RELOAD_S = 0.25
"""Polling interval with `reload`. It is short because a developer is waiting for the change to take effect."""
RELOADED, NOT_RELOADED = "changed code is at work", "changed code does not load: the old one goes on"
"""Log event names for a successful and a failed reload."""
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
    takes_anything: bool = False
    """True if the agent has a gRPC performer, which is assumed to serve any workflow definition."""
    _performers: Sequence[PythonPerformer] = ()
    _seen: dict[int, Mapping[str, str]] = field(default_factory=dict)
    """Each performer's file hashes at the previous poll."""

    def notes(self) -> dict[str, str]:
        """Return the metadata that this agent advertises on the bus: the workflow definitions that it serves."""
        served = (
            definition for performer in self._performers for definition in performer.definitions.values()
        )
        return serving_notes(served, self.takes_anything)

    @asynccontextmanager
    async def following(self, performers: Sequence[PythonPerformer]) -> AsyncIterator[None]:
        """Watch these performers' source files for the duration of the context."""
        self._performers = performers
        async with asyncio.TaskGroup() as tasks:
            follower = tasks.create_task(self._follow(performers))
            try:
                yield
            finally:
                follower.cancel()

    async def _follow(self, performers: Sequence[PythonPerformer]) -> None:
        while True:
            await asyncio.sleep(LOOK_TO_RELOAD_S if self.reload else LOOK_S)
            changed: list[str] = []
            for index, performer in enumerate(performers):
                if self.reload:
                    await self._reload_if_changed(index, performer)
                changed += changed_among(performer.files, await asyncio.to_thread(digests, performer.files))
            if not self.reload and not set(changed) <= set(self.changed):
                log.warning(OUTDATED, files=changed)
            self.changed = tuple(changed)

    async def _reload_if_changed(self, index: int, performer: PythonPerformer) -> None:
        """Reload changed files once they are stable for one poll, because an editor may still be writing them."""
        now = await asyncio.to_thread(digests, performer.files_tried)
        before, self._seen[index] = self._seen.get(index), now
        files = changed_among(performer.files_tried, now)
        if not files or now != before:
            return
        known = dict(performer.definitions)
        # Mark this version as tried, so that a failed load is not repeated until the files change again.
        performer.files_tried = now
        try:
            await performer.reload()
        except ConfigError as error:
            log.warning(NOT_RELOADED, files=files, detail=error.detail, code=_name(performer.files_tried))
        else:
            redefined = [
                spec for spec, definition in performer.definitions.items() if known.get(spec) != definition
            ]
            log.info(RELOADED, files=files, redefined=redefined, code=_name(performer.files))


def digests(files: Mapping[str, str]) -> dict[str, str]:
    """Return the current SHA-256 of each file, or an empty string for a file that cannot be read."""
    return {path: _digest(Path(path)) for path in files}


def changed_among(loaded: Mapping[str, str], now: Mapping[str, str]) -> tuple[str, ...]:
    """Return the paths whose current hash differs from the hash at load time."""
    return tuple(path for path, digest in loaded.items() if now.get(path) != digest)


def _name(files: Mapping[str, str]) -> str:
    """Return a short hash that identifies this version of the code."""
    return sha256(repr(sorted(files.items())).encode()).hexdigest()[:8]


def _digest(path: Path) -> str:
    try:
        return sha256(path.read_bytes()).hexdigest()
    except OSError:
        return ""
