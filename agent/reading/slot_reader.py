"""Reads a slot's state from the chain, and tracks how long the agent has seen the slot open.

A running handler is stopped once the chain shows that its result can no longer be used.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from agent.reading.state_changes import StateChanges
from agent.reading.stream_snapshots import (
    MAX_AGE_S,
    MIN_STREAMS_TO_SCAN,
    REFRESH_S,
    RETRY_S,
    SlotRead,
    StreamSnapshots,
)
from agent.rules.checks import ChainSnapshot, check_tick
from agent.rules.signing_times import may_speculate_without_alarm
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block, Chain, PhaseView
from hourglass.chain.tasks.as_phase import task_to_phase_definition, task_to_phase_view
from hourglass.chain.tasks.port import TaskMailbox
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, InputsHash, ReleaseId
from hourglass.workflow.phases import PLANS
from hourglass.workflow.release import release_of
from hourglass.workflow.streams.series import alarm_plan_of
from hourglass.workflow.streams.tick_clock import LEAD_S, TOLERANCE_S, TickClock

MAX_EXECUTIONS = 1_024
MAX_SLOTS = 4_096
"""Maximum number of open slots tracked. Matches the node's limit on duties."""
LATE_TICK_S = 3.0
"""Seconds after a tick's window in which its messages may still use the stream's known state. For a later message, only
a new block can show whether the window is closed.
"""


CHECK_INTERVAL_S = 3.0
"""Seconds before each read of a running handler's phase. A faster handler causes no RPC request."""
MAX_CHECKS_PER_S = 4
"""The rate of reads for all handlers together, which lengthens the interval if many handlers run."""


