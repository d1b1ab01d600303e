"""The aggregator job that settles paid streams in periods, and corrects the periods that other aggregators settle.

The latest certified tick proves the whole charge, so a restart loses no payment. While ticks arrive and no period is
due, the job does not read the chain for a paid stream.
"""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass, field

import structlog

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptContext
from aggregator.extensions.fees.calls import CorrectPeriod, SettlePeriod
from aggregator.extensions.fees.earlier.paid_stream import PaidStream
from aggregator.extensions.fees.earlier.refunds import REREAD_BLOCKS, RefundWork
from aggregator.extensions.fees.signers import find_tick_signers
from aggregator.extensions.fees.vault_work import last_final_block
from aggregator.session_driver import SendCall, SessionDependencies
from aggregator.work.base import Work
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import EARLIER_VAULT_RETRY_POLICY
from aggregator.work.ticking_streams import TickingStreams
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.fees.earlier.meter import Meter, Period, SettledPart, StreamRate
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BlockNumber
from messages.types import Attestation

MAX_POLL_INTERVAL_S = 10.0
"""Maximum seconds between two reads while a settlement is due. It leaves time to settle in a stream's last minute."""
FREE_STREAM_S = 600.0
"""Seconds without a tick after which a stream that pays nothing is forgotten."""
BILL_POLL_INTERVAL_S = 60.0
"""Seconds between two searches for the bill of a stream that seems free. An endpoint that lags may not have it yet."""
MAX_BILL_POLL_INTERVAL_S = 3_600.0
"""The most seconds between two such searches.

A lag becomes ever less likely, so the interval grows to a quarter of the time for which the stream has seemed free.
"""
MAX_VISIT_INTERVAL_S = 4.0
"""Maximum seconds between two visits of an account. A visit takes place three times per tick, at most once a second."""
RECORD_INTERVAL_S = 1.0
"""Seconds between two recordings of signers while a read or a transaction is pending."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class Metering:
    """A stream's meter, and how far this node has checked its periods."""

    meter: Meter
    rate: StreamRate
    checked_tick: int
    checked_block: BlockNumber

    @property
    def poll_interval_s(self) -> float:
        """Seconds between two reads while a settlement is due."""
        return min(MAX_POLL_INTERVAL_S, self.rate.period_s / 4)


@dataclass(slots=True, eq=False)
class StreamAccount:
    """A stream that this node serves, with the job's state."""

    stream: PaidStream
    progress: RetryState
    metering: Metering | None = None
    is_free: bool = False
    """True if the latest search found no open bill."""
    free_since: float | None = None
    """The time of the first of the consecutive searches that found no open bill."""
    read_at: float = 0.0
    """The time of the next chain read. Failures delay it, but not the recording of signatures."""
    due_since: float | None = None
    """The time at which this node first found the pending settlement."""
    settled_by: BlockNumber | None = None
    """The head block at the first of the consecutive reads that found the stream ended and fully settled."""


