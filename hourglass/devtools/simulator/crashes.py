"""Crashes and restarts of simulated nodes, also in the middle of a step.

A killed process says, writes and receives nothing more. So a node's connections check before and after each step
whether its process still runs. After a crash they never answer, however long its tasks take to be cancelled.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import AbstractContextManager, aclosing, asynccontextmanager
from dataclasses import dataclass, field
from enum import Enum

from agent.journal.port import JournalEntry
from hourglass.bus.permissions import Access
from hourglass.bus.port import Notes, StreamSpec, Subjects
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryBus, MemoryDelivery
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.identifiers import ChainTime, Digest
from messages.types import Attestation, Observation


class CrashPoint(Enum):
    """A step in which a node can be killed."""

    BEFORE_PUBLISH = "before a message is handed over"
    AFTER_PUBLISH = "after the bus has it, before the node knows"
    BEFORE_ACK = "after a message came, before it is acknowledged"
    AFTER_ACK = "after a message was acknowledged"
    BEFORE_WRITE = "before a signature is on disk"
    AFTER_WRITE = "after it is on disk, before it is released"
    BEFORE_SEND = "before a transaction is handed over"
    AFTER_SEND = "after the pool has it, before the node knows"
    READ = "before the chain is asked"


AGENT_STEPS = (
    CrashPoint.BEFORE_PUBLISH,
    CrashPoint.AFTER_PUBLISH,
    CrashPoint.BEFORE_ACK,
    CrashPoint.AFTER_ACK,
    CrashPoint.BEFORE_WRITE,
    CrashPoint.AFTER_WRITE,
    CrashPoint.READ,
)
AGGREGATOR_STEPS = (
    CrashPoint.BEFORE_PUBLISH,
    CrashPoint.AFTER_PUBLISH,
    CrashPoint.BEFORE_ACK,
    CrashPoint.AFTER_ACK,
    CrashPoint.BEFORE_SEND,
    CrashPoint.AFTER_SEND,
    CrashPoint.READ,
)


@dataclass(slots=True, eq=False)
class NodeRun:
    """A node's process, from its start to its end."""

    died: Callable[[], None]
    """Called once when it ends."""
    alive: bool = True
    armed: CrashPoint | None = None
    """The step at which it will crash."""
    spared: int = 0
    """How often it passes that step before it crashes."""
    passed: Counter[CrashPoint] = field(default_factory=Counter)

    def passes(self, step: CrashPoint) -> bool:
        """Whether it still runs after this step, for code that can't wait."""
        if not self.alive:
            return False
        self.passed[step] += 1
        if self.armed is step and self.passed[step] > self.spared:
            self.end()
        return self.alive

    async def reach(self, step: CrashPoint) -> None:
        """Never returns if the process is dead."""
        if not self.passes(step):
            await asyncio.get_running_loop().create_future()

    def end(self) -> None:
        """SIGKILL."""
        if self.alive:
            self.alive = False
            self.died()


@dataclass(frozen=True, slots=True)
class CrashableDelivery:
    """A received message."""

    subject: str
    data: bytes
    redelivered: bool
    traceparent: str | None
    _inner: MemoryDelivery
    _life: NodeRun

    @property
    def backlog_age_s(self) -> float:
        """See `Delivery`."""
        return self._inner.backlog_age_s

    async def ack(self) -> None:
        """Passed on unless the node has died."""
        await self._life.reach(CrashPoint.BEFORE_ACK)
        await self._inner.ack()
        await self._life.reach(CrashPoint.AFTER_ACK)


OutgoingMessages = Callable[[str, bytes], list[tuple[str, bytes]]]
"""The messages that really leave the node instead of this one. Honest nodes send it unchanged."""


def honestly(subject: str, data: bytes) -> list[tuple[str, bytes]]:
    """Sends the message unchanged."""
    return [(subject, data)]