@dataclass(slots=True)
class SlotReader:
    """Reads slots from the chain. It remembers only slots that the chain shows as open, and at most MAX_SLOTS."""

    chain: Chain
    mailbox: TaskMailbox | None
    """The `TaskMailbox` contract, or None if the agent executes no tasks."""
    tick_clock: TickClock = field(default_factory=TickClock)
    is_committed: bool = False
    """True if the `committed_to_judge` setting is enabled. The reader then also fetches
    `ChainSnapshot.speculation_since`, which costs one RPC request per execution.
    """
    confirmations: int = 0
    streams: StreamSnapshots = field(default_factory=StreamSnapshots)
    _changes: StateChanges = field(init=False)
    _open_since: BoundedCache[ObservationSlot, float] = field(default_factory=lambda: BoundedCache(MAX_SLOTS))
    """The loop time at which the chain first showed each slot as open."""
    _triggered: BoundedCache[ObservationSlot, tuple[InputsHash, BlockNumber]] = field(
        default_factory=lambda: BoundedCache(MAX_SLOTS)
    )
    """For each slot that a trigger source activated: the inputs hash, and the earliest block at which this node saw
    that hash.
    """
    _execution_starts: BoundedCache[ExecutionId, ChainTime] = field(
        default_factory=lambda: BoundedCache(MAX_EXECUTIONS)
    )
    """The start times of the latest executions with speculative phases."""
    _digests: BoundedCache[bytes, bytes | None] = field(default_factory=lambda: BoundedCache(MAX_EXECUTIONS))
    """The release digest in each recent definition, by the definition's hash. Finding it decodes every phase."""
    _needs_deferral: BoundedCache[bytes, bool] = field(default_factory=lambda: BoundedCache(MAX_EXECUTIONS))
    """A flag for each definition's hash: True if a restart during the ticks could leave a later phase unsigned."""

    def __post_init__(self) -> None:
        self._changes = StateChanges(self.chain, self.streams.apply)

    @property
    def scanned_head(self) -> Block | None:
        """The head block of the latest scan for changes, if there has been one."""
        return None if self._changes.latest is None else self._changes.latest.head

    def evict_slot(self, slot: ObservationSlot) -> None:
        """Drop the cached state for a slot."""
        self._open_since.discard(slot)
        self._triggered.discard(slot)

    async def read(
        self, slot: ObservationSlot, follows_tick: bool = False, certified: Sequence[PhaseCertificate] = ()
    ) -> ChainSnapshot:
        """Read the slot's state from the chain.

        Args:
            slot: The phase attempt, tick or task.
            follows_tick: True for a proposal or a tick certificate. No handler runs, so no new block is needed.
            certified: Unverified certificates of earlier phases. If submitting them would start this phase, the
                phase's simulated state is returned. Otherwise they are ignored.

        Raises:
            ChainError: The RPC endpoint fails or cannot simulate, or the phase or task does not exist.
        """
        # Ticks are never speculative, and a simulation would let the sender delay the agents with slow endpoints.
        if certified and slot.kind is ContractKind.PHASE and not slot.tick:
            speculative = await self._read_speculative_snapshot(slot, certified)
            if speculative is not None:
                return speculative
        snapshot = self._known_stream_snapshot(slot, follows_tick) if slot.tick or follows_tick else None
        if snapshot is None:
            reading = await self._confirm_for_tick(slot) if slot.tick else None
            began = loop_time()
            head = self.scanned_head
            read = self._read_task if slot.kind is ContractKind.TASK else self._read_phase
            snapshot = reading.snapshot if reading else await read(slot)
            if self._is_running_stream(slot, snapshot):
                self.streams.put(slot, reading or SlotRead(snapshot, began, head))
            else:
                self.streams.drop(slot)
            clock = self.tick_clock.now(self.chain.clock(), snapshot.view.as_of)
            if PLANS[snapshot.view.phase_type].observes:
                snapshot = replace(snapshot, clock=clock)
        open_for_s = self._seconds_since_slot_opened(slot, snapshot)
        return replace(snapshot, open_for_s=open_for_s) if open_for_s else snapshot

    async def refresh_stream(
        self, slot: ObservationSlot, check_cause: Callable[[ChainSnapshot], Awaitable[object]]
    ) -> None:
        """Read a stream's state again if that is due. Ticks use the earlier state meanwhile, and after a failure.

        `check_cause` runs before the new state is used, so that ticks find its result cached. Raises ChainError.
        """
        known = self.streams.get(slot)
        loop = asyncio.get_running_loop()
        if known is None or known.is_refreshing or (began := loop.time()) < known.refresh_at:
            return
        known.is_refreshing = True
        known.refresh_at = began + RETRY_S
        try:
            reading = await self._confirm_stream(slot, began - REFRESH_S)
            if reading is None:
                began = loop.time()
                head = self.scanned_head
                reading = SlotRead(known.keep_cause(await self._read_phase(slot)), began, head)
            snapshot = reading.snapshot
            self.tick_clock.now(self.chain.clock(), snapshot.view.as_of)
            if not self._is_running_stream(slot, snapshot):
                self.streams.drop(slot)
                return
            await check_cause(snapshot)
            if self.streams.get(slot) is known:
                self.streams.put(slot, reading)
        finally:
            known.is_refreshing = False

    async def _confirm_for_tick(self, slot: ObservationSlot) -> SlotRead | None:
        """Return a known stream's state at a head that was requested after the tick became due, or None."""
        if (known := self.streams.get(slot)) is None:
            return None
        # The tick clock stands still when the last head is old, and then understates the tick's age, which is safe.
        age_s = self.tick_clock.now_from_last_head(self.chain.clock()) - known.snapshot.schedule.due_time(
            slot.tick
        )
        is_on_time = 0 <= age_s < known.snapshot.schedule.interval_s
        return await self._confirm_stream(slot, loop_time() - (min(age_s, REFRESH_S) if is_on_time else 0))

    async def _confirm_stream(self, slot: ObservationSlot, not_before: float) -> SlotRead | None:
        """Return a known stream's state if a scan that began at or after this time shows it as unchanged."""
        if self.streams.count_active(loop_time()) < MIN_STREAMS_TO_SCAN:
            return None
        scan = await self._changes.scan(not_before)
        known = self.streams.get(slot)
        snapshot = None if scan is None or known is None else known.advance_to(scan)
        return None if scan is None or snapshot is None else SlotRead(snapshot, scan.began, is_from_scan=True)

    def _known_stream_snapshot(self, slot: ObservationSlot, follows_tick: bool) -> ChainSnapshot | None:
        """Return a stream's known state if it is recent enough for this message, and the tick is current."""
        if (known := self.streams.get(slot)) is None:
            return None
        if known.reads_chain and slot.tick and not follows_tick:
            clock = self.chain.clock()
            early = replace(known.snapshot, clock=max(clock, self.tick_clock.now_from_last_head(clock)))
            # Such a request only schedules the tick, which then reads the latest state and so needs no refresh.
            if 0 < early.seconds_until(slot.tick) <= TOLERANCE_S and check_tick(slot.tick, early) is None:
                known.refresh_at = max(known.refresh_at, loop_time() + TOLERANCE_S + RETRY_S)
                return early
        if asyncio.get_running_loop().time() > known.read_at + MAX_AGE_S:
            return None
        if known.reads_chain and not follows_tick:
            return None
        # Another read may have seen a newer block meanwhile.
        snapshot = replace(known.snapshot, clock=self.tick_clock.now_from_last_head(self.chain.clock()))
        if not slot.tick:
            return snapshot
        is_current = (
            check_tick(slot.tick, snapshot) is None
            and snapshot.tick_time < snapshot.schedule.close_time(slot.tick) + LATE_TICK_S
        )
        return snapshot if is_current else None

    def _is_running_stream(self, slot: ObservationSlot, snapshot: ChainSnapshot) -> bool:
        view = snapshot.view
        return (
            snapshot.phase.is_stream
            and _is_open(slot, view)
            and view.execution_status is ExecutionStatus.RUNNING
            and view.block >= view.started_block + self.confirmations
        )

    async def _read_speculative_snapshot(
        self, slot: ObservationSlot, certified: Sequence[PhaseCertificate]
    ) -> ChainSnapshot | None:
        """Return the phase's state as if the certificates had been submitted.

        Return None if the phase is not pending, or if the certificates would not start it.
        """
        indices = (slot.phase_index, *sorted({certificate.phase_index for certificate in certified}))
        views = await self.chain.simulate_phases_after_results(
            slot.execution_id, certified, indices, before=indices
        )
        if views is None:
            raise ChainError(
                Reason.NOT_AHEAD,
                "Neither the state machine nor the RPC endpoint can simulate the start of the phase.",
            )
        real, *real_others = views[: len(indices)]
        view, *others = views[len(indices) :]
        if real.status is not PhaseStatus.PENDING or view.status is not PhaseStatus.ACTIVE:
            return None
        # Results are taken from the contract's state, so a certificate that it rejected leaves no trace.
        completed = tuple(
            (index, other)
            for index, other in zip(indices[1:], others, strict=True)
            if other.status is PhaseStatus.COMPLETED
        )
        snapshot = await self._build_snapshot(slot, view)
        # Confirmations count in real blocks. Most clients simulate in the next block, some in the latest.
        started = max(other.started_block for other in real_others)
        head = view.block - 1
        if view.block == started + self.confirmations > started:
            head = min(view.block, (await self.chain.head()).number)  # only here does the difference decide
        view = replace(view, block=BlockNumber(max(head, started)), started_block=started)
        began = await self._execution_start(slot.execution_id)
        if snapshot.alarm_phases:
            snapshot = replace(snapshot, simulated_after=await self._recent_block_time(view.as_of))
        return replace(snapshot, view=view, execution_start=began, builds_on=completed)

    async def _recent_block_time(self, simulated_at: ChainTime) -> ChainTime:
        """Return a real block's timestamp. The stream's ticks have usually just read one, which saves a request."""
        known = self.tick_clock.head_timestamp
        return known if simulated_at - known <= LEAD_S / 2 else (await self.chain.head()).timestamp

    async def _execution_start(self, execution_id: ExecutionId) -> ChainTime:
        if execution_id not in self._execution_starts:
            execution = await self.chain.execution(execution_id)
            if execution is None:
                raise ChainError(Reason.UNKNOWN_EXECUTION)
            self._execution_starts.put_most_recent(execution_id, execution.started_at)
        return self._execution_starts[execution_id]

    def _seconds_since_slot_opened(self, slot: ObservationSlot, snapshot: ChainSnapshot) -> float:
        """Return the seconds since a chain read first showed the slot as open.

        The time of the first message is not used, because a message can refer to a slot long before the slot opens.
        """
        now = asyncio.get_running_loop().time()
        since = self._open_since.get(slot)
        if since is not None:
            return now - since
        if _is_open(slot, snapshot.view) and check_tick(slot.tick, snapshot) is None:
            self._open_since.put_most_recent(slot, now)
        return 0.0

    async def _read_phase(self, slot: ObservationSlot) -> ChainSnapshot:
        view = await self.chain.phase(slot.execution_id, slot.phase_index)
        if view is None:
            self.streams.drop(slot)
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        if view.status is PhaseStatus.PENDING or slot.attempt > view.attempt:
            # The attempt has no operator table yet. A failed read of an earlier one would hide that the endpoint lags,
            # or that this operator could work on the attempt that an aggregator's probe stands for.
            self.streams.drop(slot)
            detail = f"Attempt {slot.attempt} has not started as of block {view.block}."
            raise ChainError(Reason.UNKNOWN_EXECUTION, detail)
        snapshot = await self._build_snapshot(slot, view)
        # Only pending phases are signed speculatively, so only the first attempt is affected.
        needs_deferral = bool(self._needs_deferral.get(view.definition_hash))
        if self.is_committed and slot.attempt == 1 and (needs_deferral or not slot.tick):
            since = await self._execution_start(slot.execution_id)
            snapshot = replace(snapshot, speculation_since=since, needs_deferral=needs_deferral)
        return snapshot

    async def _build_snapshot(self, slot: ObservationSlot, view: PhaseView) -> ChainSnapshot:
        table = await self.chain.operator_table(view.operator_set, view.reference_timestamp)
        workflow = await self.chain.workflow(view.workflow_id)
        if workflow is None or workflow.definition_hash != view.definition_hash:
            self.streams.drop(slot)
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        phase = workflow.definition.phases[slot.phase_index]
        if phase.options.trigger_mode is TriggerMode.SOURCE:
            view = replace(view, started_block=self._trigger_block(slot, view))
        if workflow.definition_hash not in self._digests:
            self._digests[workflow.definition_hash] = release_of(workflow.definition)
        if self.is_committed and workflow.definition_hash not in self._needs_deferral:
            self._needs_deferral[workflow.definition_hash] = any(
                map(may_speculate_without_alarm, workflow.definition.phases)
            )
        digest = self._digests[workflow.definition_hash]
        release = None if digest is None else ReleaseId(workflow.creator, digest)
        phases = workflow.definition.phases
        alarms = frozenset(index for index in phase.dependencies if alarm_plan_of(phases[index]))
        return ChainSnapshot(
            view, table, phase, release=release, creator=workflow.creator, alarm_phases=alarms, phases=phases
        )

    def _trigger_block(self, slot: ObservationSlot, view: PhaseView) -> BlockNumber:
        """Return the earliest block at which this node saw that the phase was triggered.

        The node tracks this block itself, because the contract stores only the block in which the attempt started.
        """
        inputs, block = self._triggered.get(slot, (view.inputs_hash, view.block))
        block = min(block, view.block) if inputs == view.inputs_hash else view.block
        if _is_open(slot, view) and slot.tick == 0:
            self._triggered.put_most_recent(slot, (view.inputs_hash, block))
        return block

    async def _read_task(self, slot: ObservationSlot) -> ChainSnapshot:
        task = None if self.mailbox is None else await self.mailbox.task(slot.execution_id)
        if task is None:
            raise ChainError(Reason.TASK_UNKNOWN)
        table = await self.chain.operator_table(task.operator_set, task.reference_timestamp)
        return ChainSnapshot(task_to_phase_view(task), table, task_to_phase_definition(task))


