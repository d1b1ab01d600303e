"""Saves one creator's records, evicts releases to stay within the disk limits, and reserves room for rejections."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from agent.releases.policy import Decision, Record
from agent.releases.state import CreatorState

REVIEW_RESOLUTION_S = 60
"""Seconds between saves of how much of a release's review delay has passed. Unsaved progress is lost in a restart."""


def _coarse(records: Mapping[bytes, Record]) -> dict[bytes, Record]:
    return {
        digest: replace(record, review_s=record.review_s // REVIEW_RESOLUTION_S)
        for digest, record in records.items()
    }


class FolderKeeper:
    """Keeps a creator's folder in line with its state."""

    def __init__(self, state: CreatorState) -> None:
        self._state = state
        self._saved: dict[bytes, Record] = {}
        self._needs_tidying = asyncio.Event()

    def request_tidying(self) -> None:
        """Have `run` update the folder soon."""
        self._needs_tidying.set()

    async def load(self) -> None:
        """Load the creator's records, and retry until that succeeds. An error must not stop the other creators."""
        is_read = False
        while not is_read:
            async with self._state.reporting("cannot read a creator's folder"):
                await self._state.installer.scan()
                self._saved = await self._state.installer.in_thread(self._state.installer.folder.read_records)
                self._state.records, is_read = dict(self._saved), True
            if not is_read:
                await asyncio.sleep(self._state.shared.poll_interval_s)

    async def run(self) -> None:
        """Update the folder on request, until cancelled."""
        while True:
            await self._needs_tidying.wait()
            self._needs_tidying.clear()
            async with self._state.reporting("cannot update the folder of a creator's releases"):
                await self._tidy_folder()

    async def _tidy_folder(self) -> None:
        if not self._state.has_read:
            return
        proven = self._proven()
        used_at = {
            digest: max(record.used_at, record.announced_at) if digest in proven else 0
            for digest, record in self._state.records.items()
        }
        # Evicting without a decision could delete an accepted release in place of a rejected one.
        unknown = {
            digest for digest in self._state.announced if self._state.decisions[digest] is Decision.UNREADABLE
        }
        try:
            await self._state.installer.evict(
                self._state.config, used_at, self._state.in_use() | unknown, self._state.waiting()
            )
        except OSError:
            await self._save_records()
            raise
        await self._save_records()
        await self._state.installer.in_thread(self._state.installer.folder.reserve_rejections)

    def _proven(self) -> set[bytes]:
        """Return the accepted releases that have loaded. They are evicted last."""
        loaded = (digest for digest in self._state.announced if self._state.records[digest].has_loaded)
        return {digest for digest in loaded if self._state.hold(digest) is None}

    async def _save_records(self) -> None:
        records = dict(self._state.records)
        # The history goes first, so that a crash can repeat a line, but cannot lose one.
        if lines := self._state.unsaved_history[:]:
            # The records hold rejections, so a failure here must not keep them from being saved.
            async with self._state.reporting("cannot write the history of decisions"):
                await self._state.installer.in_thread(self._state.installer.folder.append_history, lines)
                del self._state.unsaved_history[: len(lines)]
        if _coarse(records) != _coarse(self._saved):
            await self._state.installer.in_thread(self._state.installer.folder.write_records, records)
            self._saved = records
