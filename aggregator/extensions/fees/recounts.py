"""The aggregator job that sets each ended stream's charge to its certified ticks.

A running stream costs one read. An ended one costs a few, spread over the window in which others can recount it.
"""

from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import structlog

from aggregator.attempt.session import PhaseSession
from aggregator.extensions.fees.calls import Recount
from aggregator.extensions.fees.records import stream_id_of
from aggregator.extensions.fees.stream_record import StreamRecord
from aggregator.extensions.fees.tick_recorder import TickRecorder
from aggregator.extensions.fees.vault_watch import Vault, VaultWatch
from aggregator.extensions.fees.vault_work import VaultItem, VaultWork
from aggregator.session_driver import SendCall
from aggregator.work.ticking_streams import TickingStreams
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.fees.recounts import Charge, StreamId
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import (
    LoggedEvent,
    PhaseCompleted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowFailed,
)
from hourglass.workflow.identifiers import ExecutionId

LEAST_RECOUNT_GAS = 100_000
"""No recount needs less gas, so a smaller change is not even simulated."""
POLLS_PER_WINDOW = 3
"""A recount that lowers a charge can be corrected for one window, so each aggregator sees it at least twice."""
RUNNING_POLL_S = 300
"""Seconds between two reads of a stream without ticks."""
LAGGING_POLL_S = 15
"""Seconds between two reads of a stream whose end an event has just announced."""
FREE_POLL_S = 120
"""Seconds between two searches for the vault of a stream that seems free."""
MAX_FREE_POLL_S = 3_600
"""The most seconds between two such searches. The interval grows with the stream's age."""
FORGET_FREE_S = 600

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class CountedStream(VaultItem):
    """A stream with a record, and the job's state."""

    record: StreamRecord
    vault: Vault | None = None
    free_since: int | None = None
    """The chain time of the first of the consecutive searches that found no vault."""
    end_event_at: int | None = None
    """The chain time at which an event announced the stream's end."""
    ended_at: int | None = None
    """The chain time at which the vault first showed that the stream had ended."""
    lower_until: int = 0
    is_checked: bool = False
    """True once this node has sent the recount, or found that none is needed."""

    @property
    def id(self) -> StreamId:
        """The stream's ID in the vault."""
        return stream_id_of(self.record)