@dataclass(slots=True)
class CrashableBus:
    """A `bus.port.Bus` of a node that can crash."""

    inner: MemoryBus
    life: NodeRun
    says: OutgoingMessages = honestly

    @property
    def clock_ahead_s(self) -> float:
        """Passed on unless the node has died."""
        return self.inner.clock_ahead_s

    async def ensure_streams(self, streams: tuple[StreamSpec, ...]) -> None:
        """Passed on unless the node has died."""
        await self.life.reach(CrashPoint.READ)
        await self.inner.ensure_streams(streams)

    async def check(self, streams: tuple[StreamSpec, ...], access: Access | None = None) -> None:
        """Passed on unless the node has died."""
        await self.life.reach(CrashPoint.READ)
        await self.inner.check(streams, access)

    async def publish(self, subject: str, data: bytes, traceparent: str | None = None) -> None:
        """Passed on unless the node has died."""
        await self.life.reach(CrashPoint.BEFORE_PUBLISH)
        for one in self.says(subject, data):
            await self.inner.publish(*one, traceparent)
        await self.life.reach(CrashPoint.AFTER_PUBLISH)

    @asynccontextmanager
    async def subscribe(
        self,
        stream: str,
        durable: str,
        subjects: tuple[str, ...],
        notes: Notes = dict,
        only: Subjects = lambda _: (),
    ) -> AsyncIterator[AsyncIterator[CrashableDelivery]]:
        """Passed on unless the node has died."""
        async with (
            self.inner.subscribe(stream, durable, subjects, notes, only) as inner,
            aclosing(self._deliveries(inner)) as deliveries,
        ):
            yield deliveries

    async def listeners(
        self, stream: str, durable: str, subjects: tuple[str, ...], notes: Notes = dict
    ) -> int:
        """Passed on unless the node has died."""
        await self.life.reach(CrashPoint.READ)
        return await self.inner.listeners(stream, durable, subjects, notes)

    async def certified_until(self) -> float | None:
        """Passed on unless the node has died."""
        return await self.inner.certified_until()

    async def _deliveries(
        self, inner: AsyncIterator[MemoryDelivery]
    ) -> AsyncGenerator[CrashableDelivery, None]:
        async for one in inner:
            yield CrashableDelivery(one.subject, one.data, one.redelivered, one.traceparent, one, self.life)


@dataclass(slots=True)
class Disk:
    """A node's disk, with its journal. `full`: it has no room left."""

    journal: MemoryJournal = field(default_factory=MemoryJournal)
    full: bool = False
    restored: int = 0
    """How often it has lost data."""
    copies: list[tuple[float, MemoryJournal]] = field(default_factory=list)
    """Backups with their times."""

    def back_up(self, now: float) -> None:
        """Make a backup."""
        self.copies.append((now, self.journal.copy()))

    def restore(self, before: float) -> None:
        """Restore the latest backup before this time; without one, an empty journal."""
        old = [copy for at, copy in self.copies if at < before]
        self.journal = old[-1].copy() if old else MemoryJournal()
        self.restored += 1


@dataclass(slots=True)
class CrashableJournal:
    """A `SlotJournal` of a process that can crash."""

    disk: Disk
    life: NodeRun
    signed: Callable[[Observation | Attestation], None] = lambda _: None
    """Called with each signature as soon as it is on disk, since it may be sent much later."""

    @property
    def watermark(self) -> ChainTime:
        """Passed on to the journal."""
        return self.disk.journal.watermark

    @property
    def alive(self) -> ChainTime | None:
        """Passed on to the journal."""
        return self.disk.journal.alive

    def record_time(self, alive: ChainTime, watermark: ChainTime) -> None:
        """Passed on to the journal."""
        self._before_write()
        self.disk.journal.record_time(alive, watermark)
        self._after_write()

    def attestations(self, slot: ObservationSlot) -> tuple[Attestation, ...]:
        """Passed on to the journal."""
        self._require_life()
        return self.disk.journal.attestations(slot)

    def observation(self, slot: ObservationSlot) -> Observation | None:
        """Passed on to the journal."""
        self._require_life()
        return self.disk.journal.observation(slot)

    def attestation(self, slot: Slot) -> JournalEntry | None:
        """Passed on to the journal."""
        self._require_life()
        return self.disk.journal.attestation(slot)

    def may_have(self, slot: ObservationSlot | Slot) -> bool:
        """Passed on to the journal."""
        self._require_life()
        return self.disk.journal.may_have(slot)

    def is_past(self, slot: ObservationSlot | Slot) -> bool:
        """Passed on to the journal."""
        self._require_life()
        return self.disk.journal.is_past(slot)

    def record_attestation(self, digest: Digest, attestation: Attestation) -> JournalEntry:
        """Passed on to the journal."""
        self._before_write()
        entry = self.disk.journal.record_attestation(digest, attestation)
        self.signed(entry.attestation)
        self._after_write()
        return entry

    def record_observation(self, observation: Observation) -> Observation:
        """Passed on to the journal."""
        self._before_write()
        kept = self.disk.journal.record_observation(observation)
        self.signed(kept)
        self._after_write()
        return kept

    def one_commit(self) -> AbstractContextManager[None]:
        """Passed on to the journal."""
        return self.disk.journal.one_commit()

    def _before_write(self) -> None:
        self.life.passes(CrashPoint.BEFORE_WRITE)
        self._require_life()
        if self.disk.full:
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, "No space left on device.")

    def _after_write(self) -> None:
        self.life.passes(CrashPoint.AFTER_WRITE)
        self._require_life()

    def _require_life(self) -> None:
        if not self.life.alive:
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, "The process is dead.")
