"""Follows one creator's announcements on the chain, and counts their review delays."""

import asyncio

from agent.releases import policy
from agent.releases.polling import announcement_interval_s, seconds_to_next_read
from agent.releases.state import CreatorState
from hourglass.chain.contracts.releases import MAX_ANNOUNCEMENTS
from hourglass.chain.loop_time import loop_time
from messages.releases import ReleaseStatus

MAX_RECORDS = 2 * MAX_ANNOUNCEMENTS
"""Number of release records above which the oldest records of withdrawn releases are deleted. They are not deleted at
once, because a lagging endpoint can make a release look withdrawn.
"""


class AnnouncementFollower:
    """Keeps a creator's announcements and records up to date."""

    def __init__(self, state: CreatorState) -> None:
        self.state = state
        self._in_review: set[bytes] = set()
        """The releases whose review delay was counting down at the latest chain read. Empty if that read failed."""

    async def run(self) -> None:
        """Poll the chain until cancelled."""
        failures = 0
        while True:
            failures += 1
            async with self.state.reporting("cannot read a creator's announcements"):
                await self._read_announcements()
                failures = 0
            if self.state.has_read:
                await self._wait_for_next_read(failures)
            else:
                # Until the first read, the creator's work is refused.
                await asyncio.sleep(self.state.shared.poll_interval_s)

    async def _wait_for_next_read(self, failures: int) -> None:
        """Wait for the regular read, or until a review delay begins or ends. Only a read counts a delay's time."""
        state = self.state
        pause_s = self.state.shared.poll_interval_s
        holds = filter(None, map(state.hold, self._in_review))
        remaining_s = (max(hold.until - state.now, pause_s) for hold in holds if hold.until)
        until = loop_time() + min(
            (seconds_to_next_read(loop_time(), self._interval_s, failures), *remaining_s)
        )
        while (left_s := until - loop_time()) > pause_s:
            await asyncio.sleep(pause_s)
            if not failures and self._in_review != set(filter(self._is_delay_running, state.announced)):
                return
        await asyncio.sleep(left_s)

    @property
    def _interval_s(self) -> float:
        return announcement_interval_s(self.state.shared, self.state.sources.poll_interval_s)

    async def _read_announcements(self) -> None:
        in_review = self._in_review
        self._in_review = set()
        listed = await self.state.sources.announcements.announcements(self.state.address)
        announced = {announcement.digest: announcement for announcement in reversed(listed)}
        is_delaying = any(
            state.status is ReleaseStatus.WAITING_FOR_DELAY for state in self.state.states().values()
        )
        if announced != self.state.announced or is_delaying:
            now = max(await self.state.sources.head_time(), self.state.now)
            # Read before a release becomes known, so that it cannot run before its rejection is noticed.
            await self.state.read_decisions(announced)
            for digest, announcement in announced.items():
                record = self.state.records.get(digest)
                if record is not None and digest in in_review:
                    record = policy.reviewed(record, now - self.state.now, self._interval_s)
                self.state.records[digest] = policy.observe(record, announcement.announced_at)
                if announcement != self.state.announced.get(digest):
                    # New mirrors are worth an early retry, but the creator must not be able to reset the backoff.
                    self.state.retries.hasten(digest)
            if not self.state.has_read:
                latest = {announcement.project: announcement.digest for announcement in listed}
                self.state.unchecked = set(latest.values())
            self.state.announced = announced
            self.state.now = now
            self._in_review = set(filter(self._is_delay_running, announced))
            self.state.read_secrets()
            self._forget_withdrawn()
            self.state.wake.set()
        self.state.has_read = True

    def _is_delay_running(self, digest: bytes) -> bool:
        hold = self.state.hold(digest)
        return (
            hold is not None
            and hold.status is ReleaseStatus.WAITING_FOR_DELAY
            and self.state.is_readable(digest)
        )

    def _forget_withdrawn(self) -> None:
        needed = {*self.state.announced, *(job.digest for job in self.state.jobs)}
        # Decided releases are kept for good, or the creator could flush out a rejection or the choice of wheels.
        undecided = {
            digest
            for digest, record in self.state.records.items()
            if not (record.is_rejected or record.is_approved or digest in self.state.listings)
        }
        withdrawn = sorted(undecided - needed, key=lambda digest: self.state.records[digest].announced_at)
        for digest in withdrawn[: max(len(undecided) - MAX_RECORDS, 0)]:
            del self.state.records[digest]
            self.state.retries.forget(digest)
            self.state.decisions.pop(digest, None)