@dataclass(eq=False, kw_only=True)
class RecountWork(VaultWork[CountedStream]):
    """Recounts a stream if that moves more than it costs, or if another aggregator's count is too low."""

    name: str = "recounts"
    watch: VaultWatch
    recorder: TickRecorder
    find_session: Callable[[PhaseCompleted], PhaseSession | None]
    send: SendCall
    ticking: TickingStreams = field(default_factory=TickingStreams)
    streams: dict[StreamId, CountedStream] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.recorder.opened.connect(self._add_record)
        self.watch.vault_found.connect(self._wake_free_streams)
        for record in self.recorder.records.streams.values():
            self._add_record(record)

    def pending_items(self) -> Iterable[CountedStream]:
        """Return the streams that run, or whose charge can still change."""
        return self.streams.values()

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that records signers."""
        return (self.recorder.record_forever(),)

    def log_fields(self, item: CountedStream) -> dict[str, object]:
        """Return the fields that identify the stream in logs."""
        return {"execution": item.record.execution.hex(), "phase": item.record.phase}

    def has_unchecked_stream(self, execution: ExecutionId) -> bool:
        """Return True if this node may still send a recount for the execution."""
        return any(
            stream.execution == execution and not item.is_checked for stream, item in self.streams.items()
        )

    def on_block(self, head: HeadAdvanced) -> None:
        """Note the chain's time."""
        self.recorder.watching_since = min(self.recorder.watching_since, head.now)
        super().on_block(head)

    def add(self, logged: Any) -> None:
        """Visit the streams that an event ends."""
        event = logged.event if isinstance(logged, LoggedEvent) else None
        ended: list[CountedStream] = []
        if isinstance(event, PhaseCompleted | PhaseTimedOut):
            # A stream can complete without a single attestation of a tick.
            session = self.find_session(event) if isinstance(event, PhaseCompleted) else None
            if session is not None and session.terms.phase.is_stream:
                self.recorder.open(session.terms)
            if (
                item := self.streams.get(StreamId(event.execution_id, event.phase_index, event.attempt))
            ) is None:
                return
            if isinstance(event, PhaseCompleted):
                self._add_result(item.record, event.result)
            ended = [item]
        elif isinstance(event, WorkflowCancelled | WorkflowFailed):
            ended = [item for stream, item in self.streams.items() if stream.execution == event.execution_id]
        for item in ended:
            item.end_event_at = self.chain_time
            self.wake(item)

    async def process_item(self, item: CountedStream) -> None:
        """Recount the stream if it has ended and needs that. Forget it once its charge is final."""
        now = self.chain_time
        has_just_ended = item.end_event_at is not None and now < item.end_event_at + RUNNING_POLL_S
        is_ticking = item.record.execution in self.ticking.executions() and not has_just_ended
        if item.vault is not None and item.ended_at is None and is_ticking:
            self.wait_until(item, now + RUNNING_POLL_S)
            return
        if self.watch.searched_to is None:
            return
        charge = await self._read_charge(item)
        if item.vault is None:
            self._wait_while_free(item, is_ticking)
            return
        item.free_since = None
        self.recorder.set_free(item.record, False)
        if charge is None:
            item.ended_at = None
            item.is_checked = False
            self.wait_until(item, now + (LAGGING_POLL_S if has_just_ended else RUNNING_POLL_S))
            return
        if item.ended_at is None:
            # If the read fails, the end stays unrecorded, so that the next visit reads the terms again.
            item.vault.terms = await item.vault.reader.terms()
            item.ended_at = now
        item.lower_until = max(item.lower_until, charge.lower_until)
        if await self._reconcile(item, item.vault, charge):
            item.is_checked = True
            await self._watch_or_forget(item, item.ended_at, item.vault.terms.window_s)

    def _add_record(self, record: StreamRecord) -> None:
        self.streams[stream_id_of(record)] = CountedStream(record)
        self.wakeup.set()

    def _wake_free_streams(self) -> None:
        """Ask a new vault about the streams that seem free. Their next poll can come after the time for recounts."""
        for item in self.streams.values():
            if item.vault is None:
                self.wake(item)

    def _add_result(self, record: StreamRecord, result: bytes) -> None:
        with suppress(ValueError):
            record.add_result(record.decode_result(result))
            self.recorder.records.has_changed = True

    def _forget(self, item: CountedStream) -> None:
        if self.streams.get(item.id) is item:
            del self.streams[item.id]
            self.recorder.forget(item.record)

    async def _read_charge(self, item: CountedStream) -> Charge | None:
        """Set `item.vault` to the vault that the execution paid, and return the charge unless the stream runs."""
        for vault in [item.vault] if item.vault else list(reversed(self.watch.vaults.values())):
            try:
                charge = await vault.recounts.charge(item.id)
            except RevertedError as error:
                if error.error_name != "StreamNotOver":
                    continue
                charge = None
            item.vault = vault
            return charge
        item.vault = None
        return None

    def _wait_while_free(self, item: CountedStream, is_ticking: bool) -> None:
        """Search again, because the endpoint may lag, or this node may not have found a new vault yet."""
        item.free_since = item.free_since or self.chain_time
        age_s = self.chain_time - item.free_since
        if age_s >= FORGET_FREE_S and not is_ticking:
            self._forget(item)
        elif age_s >= FREE_POLL_S:
            self.recorder.set_free(item.record, True)
        self.wait_until(item, self.chain_time + min(max(FREE_POLL_S, age_s // 4), MAX_FREE_POLL_S))

    async def _reconcile(self, item: CountedStream, vault: Vault, charge: Charge) -> bool:
        """Send a recount if one is needed. Return False while this node waits for its turn."""
        record = item.record
        if record.result_count is None and self.chain_time < charge.lower_until:
            view = await self.chain.phase(item.id.execution, item.id.phase)
            self._add_result(record, b"" if view is None else view.result)
        if charge.is_recounted and not item.is_checked:
            self.watch.request_search()
        change = record.change(charge, self.chain_time, self.recorder.watching_since)
        if not change or (self.turns.allowlist and self.turns.me not in self.turns.allowlist):
            return True
        encoded = vault.recounts.build_recount_call(item.id, [proof.signed for proof in record.proofs])
        call = Recount.of(encoded, item.id.execution)
        try:
            if not record.is_understated(charge) and not await self._is_worth_its_gas(call, abs(change)):
                return True
            if not self.is_my_turn(item, item.id.execution, charge.is_recounted):
                return False
            await self.send(call)
        except RevertedError as error:
            if error.reason is not Reason.ALREADY_DECIDED:
                self.log_event(item, "a stream is not recounted", error.reason, error.detail, is_bad=True)
            return True
        self.watch.request_search()
        if charge.is_recounted:
            log.warning(
                "raised a count of ticks that was too low", before=charge.ticks, **self.log_fields(item)
            )
        else:
            log.info("recounted a stream", change_wei=change, **self.log_fields(item))
        return True

    async def _is_worth_its_gas(self, call: Recount, moved_wei: int) -> bool:
        price = await self.read_gas_price()
        if moved_wei <= LEAST_RECOUNT_GAS * price:
            return False
        return moved_wei > await self.chain.estimate_gas(call, self.turns.me) * price

    async def _watch_or_forget(self, item: CountedStream, ended_at: int, window_s: int) -> None:
        # The terms may have changed since the execution started.
        interval_s = max(min(window_s, item.lower_until - ended_at if item.lower_until else window_s), 1)
        if self.chain_time <= max(ended_at + window_s, item.lower_until):
            self.wait_until(item, self.chain_time + max(interval_s // POLLS_PER_WINDOW, LAGGING_POLL_S))
            return
        # The tally needs the record when it counts the stream's fees.
        await self.watch.search()
        self._forget(item)
