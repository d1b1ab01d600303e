"""Crash injection for simulated nodes, including crashes in the middle of an I/O operation.

Cancelling a node's tasks takes time, but a crashed node must stop all I/O at once. The node's connections are therefore
wrapped. Each wrapper checks that the node is alive before and after every operation.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass, field, replace
from enum import Enum
from functools import partial
from typing import Any

from agent.journal.local_time import LocalTime
from agent.journal.port import DeferralScope, JournalEntry
from hourglass.bus.port import Listeners, MetadataProvider, StreamSpec
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryBus, MemoryDelivery
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.identifiers import ChainTime, Digest
from messages.types import Attestation, Observation


class CrashPoint(Enum):
    """A point in an I/O operation at which a node can be killed."""

    BEFORE_PUBLISH = "before a message is published"
    AFTER_PUBLISH = "after the bus stores a message, before the node gets the confirmation"
    BEFORE_ACK = "after a message is received, before it is acknowledged"
    AFTER_ACK = "after a message was acknowledged"
    BEFORE_WRITE = "before a signature is written to the journal"
    AFTER_WRITE = "after a signature is journaled, before it is released"
    BEFORE_SEND = "before a transaction is sent"
    AFTER_SEND = "after a transaction enters the mempool, before the node gets the confirmation"
    READ = "before a read request"


AGENT_CRASH_POINTS = (
    CrashPoint.BEFORE_PUBLISH,
    CrashPoint.AFTER_PUBLISH,
    CrashPoint.BEFORE_ACK,
    CrashPoint.AFTER_ACK,
    CrashPoint.BEFORE_WRITE,
    CrashPoint.AFTER_WRITE,
    CrashPoint.READ,
)
AGGREGATOR_CRASH_POINTS = (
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
    """One lifetime of a node's process, from start to crash."""

    on_crash: Callable[[], None]
    """Callback invoked once when the process is killed."""
    alive: bool = True
    armed: CrashPoint | None = None
    """The crash point at which the process is scheduled to be killed, or None if no crash is scheduled."""
    passes_before_crash: int = 0
    """The number of times that the process survives the scheduled crash point before it is killed there."""
    passed: Counter[CrashPoint] = field(default_factory=Counter)

    def survives_crash_point(self, step: CrashPoint) -> bool:
        """Reach a crash point in synchronous code, and crash if a crash is scheduled there. Return True if the process
        is still alive.
        """
        if not self.alive:
            return False
        self.passed[step] += 1
        if self.armed is step and self.passed[step] > self.passes_before_crash:
            self.kill()
        return self.alive

    async def pass_crash_point(self, step: CrashPoint) -> None:
        """Reach a crash point, and crash if a crash is scheduled there. After a crash, this method never returns."""
        if not self.survives_crash_point(step):
            await asyncio.get_running_loop().create_future()

    def kill(self) -> None:
        """Kill the process, as SIGKILL would."""
        if self.alive:
            self.alive = False
            self.on_crash()


OutgoingMessages = Callable[[str, bytes], list[tuple[str, bytes]]]
"""A function that takes a node's outgoing message and returns the messages to publish instead. Byzantine nodes use it
to tamper with their messages.
"""


@dataclass(kw_only=True)
class CrashableBus(MemoryBus):
    """The bus connection of a node that can crash."""

    process: NodeRun
    outgoing_hook: OutgoingMessages
    is_withheld: Callable[[bytes], bool] = field(default=lambda _data: False)
    """Returns True for a message that its sender has addressed only to other nodes."""

    async def ensure_streams(self, streams: tuple[StreamSpec, ...]) -> None:
        """Create the streams, after passing a crash point."""
        await self.process.pass_crash_point(CrashPoint.READ)
        await super().ensure_streams(streams)

    async def publish(
        self, subject: str, data: bytes, traceparent: str | None = None, ttl_s: int | None = None
    ) -> None:
        """Publish a message through the outgoing hook, with crash points before and after."""
        await self.process.pass_crash_point(CrashPoint.BEFORE_PUBLISH)
        for message in self.outgoing_hook(subject, data):
            await super().publish(*message, traceparent, ttl_s)
        await self.process.pass_crash_point(CrashPoint.AFTER_PUBLISH)

    async def count_listeners(
        self, stream: str, durable: str, subjects: tuple[str, ...], notes: MetadataProvider = dict
    ) -> Listeners:
        """Return the listener count, after passing a crash point."""
        await self.process.pass_crash_point(CrashPoint.READ)
        return await super().count_listeners(stream, durable, subjects, notes)

    async def _iter_deliveries(self, *subscription: Any) -> AsyncGenerator[MemoryDelivery]:
        async with aclosing(super()._iter_deliveries(*subscription)) as deliveries:
            async for delivery in deliveries:
                if self.is_withheld(delivery.data):
                    await delivery.ack()
                else:
                    yield replace(delivery, ack=partial(self._ack_with_crash_points, delivery))

    async def _ack_with_crash_points(self, delivery: MemoryDelivery) -> None:
        await self.process.pass_crash_point(CrashPoint.BEFORE_ACK)
        await delivery.ack()
        await self.process.pass_crash_point(CrashPoint.AFTER_ACK)