@dataclass(eq=False, kw_only=True)
class SettlementWork(Work[StreamAccount]):
    """Records who signs each tick, and reports it to the stream meter."""

    name: str = "settlements"
    refunds: RefundWork
    dependencies: SessionDependencies
    send: SendCall
    ticking: TickingStreams = field(default_factory=TickingStreams)
    accounts: dict[ObservationSlot, StreamAccount] = field(default_factory=dict)
    _chain_time: int = 0

    def add_attestation(self, terms: AttemptContext, message: Attestation) -> None:
        """Keep an attestation of a stream's tick."""
        account = self.accounts.get(terms.slot)
        if account is None:
            account = StreamAccount(
                PaidStream(terms, self.now), RetryState(self.now, EARLIER_VAULT_RETRY_POLICY)
            )
            self.accounts[terms.slot] = account
            self.wakeup.set()
        account.stream.attendance.add_attestation(message)

    def add_decision(self, terms: AttemptContext, decision: Decision) -> None:
        """Keep a certified tick."""
        if (account := self.accounts.get(terms.slot)) is not None:
            account.stream.active_at = self.now
            account.stream.attendance.add_decision(decision, self.now)

    def on_block(self, head: HeadAdvanced) -> None:
        """Note the chain's time."""
        self._chain_time = head.now

    def pending_items(self) -> Iterable[StreamAccount]:
        """Return the streams that are running or have unsettled ticks."""
        return self.accounts.values()

    def log_fields(self, item: StreamAccount) -> dict[str, object]:
        """Return the fields that identify the stream in logs."""
        return {"execution": item.stream.id.execution.hex(), "phase": item.stream.id.phase}

    async def process_item(self, item: StreamAccount) -> None:
        """Record the finished ticks, then correct and settle whatever is due."""
        await self._record_signers(item)
        if self.now >= item.read_at:
            await self._reconcile_while_recording(item)
        wait_s = min(item.stream.schedule.interval_s / 3, MAX_VISIT_INTERVAL_S)
        item.progress.retry_at(self.now + max(wait_s, RECORD_INTERVAL_S))

    async def _reconcile_while_recording(self, item: StreamAccount) -> None:
        # Only the latest attestations are kept, so recording must go on while a transaction is pending.
        async with asyncio.TaskGroup() as group:
            reconciling = group.create_task(self._reconcile_or_retry(item))
            while not reconciling.done():
                await asyncio.wait((reconciling,), timeout=RECORD_INTERVAL_S)
                await self._record_signers(item)

    async def _reconcile_or_retry(self, item: StreamAccount) -> None:
        try:
            await self._reconcile(item)
        except ChainError as error:
            # The backoff delays only the reads. The visits go on, because they record signatures.
            before = item.progress.next_try
            self.schedule_retry(item, error)
            item.read_at = item.progress.next_try
            item.progress.retry_at(before)

    # ── Signatures ────────────────────────────────────────────────────────────────────────────────────────

    async def _record_signers(self, item: StreamAccount) -> None:
        stream = item.stream
        while (decision := stream.attendance.pop_finished(self.now)) is not None:
            if not item.is_free:
                signers = await find_tick_signers(
                    self.dependencies, stream.terms, stream.attendance, decision
                )
                stream.attendance.record(decision.slot.tick, signers)
            if stream.latest is None or decision.slot.tick > stream.latest.slot.tick:
                stream.latest = decision

    # ── The meter ─────────────────────────────────────────────────────────────────────────────────────────

    async def _reconcile(self, item: StreamAccount) -> None:
        stream = item.stream
        metering = item.metering = item.metering or await self._find_metering(item)
        item.is_free = metering is None
        if metering is None:
            item.free_since = item.free_since or self.now
            item.read_at = self.now + self._search_interval_s(item.free_since)
            if self.now - stream.active_at > FREE_STREAM_S:
                del self.accounts[stream.terms.slot]
            return
        item.free_since = None
        is_quiet = stream.is_quiet(self.now) and not self._is_between_ticks(stream)
        if not is_quiet and not stream.has_full_period(
            metering.checked_tick, metering.rate, self._chain_time
        ):
            return
        item.read_at = self.now + metering.poll_interval_s
        view = await metering.meter.chain.phase(stream.id.execution, stream.id.phase)
        settled = await metering.meter.progress(stream.id)
        # The refund job drops a bill that is closed, but also one that the endpoint has lacked for an hour.
        execution = stream.id.execution
        if execution not in self.refunds.bills and await self.refunds.find_bill(execution) is None:
            item.metering = None
            return
        if settled.last_tick != metering.checked_tick:
            item.due_since = None
            await self._check_periods(stream, metering, settled)
        is_replaced = view is None or view.attempt != stream.id.attempt
        is_over = view is not None and is_quiet and stream.is_over(view, self._chain_time)
        can_settle = not is_replaced and stream.has_unsettled_ticks(settled)
        if not can_settle and (is_replaced or is_over) and settled.last_tick == metering.checked_tick:
            await self._forget_once_final(item, metering)
            return
        item.settled_by = None
        if can_settle and (
            is_over or stream.has_full_period(settled.last_tick, metering.rate, self._chain_time)
        ):
            await self._settle_in_turn(item, metering, settled)

    def _is_between_ticks(self, stream: PaidStream) -> bool:
        """Return True if the stream is quiet only because its interval is long."""
        return self._chain_time < stream.schedule.last_window_end and self.ticking.is_ticking(
            stream.terms.slot
        )

    async def _forget_once_final(self, item: StreamAccount, metering: Metering) -> None:
        """Keep a settled stream's last tick for as long as a reorg can remove its settlement."""
        chain = metering.meter.chain
        item.settled_by = item.settled_by or (await chain.head()).number
        if await last_final_block(chain) >= item.settled_by:
            del self.accounts[item.stream.terms.slot]
        else:
            item.read_at = self.now + min(BILL_POLL_INTERVAL_S, metering.rate.window_s / 8)

    def _search_interval_s(self, free_since: float) -> float:
        return min(max(BILL_POLL_INTERVAL_S, (self.now - free_since) / 4), MAX_BILL_POLL_INTERVAL_S)

    async def _find_metering(self, item: StreamAccount) -> Metering | None:
        # No stream has a meter under an at-cost vault, so repeated searches share their reads of the meters.
        max_age_s = 0.0 if item.free_since is None else self._search_interval_s(item.free_since) / 2
        stream = item.stream
        billing = await self.refunds.find_bill(stream.id.execution, max_age_s)
        if billing is None:
            return None
        meter, bill = billing
        head = await meter.chain.head()
        return Metering(meter, bill.rate, (await meter.progress(stream.id)).last_tick, head.number)

    async def _settle_in_turn(self, item: StreamAccount, metering: Metering, settled: SettledPart) -> None:
        stream = item.stream
        latest = item.stream.latest
        if latest is None or self.turns.me not in self.turns.allowlist:
            return
        item.due_since = item.due_since or self.now
        position = len(self.turns.predecessors(stream.id.execution, stream.id.phase))
        if self.now < item.due_since + position * (self.turns.leader_turn_s + metering.poll_interval_s):
            return
        signed = latest.slot.tick, latest.slot.round, latest.result, latest.certificate.encode()
        call = metering.meter.build_settle_call(
            stream.id, settled.last_tick + 1, signed, stream.missed_since(settled)
        )
        await self.send(SettlePeriod.of(call, stream.id.execution))
        item.progress.reset(self.now)
        log.info("settled a period of a stream", tick=latest.slot.tick, **self.log_fields(item))

    async def _check_periods(self, stream: PaidStream, metering: Metering, settled: SettledPart) -> None:
        head = await metering.meter.chain.head()
        first = BlockNumber(max(0, metering.checked_block - REREAD_BLOCKS))
        periods = await metering.meter.periods(stream.id, first, head.number)
        for period in periods:
            if period.settler != self.turns.me:
                await self._correct(stream, metering.meter, period)
        # An endpoint that lags may not have the latest period's event yet.
        latest = next((period for period in periods if period.last_tick == settled.last_tick), None)
        if latest is not None or settled.last_tick < metering.checked_tick:
            metering.checked_tick = settled.last_tick
            metering.checked_block = head.number
        if latest is not None:
            # Keep the latest period, which a reorg could reopen.
            stream.attendance.forget_before(latest.first_tick)

    async def _correct(self, stream: PaidStream, meter: Meter, period: Period) -> None:
        missed = stream.attendance.correction(period)
        if missed is None or self.turns.me not in self.turns.allowlist:
            return
        try:
            await self.send(
                CorrectPeriod.of(meter.build_correct_call(stream.id, period, missed), stream.id.execution)
            )
        except RevertedError as error:
            if error.reason is not Reason.ALREADY_DECIDED:
                raise
        else:
            log.warning(
                "corrected a period in which another aggregator overstated missed ticks",
                aggregator=str(period.settler),
                execution=stream.id.execution.hex(),
                tick=period.last_tick,
            )
