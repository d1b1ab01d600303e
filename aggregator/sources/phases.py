"""Workflow phases as an aggregator's work: `WorkflowStateMachine`'s events, folded into executions."""

from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from typing import Any

from aggregator.attempt.terms import AttemptTerms
from aggregator.leader_rotation import Turns
from aggregator.sources.chain_cache import ChainCache
from aggregator.sources.port import OpenWork
from aggregator.sponsorship import Causes, Initiators
from hourglass.certificate.digests import inputs_hash
from hourglass.certificate.slots import ObservationSlot, phase_slot
from hourglass.chain.block_time import REWIND
from hourglass.chain.past_events import Earlier
from hourglass.chain.phase_inputs import dependency_results, open_attempt
from hourglass.chain.port import Block, Chain
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.events import LoggedEvent, PhaseStarted
from hourglass.workflow.execution import PhaseStatus
from hourglass.workflow.history import History
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Tick,
    WorkflowId,
)
from hourglass.workflow.phases import PLANS

MAX_ENDED = 10_000
"""Executions that are over and remembered, for the console: a network that runs for months has no end of them."""
MAX_ENDED_BYTES = 2**25
"""What they may take: fewer are remembered if their results are long."""

Inputs = tuple[bytes, tuple[tuple[PhaseIndex, bytes | None], ...], bytes | None]
"""Payload, the dependencies' results, and what a source has triggered the phase with."""
Beginning = tuple[ChainTime, tuple[Address, ...]]
"""When an attempt started, and who may submit it."""


