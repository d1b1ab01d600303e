"""Records the certified ticks of all streams, and who signed them."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptContext
from aggregator.extensions.fees.late_signatures import RecentSignatures
from aggregator.extensions.fees.records import MAX_STREAMS, FeeRecords, stream_id_of
from aggregator.extensions.fees.signers import find_tick_signers
from aggregator.extensions.fees.stream_record import Proof, StreamRecord
from aggregator.session_driver import SessionDependencies
from aggregator.signals import Signal
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.fees.pools import PoolTable
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.loop_time import loop_time
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import tick_schedule_of
from messages.types import Attestation

RECORD_INTERVAL_S = 1.0


@dataclass(slots=True)
class LiveStream:
    """A stream for which this process has had a session."""

    terms: AttemptContext
    record: StreamRecord
    recent: RecentSignatures
    is_free: bool = False
    """True if no `AtCostVault` charges for the stream, so that its signers do not matter here."""


@dataclass(slots=True)
class TickRecorder:
    """Keeps a `StreamRecord` for each stream, until `forget` is called. Use it only from the event loop."""

    records: FeeRecords
    dependencies: SessionDependencies
    watching_since: int = 2**63
    """The chain time at which this process began to follow the chain."""
    searched_until: Callable[[], int] = lambda: 0
    """Returns the chain time up to which this process has searched for vaults."""
    opened: Signal[[StreamRecord]] = field(default_factory=Signal)
    """A signal that is emitted for each new record."""
    _live: dict[ObservationSlot, LiveStream] = field(default_factory=dict)
    _slots: dict[StreamId, ObservationSlot] = field(default_factory=dict)
    _waiting: dict[ObservationSlot, LiveStream] = field(default_factory=dict)
    """The streams with a tick whose signers are not recorded yet."""
    _has_waiting: asyncio.Event = field(default_factory=asyncio.Event)

    def open(self, terms: AttemptContext) -> LiveStream | None:
        """Return a stream's state, or None if too many streams have a record."""
        live = self._live.get(terms.slot)
        if live is not None and live.terms.started_at == terms.started_at:
            return live
        slot = terms.slot
        schedule = tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)
        stream = StreamId(slot.execution_id, slot.phase_index, slot.attempt)
        record = self.records.streams.get(stream)
        if record is None and len(self.records.streams) >= MAX_STREAMS:
            return None
        # After a reorg, the same attempt can have another start.
        if record is None or record.started_at != terms.started_at:
            pool = PoolTable.of(terms.table).key
            times = (schedule.started_at, schedule.interval_s, schedule.deadline)
            record = self.records.streams[stream] = StreamRecord(
                stream.execution, stream.phase, stream.attempt, pool, *times
            )
            self.opened.emit(record)
        self._slots[stream] = slot
        live = self._live[slot] = LiveStream(terms, record, RecentSignatures(terms.table))
        return live

    def add_attestation(self, terms: AttemptContext, message: Attestation) -> None:
        """Keep an attestation of a stream's tick."""
        if (live := self.open(terms)) is not None and not live.is_free:
            live.recent.add_attestation(message)

    def add_decision(self, terms: AttemptContext, decision: Decision) -> None:
        """Keep a certified tick, and record its signers once the late ones have arrived."""
        if (live := self.open(terms)) is None or live.is_free:
            return
        slot = decision.slot
        count = StreamValue.decode(decision.result).count
        signed = slot.tick, slot.round, decision.result, decision.certificate.encode()
        live.record.add_proof(Proof(slot.tick, count, signed), self.watching_since)
        self.records.has_changed = True
        # A network that has never had an `AtCostVault` spends no pairings here, once a search has shown that.
        if not self.records.origin and self.searched_until() >= terms.started_at:
            return
        live.recent.add_decision(decision, loop_time())
        self._waiting[terms.slot] = live
        self._has_waiting.set()

    def set_free(self, record: StreamRecord, is_free: bool) -> None:
        """Stop or resume the recording of a stream."""
        if (slot := self._slots.get(stream_id_of(record))) is None:
            return
        live = self._live[slot]
        record.has_hidden_ticks |= live.is_free
        live.is_free = is_free

    def forget(self, record: StreamRecord) -> None:
        """Drop a stream's record."""
        stream = stream_id_of(record)
        self.records.streams.pop(stream, None)
        self.records.has_changed = True
        if (slot := self._slots.pop(stream, None)) is not None:
            del self._live[slot]

    async def record_forever(self) -> None:
        """Record the signers of finished ticks until cancelled."""
        while True:
            await self._has_waiting.wait()
            await asyncio.sleep(RECORD_INTERVAL_S)
            # Concurrent checks of signatures share one pairing.
            async with asyncio.TaskGroup() as group:
                for live in self._waiting.values():
                    while (decision := live.recent.pop_finished(loop_time())) is not None:
                        group.create_task(self._record(live, decision))
            self._waiting = {slot: live for slot, live in self._waiting.items() if live.recent.has_open_ticks}
            if not self._waiting:
                self._has_waiting.clear()

    async def _record(self, live: LiveStream, decision: Decision) -> None:
        table = live.terms.table
        absent = table.members - await find_tick_signers(self.dependencies, live.terms, live.recent, decision)
        live.record.add_signers(
            decision.slot.tick, [index for index in map(table.index_of, absent) if index is not None]
        )
        self.records.has_changed = True
