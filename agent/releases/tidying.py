"""Saves one creator's records, evicts releases to stay within the disk limits, and reserves room for rejections."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from agent.releases.policy import Decision, ReleaseRecord
from agent.releases.state import CreatorState

REVIEW_RESOLUTION_S = 60
"""Seconds between saves of how much of a release's review delay has passed. Unsaved progress is lost in a restart."""


def _coarse(records: Mapping[bytes, ReleaseRecord]) -> dict[bytes, ReleaseRecord]:
    return {
        digest: replace(record, review_s=record.review_s // REVIEW_RESOLUTION_S)
        for digest, record in records.items()
    }


class FolderKeeper:
    """Saves a creator's records, evicts releases to stay within the disk limits, and reserves room for rejections."""

    def __init__(self, state: CreatorState) -> None:
        self.state = state
        self._saved: dict[bytes, ReleaseRecord] = {}
        self._needs_tidying = asyncio.Event()

    def request_tidying(self) -> None:
        """Have `run` update the folder soon."""
        self._needs_tidying.set()

    async def load(self) -> None:
        """Load the creator's records, and retry until that succeeds. An error must not stop the other creators."""
        is_read = False
        while not is_read:
            async with self.state.reporting("cannot read a creator's folder"):
                await self.state.installer.scan()
                self._saved = await self.state.installer.in_thread(self.state.installer.folder.read_records)
                self.state.records = dict(self._saved)
                is_read = True
            if not is_read:
                await asyncio.sleep(self.state.shared.poll_interval_s)

    async def run(self) -> None:
        """Update the folder on request, until cancelled."""
        while True:
            await self._needs_tidying.wait()
            self._needs_tidying.clear()
            async with self.state.reporting("cannot update the folder of a creator's releases"):
                await self._tidy_folder()

    async def _tidy_folder(self) -> None:
        if not self.state.has_read:
            return
        proven = self._proven()
        used_at = {
            digest: max(record.used_at, record.announced_at) if digest in proven else 0
            for digest, record in self.state.records.items()
        }
        # Evicting without a decision could delete an accepted release in place of a rejected one.
        unknown = {
            digest for digest in self.state.announced if self.state.decisions[digest] is Decision.UNREADABLE
        }
        try:
            await self.state.installer.evict(
                self.state.config, used_at, self.state.in_use() | unknown, self.state.waiting()
            )
        except OSError:
            await self._save_records()
            raise
        await self._save_records()
        await self.state.installer.in_thread(self.state.installer.folder.reserve_rejections)

    def _proven(self) -> set[bytes]:
        """Return the accepted releases that have loaded. They are evicted last."""
        loaded = (digest for digest in self.state.announced if self.state.records[digest].has_loaded)
        return {digest for digest in loaded if self.state.hold(digest) is None}

    async def _save_records(self) -> None:
        records = dict(self.state.records)
        # The history goes first, so that a crash can repeat a line, but cannot lose one.
        if lines := self.state.unsaved_history[:]:
            # The records hold rejections, so a failure here must not keep them from being saved.
            async with self.state.reporting("cannot write the history of decisions"):
                await self.state.installer.in_thread(self.state.installer.folder.append_history, lines)
                del self.state.unsaved_history[: len(lines)]
        if _coarse(records) != _coarse(self._saved):
            await self.state.installer.in_thread(self.state.installer.folder.write_records, records)
            self._saved = records