@dataclass(slots=True)
class PhaseSource:
    """A `WorkSource`."""

    chain: Chain
    turns: Turns
    history: History = field(
        default_factory=lambda: History(most_ended=MAX_ENDED, most_bytes=MAX_ENDED_BYTES)
    )
    times: ChainCache[BlockNumber, ChainTime] = field(init=False)
    """The blocks' times: the console shows them, and a new phase needs no request for its start."""
    definitions: ChainCache[WorkflowId, WorkflowDefinition] = field(init=False)
    """The workflows' definitions, for console and approvals."""
    initiators: Initiators | None = None
    causes: Causes = field(init=False)
    """Determines who sponsors each execution."""
    _workflows: dict[WorkflowId, RegisteredWorkflow] = field(default_factory=dict)
    _sequences: set[WorkflowId] = field(default_factory=set)
    """Workflows whose phases are open one after another."""
    _confirmed: set[WorkflowId] = field(default_factory=set)
    """Workflows that the contract still had as they are known, since the latest reorg."""

    def __post_init__(self) -> None:
        self.times = ChainCache(self._time_of)
        self.definitions = ChainCache(self._definition_of)
        self.causes = Causes(self, self.initiators)

    @property
    def name(self) -> str:
        """What logs call it."""
        return "workflows"

    def slot(self, started: PhaseStarted) -> ObservationSlot:
        """The slot in which operators observe and sign for this phase attempt as a whole."""
        return phase_slot(self.chain.chain_id, self.chain.state_machine, started)

    async def begin(self, first: BlockNumber) -> None:
        """What is worked already is not let go until its start has been read again."""
        before = tuple(self.history.open_attempts)
        self.history = History(names=self.history.names, most_ended=MAX_ENDED, most_bytes=MAX_ENDED_BYTES)
        self.history.is_whole = False
        self.times = ChainCache(self._time_of)
        for started in before:
            try:
                view = await self.chain.phase(started.execution_id, started.phase_index)
            except ChainError:
                continue  # The events tell as well, later.
            if view is not None and open_attempt(started.execution_id, started.phase_index, view) == started:
                self.history.add_open(view.started_block, started)

    def add(self, logged: Any) -> None:
        """Fold one event, if it is the state machine's."""
        if isinstance(logged, LoggedEvent):
            self.history.rewind_blocks = REWIND.blocks(self.turns.pace.block_s)
            self.history.add(logged.block, logged.event)

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """Fold what happened before all that is known."""
        own = [(one.block, one.event) for one in earlier.events if isinstance(one, LoggedEvent)]
        self.history.add_earlier(own)
        if earlier.is_last and not self.history.unread:
            self.history.is_whole = True

    def rewind(self, first_removed: BlockNumber) -> None:
        """After a reorg."""
        self.history.rewind(first_removed)
        self.times.forget(lambda block: block >= first_removed)
        self._confirmed = set()

    def new_block(self, block: Block) -> None:
        """Note its time."""
        self.times.know(block.number, block.timestamp)

    def open_work(self, chain_time: ChainTime) -> Iterable[OpenWork]:
        """Every phase attempt that the chain has open, past its deadline too: it is the contract that closes it."""
        return (OpenWork(self.slot(started), started) for started in self.history.open_attempts)

    def is_pending(self, slot: ObservationSlot) -> bool:
        """Does the phase wait for others, in an execution that runs?"""
        execution = self.history.running.get(slot.execution_id)
        return execution is not None and execution.phase(slot.phase_index).status is PhaseStatus.PENDING

    def may_wait(self, work: OpenWork) -> bool:
        """Yes, unless it has ticks, or its workflow has not been read yet."""
        execution = self.history.executions.get(work.started.execution_id)
        workflow = None if execution is None else self._workflows.get(execution.workflow_id)
        if workflow is None:
            return False
        return not PLANS[workflow.definition.phases[work.started.phase_index].phase_type].ticks

    async def read_terms(self, work: OpenWork) -> AttemptTerms:
        """The phase as the chain holds it, with the execution as it stands here."""
        started = work.started
        if not self.history.knows(started):
            raise ChainError(
                Reason.UNKNOWN_EXECUTION, "A reorg has removed it, or events are being read again."
            )
        execution = self.history.executions.get(started.execution_id)
        if execution is None:
            workflow, (payload, results, trigger_data) = await self._read_inputs(started)
        else:
            workflow = await self.workflow(execution.workflow_id)
            dependencies = workflow.definition.phases[started.phase_index].dependencies
            payload, results = execution.payload, execution.results(dependencies)
            trigger_data = execution.phase(started.phase_index).trigger_data
        self.causes.expect(started.execution_id)
        table = await self.chain.operator_table(started.operator_set, started.reference_timestamp)
        phase = workflow.definition.phases[started.phase_index]
        # The only request that is for this phase alone, and the last: where an endpoint answers few at once, whoever
        # needed two of them would lose the first for the second.
        started_at, aggregators = self._known_of(started, phase, workflow) or await self._view(
            started, workflow
        )
        is_declined = phase.is_stream and not await self.causes.is_own_start(started.execution_id)
        return AttemptTerms(
            is_declined=is_declined,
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
            like=self._like(started, workflow),
        )

    def _like(self, started: PhaseStarted, workflow: RegisteredWorkflow) -> Hashable:
        """Where phases run side by side, the last to end starts what waits for all, and takes more gas."""
        if workflow.workflow_id not in self._sequences:
            return None
        return workflow.workflow_id, started.phase_index, started.attempt, started.reference_timestamp

    def _known_of(
        self, started: PhaseStarted, phase: PhaseDefinition, workflow: RegisteredWorkflow
    ) -> Beginning | None:
        """What `_view` would answer, if events and earlier answers tell it.

        Whose turn it is to propose must follow the very latest list: agents compare. To submit, any turn will do.
        """
        plan = PLANS[phase.phase_type]
        if (
            plan.observes
            or plan.ticks
            or workflow.workflow_id not in self._confirmed
            or not self.turns.listed
        ):
            return None
        events = reversed(self.history.events.get(started.execution_id, []))
        started_at = self.times.known(next((block for block, event in events if event == started), None))
        return None if started_at is None else (started_at, self.turns.listed)

    async def _view(self, started: PhaseStarted, workflow: RegisteredWorkflow) -> Beginning:
        confirmed = self._confirmed
        view = await self.chain.phase(started.execution_id, started.phase_index)
        if view is None or view.attempt != started.attempt:
            raise ChainError(Reason.UNKNOWN_EXECUTION, "The endpoint does not hold this attempt any more.")
        if view.definition_hash != workflow.definition_hash:
            self._workflows.pop(workflow.workflow_id, None)
            self.definitions.forget(lambda one: one == workflow.workflow_id)
            raise ChainError(Reason.UNKNOWN_EXECUTION, "A reorg has replaced its workflow.")
        confirmed.add(workflow.workflow_id)
        return view.started_at, view.aggregators

    async def _read_inputs(self, started: PhaseStarted) -> tuple[RegisteredWorkflow, Inputs]:
        """The inputs of a phase whose execution started before what has been read. Raises ChainError."""
        execution = await self.chain.execution(started.execution_id)
        if execution is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION, "The endpoint does not hold this execution.")
        workflow, index = await self.workflow(execution.workflow_id), started.phase_index
        results = await dependency_results(self.chain, execution, workflow.definition, index)
        trigger_data = self.history.trigger_data(started.execution_id, index)
        if inputs_hash(execution.payload, results, trigger_data) != started.inputs_hash:
            # An earlier attempt was triggered: no view tells with what.
            raise ChainError(Reason.UNKNOWN_EXECUTION, "Its trigger's event has not been read yet.")
        return workflow, (execution.payload, results, trigger_data)

    def creator_that_started(self, execution_id: ExecutionId) -> Address | None:
        """The workflow's creator; None if somebody else has started the execution, or that takes a request to know."""
        execution = self.history.executions.get(execution_id)
        workflow = None if execution is None else self._workflows.get(execution.workflow_id)
        if execution is None or workflow is None or execution.initiator != workflow.creator:
            return None
        return workflow.creator

    async def workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow:
        """A registered workflow; asked for once. Raises ChainError."""
        if workflow_id not in self._workflows:
            found = await self.chain.workflow(workflow_id)
            if found is None:
                raise ChainError(Reason.UNKNOWN_EXECUTION, f"Workflow {workflow_id.hex()} is not there.")
            self._workflows[workflow_id] = found
            if found.definition.is_sequence:
                self._sequences.add(workflow_id)
            self.history.names.setdefault(workflow_id, found.definition.name)
        return self._workflows[workflow_id]

    async def is_stream(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> bool:
        """Does this phase keep the latest value? Raises ChainError."""
        return (await self.workflow(workflow_id)).definition.phases[phase_index].is_stream

    async def _time_of(self, number: BlockNumber) -> ChainTime | None:
        block = await self.chain.block(number)
        return None if block is None else block.timestamp

    async def _definition_of(self, workflow_id: WorkflowId) -> WorkflowDefinition:
        return (await self.workflow(workflow_id)).definition

    def why_no_session(self, slot: ObservationSlot) -> Reason:
        """Why no session takes an answer for this slot."""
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
