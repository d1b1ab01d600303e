"""The work source for workflow phases, which builds execution state from `WorkflowStateMachine` events."""

import asyncio
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from aggregator.attempt.alarm_backoff import find_alarm_backoff
from aggregator.attempt.terms import AttemptContext
from aggregator.leader_rotation import LeaderRotation
from aggregator.sending.sponsorship import Initiators, SponsorshipResolver
from aggregator.sources.chain_cache import ChainCache
from aggregator.sources.port import OpenWork
from aggregator.sources.stream_hints import (
    Hint,
    StreamHints,
    list_stored_hints,
)
from hourglass.bus.port import Bus
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import inputs_hash
from hourglass.certificate.slots import ObservationSlot, phase_slot
from hourglass.chain.block_time import MAX_REWIND_SPAN
from hourglass.chain.events.past_events import BackfillBatch
from hourglass.chain.executions.results import dependency_results, read_open_attempt
from hourglass.chain.port import Block, Chain
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent, PhaseEnd, PhaseStarted
from hourglass.workflow.execution.history import History
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Tick,
    TxHash,
    WorkflowId,
)
from hourglass.workflow.phases import PLANS

MAX_ENDED = 10_000
"""Maximum number of ended executions that are kept in memory for the console."""
MAX_ENDED_BYTES = 2**25
"""Memory limit for ended executions. Fewer are kept if their results are large."""

Inputs = tuple[bytes, tuple[tuple[PhaseIndex, bytes | None], ...], bytes | None]
"""A phase's inputs: the payload, its dependencies' results, and its trigger data."""
AttemptStart = tuple[ChainTime, tuple[Address, ...]]
"""An attempt's start time and its aggregator allowlist."""
REFILL_INTERVAL_S = 5.0
"""Pause before more of the bus's hints are queued. Checking a full queue takes longer."""