def _is_open(slot: ObservationSlot, view: PhaseView) -> bool:
    return slot.attempt == view.attempt and view.status is PhaseStatus.ACTIVE


@dataclass(slots=True)
class AbandonedPhases:
    """Polls the phases whose handlers are running. An agent receives no events, and trusts no message."""

    chain: Chain
    _running: int = 0

    async def cancel_if_abandoned(
        self, slot: ObservationSlot, deadline: ChainTime, handler: Awaitable[bytes]
    ) -> bytes:
        """Await the handler. Raises HandlerError if the execution fails or is cancelled, or the deadline passes."""
        self._running += 1
        scope = asyncio.timeout(None)
        loop = asyncio.get_running_loop()
        pollers: list[asyncio.Task[HandlerError]] = []
        # Most handlers end before the first read, and a timer costs much less than a task.
        timer = loop.call_later(
            CHECK_INTERVAL_S, lambda: pollers.append(loop.create_task(self._poll(slot, deadline, scope)))
        )
        try:
            async with scope:
                value = await handler
        except TimeoutError:
            if not scope.expired():
                raise
        finally:
            self._running -= 1
            (pollers[0] if pollers else timer).cancel()
        if scope.expired():  # also if the handler caught the cancellation
            raise pollers[0].result()
        return value

    async def _poll(self, slot: ObservationSlot, deadline: ChainTime, scope: asyncio.Timeout) -> HandlerError:
        waited_s = CHECK_INTERVAL_S
        while True:
            await asyncio.sleep(max(CHECK_INTERVAL_S, self._running / MAX_CHECKS_PER_S) - waited_s)
            waited_s = 0.0
            # A task cannot be cancelled, and an endpoint's failure says nothing about the phase.
            with suppress(ChainError):
                is_phase = slot.kind is ContractKind.PHASE
                view = await self.chain.phase(slot.execution_id, slot.phase_index) if is_phase else None
                if view is not None and (error := _reason_to_stop(view, deadline)):
                    scope.reschedule(asyncio.get_running_loop().time())
                    return error


def _reason_to_stop(view: PhaseView, deadline: ChainTime) -> HandlerError | None:
    """Return why the handler must stop. Others completing the phase is no reason, because a late signature counts."""
    if view.as_of > deadline and view.execution_status is not ExecutionStatus.CANCELLED:
        return HandlerError(Reason.HANDLER_TIMED_OUT, "The handler was stopped after the phase's deadline.")
    if view.execution_status in (ExecutionStatus.FAILED, ExecutionStatus.CANCELLED):
        detail = f"The handler was stopped, because its execution is {view.execution_status.name}."
        return HandlerError(Reason.PHASE_NOT_OPEN, detail)
    return None
