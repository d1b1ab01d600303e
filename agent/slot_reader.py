"""What an agent sees of a slot on the chain, and for how long it has known that the slot is open."""

import asyncio
from collections import OrderedDict
from dataclasses import dataclass, field, replace

from agent.checks import Evidence, Objection, check_tick
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.chain.port import Chain, PhaseView
from hourglass.chain.tasks.as_phase import definition_of, view_of
from hourglass.chain.tasks.port import TaskMailbox
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, InputsHash, Tick
from hourglass.workflow.tick_clock import TickClock

MAX_EXECUTIONS = 1_024
"""Executions whose starts are remembered."""
LAG_S = 15.0
"""So much earlier than this node's endpoint an aggregator's may show that a slot is open. Whoever names it earlier
still gains no more rounds by that."""
SHARED_S = 1.0
"""How long one read serves the steps of a stream's tick: no longer than any endpoint may lag."""


@dataclass(slots=True)
class SlotReader:
    """Reads slots from the chain. Remembers a slot from `heard_of` until `forget`."""

    chain: Chain
    mailbox: TaskMailbox | None
    """The contract of plain tasks; None: the agent takes none."""
    tick_clock: TickClock = field(default_factory=TickClock)
    heard_at: dict[ObservationSlot, float] = field(default_factory=dict)
    """The time at which each slot was first named by anybody, in loop time."""
    _open_since: dict[ObservationSlot, float] = field(default_factory=dict)
    _triggered: dict[ObservationSlot, tuple[InputsHash, BlockNumber]] = field(default_factory=dict)
    """The inputs that a source's trigger has fixed, and the earliest block in which this node saw them."""
    _began: OrderedDict[ExecutionId, ChainTime] = field(default_factory=OrderedDict)
    """When the latest executions started that were worked ahead of the chain."""
    _streams: OrderedDict[ObservationSlot, tuple[Evidence, float]] = field(default_factory=OrderedDict)
    """Each stream's latest read, and its loop time; the oldest first."""

    def heard_of(self, slot: ObservationSlot) -> None:
        """Somebody has named it for the first time."""
        self.heard_at[slot] = asyncio.get_running_loop().time()

    def forget(self, slot: ObservationSlot) -> None:
        """Drop all that is remembered of it."""
        self.heard_at.pop(slot, None)
        self._open_since.pop(slot, None)
        self._triggered.pop(slot, None)

    async def read(self, slot: ObservationSlot, follows_tick: bool = False) -> Evidence:
        """Raises ChainError: it does not answer, or knows of no such phase or task.

        `follows_tick`: it is for a later step of a tick. In a stream these share the read with which the tick began.
        """
        evidence = self._streams_read(slot) if follows_tick else None
        if evidence is None:
            evidence = await (self._task(slot) if slot.kind is ContractKind.TASK else self._phase(slot))
            clock = self.tick_clock.now(self.chain.clock(), evidence.view.as_of)
        else:
            # Another read may have seen a newer block meanwhile.
            clock = self.tick_clock.now_without_news(self.chain.clock())
        evidence = replace(evidence, clock=clock)
        return replace(evidence, known_s=self._known_s(slot, evidence))

    async def read_ahead(
        self, slot: ObservationSlot, certified: tuple[PhaseCertificate, ...]
    ) -> Evidence | Objection:
        """What the phase will be once the chain has taken these certificates, as the node's own endpoint says.

        Raises ChainError as `read` does.
        """
        which = slot.execution_id
        found = await self.chain.phases_after(which, certified, (slot.phase_index,))
        if found is None:
            return Objection(
                Reason.NOT_AHEAD, "Neither state machine nor endpoint can tell how it will start."
            )
        evidence = await self._evidence(slot, found[0])
        if which not in self._began:
            execution = await self.chain.execution(which)
            if execution is None:
                raise ChainError(Reason.UNKNOWN_EXECUTION)
            self._began[which] = execution.started_at
            while len(self._began) > MAX_EXECUTIONS:
                self._began.popitem(last=False)
        return replace(evidence, execution_start=self._began[which])

    def _known_s(self, slot: ObservationSlot, evidence: Evidence) -> float:
        # A slot can be named long before the chain opens it.
        now, since = asyncio.get_running_loop().time(), self._open_since.get(slot)
        if since is None:
            heard_at = self.heard_at.get(slot)
            if heard_at is None or slot.attempt != evidence.view.attempt or check_tick(slot.tick, evidence):
                return 0.0
            since = self._open_since[slot] = max(heard_at, now - LAG_S)
        return now - since

    async def _phase(self, slot: ObservationSlot) -> Evidence:
        view = await self.chain.phase(slot.execution_id, slot.phase_index)
        if view is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        evidence = await self._evidence(slot, view)
        if slot.tick and slot.attempt == view.attempt and evidence.phase.is_stream:
            now = asyncio.get_running_loop().time()
            self._streams[slot.at_tick(Tick(0))] = evidence, now
            self._streams.move_to_end(slot.at_tick(Tick(0)))
            while next(iter(self._streams.values()))[1] < now - SHARED_S:
                self._streams.popitem(last=False)
        return evidence

    def _streams_read(self, slot: ObservationSlot) -> Evidence | None:
        evidence, read_at = self._streams.get(slot.at_tick(Tick(0)), (None, 0.0))
        return evidence if asyncio.get_running_loop().time() <= read_at + SHARED_S else None

    async def _evidence(self, slot: ObservationSlot, view: PhaseView) -> Evidence:
        table = await self.chain.operator_table(view.operator_set, view.reference_timestamp)
        workflow = await self.chain.workflow(view.workflow_id)
        if workflow is None or workflow.definition_hash != view.definition_hash:
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        phase = workflow.definition.phases[slot.phase_index]
        if phase.options.trigger_mode is TriggerMode.SOURCE:
            view = replace(view, started_block=self._triggered_by(slot, view))
        return Evidence(view, table, phase)

    def _triggered_by(self, slot: ObservationSlot, view: PhaseView) -> BlockNumber:
        """The block by which it was triggered: the contract only says when its attempt began to wait."""
        inputs, block = self._triggered.get(slot, (view.inputs_hash, view.block))
        block = min(block, view.block) if inputs == view.inputs_hash else view.block
        if slot in self.heard_at:
            self._triggered[slot] = (view.inputs_hash, block)
        return block

    async def _task(self, slot: ObservationSlot) -> Evidence:
        task = None if self.mailbox is None else await self.mailbox.task(slot.execution_id)
        if task is None:
            raise ChainError(Reason.TASK_UNKNOWN)
        table = await self.chain.operator_table(task.operator_set, task.reference_timestamp)
        return Evidence(view_of(task), table, definition_of(task))