@dataclass(slots=True)
class Disk:
    """A node's simulated disk, which holds its journal. Writes fail while `full` is set."""

    journal: MemoryJournal = field(default_factory=MemoryJournal)
    full: bool = False
    restore_count: int = 0
    """Number of times the disk has lost data by being restored or wiped."""
    backups: list[tuple[float, MemoryJournal]] = field(default_factory=list)
    """Journal backups, each with the time it was taken."""

    def back_up(self, now: float) -> None:
        """Make a backup."""
        self.backups.append((now, self.journal.copy()))

    def restore(self, before: float) -> None:
        """Restore the latest backup taken before `before`, or an empty journal if there is none."""
        old = [copy for at, copy in self.backups if at < before]
        self.journal = old[-1].copy() if old else MemoryJournal()
        self.restore_count += 1


UNGUARDED_MEMBERS = frozenset(
    {"watermark", "set_watermarks", "last_heartbeat", "read_heartbeat_clock", "transaction"}
    | {"deferred_until", "read_deferrals"}
)
GUARDED_MEMBERS = frozenset(
    {"attestations", "attestation", "observation", "may_contain", "is_pruned", "record_operator_sets"}
)
"""The journal's members that raise SignerError after a crash."""


@dataclass(slots=True)
class CrashableJournal:
    """A `SlotJournal` of a process that can crash."""

    disk: Disk
    process: NodeRun
    on_signed: Callable[[Observation | Attestation], None] = lambda _: None
    """A callback that is invoked when a signature is written to the journal."""

    def __getattr__(self, name: str) -> Any:
        """Forward a member that has no crash point to the journal on disk."""
        if name not in UNGUARDED_MEMBERS | GUARDED_MEMBERS:
            raise AttributeError(
                f"CrashableJournal has no {name}: give it crash points, or list it as forwarded"
            )
        return getattr(self._require_journal() if name in GUARDED_MEMBERS else self.disk.journal, name)

    def record_deferral(self, scope: DeferralScope, until: ChainTime) -> None:
        """Durably record the deferral unless the scope already has one."""
        with self._writing():
            self.disk.journal.record_deferral(scope, until)

    def record_heartbeat_time(
        self, alive: ChainTime, watermark: ChainTime, clock: LocalTime | None = None
    ) -> None:
        """Record the heartbeat time and watermark, with crash points before and after the write."""
        with self._writing():
            self.disk.journal.record_heartbeat_time(alive, watermark, clock)

    def record_attestation(self, digest: Digest, attestation: Attestation) -> JournalEntry:
        """Journal an attestation, with crash points before and after the write."""
        with self._writing():
            entry = self.disk.journal.record_attestation(digest, attestation)
            self.on_signed(entry.attestation)
        return entry

    def record_observation(self, observation: Observation) -> Observation:
        """Journal an observation, with crash points before and after the write."""
        with self._writing():
            kept = self.disk.journal.record_observation(observation)
            self.on_signed(kept)
        return kept

    @contextmanager
    def _writing(self) -> Iterator[None]:
        self.process.survives_crash_point(CrashPoint.BEFORE_WRITE)
        self._require_journal()
        if self.disk.full:
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, "No space left on device.")
        yield
        self.process.survives_crash_point(CrashPoint.AFTER_WRITE)
        self._require_journal()

    def _require_journal(self) -> MemoryJournal:
        if not self.process.alive:
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, "The simulated process has crashed.")
        return self.disk.journal