@dataclass(slots=True)
class PhaseSource:
    """The `WorkSource` for the phases of the `WorkflowStateMachine`."""

    chain: Chain
    turns: LeaderRotation
    history: History = field(
        default_factory=lambda: History(max_ended=MAX_ENDED, max_packed_bytes=MAX_ENDED_BYTES)
    )
    times: ChainCache[BlockNumber, ChainTime] = field(init=False)
    """A cache of block timestamps. The console displays them, and sessions use them as the start times of phases."""
    definitions: ChainCache[WorkflowId, WorkflowDefinition] = field(init=False)
    """Cached workflow definitions, for the console and approvals."""
    transactions: ChainCache[tuple[BlockNumber, ExecutionId], Mapping[PhaseIndex, TxHash]] = field(init=False)
    """A cache of the transactions that ended an execution's phases in a block, for the console."""
    initiators: Initiators | None = None
    causes: SponsorshipResolver = field(init=False)
    """Determines who sponsors each execution."""
    _hints: StreamHints = field(default_factory=StreamHints)
    _was_reset: asyncio.Event = field(default_factory=asyncio.Event)
    _unread_before: BlockNumber = BlockNumber(0)
    """The first block whose events are known, or 0 once no earlier block can have started an open attempt."""
    _workflows: dict[WorkflowId, RegisteredWorkflow] = field(default_factory=dict)
    _sequences: set[WorkflowId] = field(default_factory=set)
    """Workflows whose phases run strictly in sequence."""
    _confirmed: set[WorkflowId] = field(default_factory=set)
    """Workflows whose cached definition has been checked against the contract since the latest reorg."""

    def __post_init__(self) -> None:
        self.times = ChainCache(self._read_block_time)
        self.definitions = ChainCache(self._read_definition)
        self.transactions = ChainCache(self._read_transactions)
        self.causes = SponsorshipResolver(self, self.initiators)

    def slot(self, started: PhaseStarted) -> ObservationSlot:
        """Return the slot in which operators observe and sign for the phase attempt as a whole."""
        return phase_slot(self.chain.chain_id, self.chain.state_machine, started)

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Clear the event history. Attempts that are still open on-chain are kept, so that their sessions continue."""
        before = tuple(self.history.open_attempts)
        self.history = History(
            names=self.history.names, max_ended=MAX_ENDED, max_packed_bytes=MAX_ENDED_BYTES
        )
        self.history.is_backfilled = False
        self._unread_before = first
        self._hints.clear()
        self._was_reset.set()
        self.times = ChainCache(self._read_block_time)
        self.transactions = ChainCache(self._read_transactions)
        for started in before:
            try:
                view = await self.chain.phase(started.execution_id, started.phase_index)
            except ChainError:
                continue  # The backfilled events will restore the attempt later.
            if (
                view is not None
                and read_open_attempt(started.execution_id, started.phase_index, view) == started
            ):
                self.history.add_open_attempt(view.started_block, started)

    def add(self, logged: Any) -> None:
        """Apply an event to the history if it comes from the state machine."""
        if isinstance(logged, LoggedEvent):
            self.history.rewind_blocks = MAX_REWIND_SPAN.to_blocks(self.turns.pace.block_s)
            self.history.add(logged.block, logged.event)

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Apply a batch of events that are older than all known events."""
        own_events = [
            (logged.block, logged.event) for logged in earlier.events if isinstance(logged, LoggedEvent)
        ]
        self.history.add_backfilled(own_events)
        self._unread_before = BlockNumber(0) if earlier.is_old else earlier.first
        if earlier.is_last and not self.history.unread:
            self.history.is_backfilled = True

    def add_hint(self, operator: Address, slot: ObservationSlot) -> None:
        """Note that an operator has responded to a tick of an attempt that has no session."""
        is_ours = (slot.chain_id, slot.state_machine) == (self.chain.chain_id, self.chain.state_machine)
        if is_ours:
            self._add_hint(operator, (slot.execution_id, slot.phase_index))

    def _add_hint(self, sender: Address, hint: Hint) -> None:
        if self._unread_before and hint[0] not in self.history.executions:
            self._hints.add(sender, hint)

    async def collect_stored_hints(self, bus: Bus) -> None:
        """Queue the phases that the bus names, while older events are unread. Runs until cancelled.

        The bus is asked once per reset. Later certificates come with responses, which are hints themselves.
        """
        while True:
            self._was_reset.clear()
            hints = await list_stored_hints(bus) if self._unread_before else []
            while hints and self._unread_before and not self._was_reset.is_set():
                for hint in hints:
                    self._add_hint(ZERO_ADDRESS, hint)
                await asyncio.sleep(REFILL_INTERVAL_S)
            await self._was_reset.wait()

    async def follow_hints(self, on_found: Callable[[], None]) -> None:
        """Add the hinted attempts that are open on-chain and older than the known events. Runs until cancelled."""

        async def check(hint: Hint) -> None:
            first = self._unread_before
            view = await self.chain.phase(*hint) if first else None
            if view is None:
                return
            if view.block < first or self._unread_before > first:
                # The attempt may have ended between the block of the view and the first known event.
                raise ChainError(Reason.ENDPOINT_LAGS)
            started = read_open_attempt(*hint, view)
            if started is not None and view.started_block < self._unread_before:
                self.history.add_open_attempt(view.started_block, started)
                on_found()

        await self._hints.check_all(check)

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events from block `first_removed` onward, and invalidate the affected caches."""
        self.history.rewind(first_removed)
        self.times.invalidate(lambda block: block >= first_removed)
        self.transactions.invalidate(lambda key: key[0] >= first_removed)
        self._confirmed = set()

    def on_new_block(self, block: Block) -> None:
        """Cache the block's timestamp."""
        self.times.put(block.number, block.timestamp)

    def list_open_work(self, chain_time: ChainTime) -> Iterable[OpenWork]:
        """Return every open phase attempt. An attempt past its deadline stays open until the contract closes it."""
        return (OpenWork(self.slot(started), started) for started in self.history.open_attempts)

    def is_pending(self, slot: ObservationSlot) -> bool:
        """Return True if the phase has not started yet and its execution is running."""
        execution = self.history.running.get(slot.execution_id)
        return execution is not None and execution.phase(slot.phase_index).status is PhaseStatus.PENDING

    def can_defer_to_leader(self, work: OpenWork) -> bool:
        """Return True if a backup aggregator may leave this attempt to the leader at first.

        The result is True only for a phase without ticks whose workflow definition is already cached.
        """
        execution = self.history.executions.get(work.started.execution_id)
        workflow = None if execution is None else self._workflows.get(execution.workflow_id)
        if workflow is None:
            return False
        return not PLANS[workflow.definition.phases[work.started.phase_index].phase_type].ticks

    async def read_context(self, work: OpenWork, table: AnyTable | None = None) -> AttemptContext:
        """Read the attempt's parameters from the event history and the chain. Raises ChainError.

        `table` stands in for the attempt's own, for a caller that collects no signatures.
        """
        started = work.started
        if not self.history.has_attempt(started):
            raise ChainError(
                Reason.UNKNOWN_EXECUTION,
                "The attempt was removed by a reorg, or the event history is being reread.",
            )
        execution = self.history.executions.get(started.execution_id)
        if execution is None:
            workflow, (payload, results, trigger_data) = await self._read_inputs(started)
        else:
            workflow = await self.workflow(execution.workflow_id)
            dependencies = workflow.definition.phases[started.phase_index].dependencies
            payload = execution.payload
            results = execution.results(dependencies)
            trigger_data = execution.phase(started.phase_index).trigger_data
        self.causes.prefetch(started.execution_id)
        table = table or await self.chain.operator_table(started.operator_set, started.reference_timestamp)
        phase = workflow.definition.phases[started.phase_index]
        # Make the only uncached request last. With a rate-limited endpoint, a later failure would waste its response.
        started_at, aggregators = self._cached_attempt_start(
            started, phase, workflow
        ) or await self._read_attempt_start(started, workflow)
        is_declined = phase.is_stream and not await self.causes.is_sponsored(started.execution_id)
        return AttemptContext(
            is_declined=is_declined,
            creator=workflow.creator,
            workflow_name=workflow.definition.name,
            me=self.turns.me,
            slot=work.slot,
            started=started,
            started_at=started_at,
            phase=phase,
            payload=payload,
            dependency_results=results,
            trigger_data=trigger_data,
            table=table,
            aggregators=aggregators,
            gas_estimate_key=self._gas_estimate_key(started, workflow),
            alarm_backoff=None
            if execution is None
            else find_alarm_backoff(self.history, execution, started.phase_index, phase),
        )

    def _gas_estimate_key(self, started: PhaseStarted, workflow: RegisteredWorkflow) -> Hashable:
        """Return the key under which the phase's gas estimate is cached, or None if the workflow has parallel phases.

        The gas cost of a parallel phase varies. The phase that finishes last also pays for starting the next phases.
        """
        if workflow.workflow_id not in self._sequences:
            return None
        return workflow.workflow_id, started.phase_index, started.attempt, started.reference_timestamp

    def _cached_attempt_start(
        self, started: PhaseStarted, phase: PhaseDefinition, workflow: RegisteredWorkflow
    ) -> AttemptStart | None:
        """Return the attempt's start time and the aggregator allowlist from the cache, or None if a chain read is
        needed.

        A phase with proposals always needs a chain read, because agents accept proposals only from the current
        allowlist. In other phases the allowlist only decides which aggregator submits first, so an outdated copy is
        harmless.
        """
        plan = PLANS[phase.phase_type]
        if (
            plan.observes
            or plan.ticks
            or workflow.workflow_id not in self._confirmed
            or not self.turns.allowlist
        ):
            return None
        events = reversed(self.history.events.get(started.execution_id, []))
        started_at = self.times.peek(next((block for block, event in events if event == started), None))
        return None if started_at is None else (started_at, self.turns.allowlist)

    async def _read_attempt_start(self, started: PhaseStarted, workflow: RegisteredWorkflow) -> AttemptStart:
        confirmed = self._confirmed
        view = await self.chain.phase(started.execution_id, started.phase_index)
        if view is None or view.attempt != started.attempt:
            raise ChainError(Reason.UNKNOWN_EXECUTION, "The RPC endpoint no longer has this attempt.")
        if view.definition_hash != workflow.definition_hash:
            self._workflows.pop(workflow.workflow_id, None)
            self.definitions.invalidate(lambda workflow_id: workflow_id == workflow.workflow_id)
            raise ChainError(
                Reason.UNKNOWN_EXECUTION, "A reorg replaced the execution's workflow definition."
            )
        confirmed.add(workflow.workflow_id)
        return view.started_at, view.aggregators

    async def _read_inputs(self, started: PhaseStarted) -> tuple[RegisteredWorkflow, Inputs]:
        """Read the inputs of a phase whose execution started before the known history. Raises ChainError."""
        execution = await self.chain.execution(started.execution_id)
        if execution is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION, "The RPC endpoint does not have this execution.")
        workflow = await self.workflow(execution.workflow_id)
        index = started.phase_index
        results = await dependency_results(self.chain, execution, workflow.definition, index)
        trigger_data = self.history.trigger_data(started.execution_id, index)
        if inputs_hash(execution.payload, results, trigger_data) != started.inputs_hash:
            # An earlier attempt was triggered, and its trigger data is available only from the event.
            raise ChainError(Reason.UNKNOWN_EXECUTION, "The phase's trigger event has not been read yet.")
        return workflow, (execution.payload, results, trigger_data)

    def initiator_of(self, execution_id: ExecutionId) -> Address | None:
        """Return the account or schedule that started this execution, or None if its start has not been read."""
        execution = self.history.executions.get(execution_id)
        return None if execution is None else execution.initiator

    def creator_if_initiator(self, execution_id: ExecutionId) -> Address | None:
        """Return the workflow's creator if the creator started this execution, and None otherwise.

        The method uses only cached data, so the result is also None if the data is not cached.
        """
        execution = self.history.executions.get(execution_id)
        workflow = None if execution is None else self._workflows.get(execution.workflow_id)
        if execution is None or workflow is None or execution.initiator != workflow.creator:
            return None
        return workflow.creator

    async def workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow:
        """Return a registered workflow, reading it from the chain on first use. Raises ChainError."""
        if workflow_id not in self._workflows:
            registered = await self.chain.workflow(workflow_id)
            if registered is None:
                raise ChainError(
                    Reason.UNKNOWN_EXECUTION, f"Workflow {workflow_id.hex()} was not found on-chain."
                )
            self._workflows[workflow_id] = registered
            if registered.definition.is_linear:
                self._sequences.add(workflow_id)
            self.history.names.setdefault(workflow_id, registered.definition.name)
        return self._workflows[workflow_id]

    def known_workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow | None:
        """Return a registered workflow, or None if it has not been read."""
        return self._workflows.get(workflow_id)

    async def is_stream(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> bool:
        """Return True if the phase is a stream, which keeps only its latest value. Raises ChainError."""
        return (await self.workflow(workflow_id)).definition.phases[phase_index].is_stream

    async def _read_block_time(self, number: BlockNumber) -> ChainTime | None:
        block = await self.chain.block(number)
        return None if block is None else block.timestamp

    async def _read_transactions(
        self, key: tuple[BlockNumber, ExecutionId]
    ) -> Mapping[PhaseIndex, TxHash] | None:
        logs = await self.chain.execution_events(key[1], key[0], key[0])
        # An endpoint that lags returns no logs, which must not be cached.
        return {log.event.phase_index: log.tx_hash for log in logs if isinstance(log.event, PhaseEnd)} or None

    async def _read_definition(self, workflow_id: WorkflowId) -> WorkflowDefinition:
        return (await self.workflow(workflow_id)).definition

    def missing_session_reason(self, slot: ObservationSlot) -> Reason:
        """Return the reason for rejecting a response whose slot has no session."""
        if slot.chain_id != self.chain.chain_id:
            return Reason.WRONG_CHAIN
        if slot.state_machine != self.chain.state_machine:
            return Reason.WRONG_CONTRACT
        execution = self.history.executions.get(slot.execution_id)
        if execution is None:
            is_unread = slot.execution_id in self.history.unread
            return Reason.PHASE_NOT_OPEN if is_unread else Reason.UNKNOWN_EXECUTION
        started = execution.phase(slot.phase_index).started
        if started is not None and self.slot(started) != slot.at_tick(Tick(0)):
            return Reason.WRONG_ATTEMPT
        return Reason.PHASE_NOT_OPEN
