"""Follows one creator's announcements on the chain, and counts their review delays."""

import asyncio

from agent.releases import policy
from agent.releases.state import CreatorState
from hourglass.chain.contracts.releases import MAX_ANNOUNCEMENTS
from messages.releases import ReleaseStatus

MAX_RECORDS = 2 * MAX_ANNOUNCEMENTS
"""Number of release records above which the oldest records of withdrawn releases are deleted. They are not deleted at
once, because a lagging endpoint can make a release look withdrawn.
"""


class AnnouncementFollower:
    """Keeps a creator's announcements and records up to date."""

    def __init__(self, state: CreatorState) -> None:
        self._state = state
        self._in_review: set[bytes] = set()
        """The releases whose review delay was counting down at the latest chain read. Empty if that read failed."""

    async def run(self) -> None:
        """Poll the chain until cancelled."""
        while True:
            async with self._state.reporting("cannot read a creator's announcements"):
                await self._read_announcements()
            await asyncio.sleep(self._state.shared.poll_interval_s)

    async def _read_announcements(self) -> None:
        in_review, self._in_review = self._in_review, set()
        listed = await self._state.sources.announcements.announcements(self._state.address)
        announced = {announcement.digest: announcement for announcement in reversed(listed)}
        is_delaying = any(
            state.status is ReleaseStatus.WAITING_FOR_DELAY for state in self._state.states().values()
        )
        if announced != self._state.announced or is_delaying:
            now = max(await self._state.sources.head_time(), self._state.now)
            # Read before a release becomes known, so that it cannot run before its rejection is noticed.
            await self._state.read_decisions(announced)
            for digest, announcement in announced.items():
                record = self._state.records.get(digest)
                if record is not None and digest in in_review:
                    record = policy.reviewed(
                        record, now - self._state.now, self._state.shared.poll_interval_s
                    )
                self._state.records[digest] = policy.observe(record, announcement.announced_at)
                if announcement != self._state.announced.get(digest):
                    # New mirrors are worth an early retry, but the creator must not be able to reset the backoff.
                    self._state.retries.hasten(digest)
            if not self._state.has_read:
                latest = {announcement.project: announcement.digest for announcement in listed}
                self._state.unchecked = set(latest.values())
            self._state.announced, self._state.now = announced, now
            self._in_review = set(filter(self._is_delay_running, announced))
            self._state.read_secrets()
            self._forget_withdrawn()
            self._state.wake.set()
        self._state.has_read = True

    def _is_delay_running(self, digest: bytes) -> bool:
        hold = self._state.hold(digest)
        return (
            hold is not None
            and hold.status is ReleaseStatus.WAITING_FOR_DELAY
            and self._state.is_readable(digest)
        )

    def _forget_withdrawn(self) -> None:
        needed = {*self._state.announced, *(job.digest for job in self._state.jobs)}
        # Decided releases are kept for good, or the creator could flush out a rejection or the choice of wheels.
        undecided = {
            digest
            for digest, record in self._state.records.items()
            if not (record.is_rejected or record.is_approved or digest in self._state.listings)
        }
        withdrawn = sorted(undecided - needed, key=lambda digest: self._state.records[digest].announced_at)
        for digest in withdrawn[: max(len(undecided) - MAX_RECORDS, 0)]:
            del self._state.records[digest]
            self._state.retries.forget(digest)
            self._state.decisions.pop(digest, None)
