"""Applies the rule for calls to a watcher's response, which reaches any kind of consumer.

A schedule starts a watcher again as soon as it has ended, and the new execution finds the same need until the response
has been delivered. No consumer learns which state an execution saw, so aggregators and the verdict share this check.
Every other result is its consumer's to judge.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import Chain, ExecutionView, PhaseView
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.reasons import Reason
from hourglass.workflow.conditions.stored_waits import ended_wait_of
from hourglass.workflow.conditions.waiting import waits_for_condition
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.watching import is_watcher, watches_present
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.streams.actions import is_owed
from hourglass.workflow.streams.alarms import decode_found
from hourglass.workflow.streams.series import alarm_plan_of
from hourglass.workflow.streams.tick_depth import read_delay_s

MAX_COMPARED = 8
"""The most deliveries that one check reads."""
CERTIFICATION_BLOCKS = 2
"""The blocks between an operator's check of a condition and the block with the phase's result."""


class PastDelivery(NamedTuple):
    """A delivery to the same consumer."""

    block: BlockNumber
    execution: ExecutionId
    phase: PhaseIndex


class _Completion(NamedTuple):
    block: BlockNumber
    result: bytes


def is_response(definition: WorkflowDefinition, result: bytes) -> bool:
    """Return True for a watcher's result that the watcher would produce again while its need remains."""
    return bool(result) and not is_owed(result) and is_watcher(definition)


def has_one_need(definition: WorkflowDefinition) -> bool:
    """Return True if even different responses serve one need. A condition that code computes may await events."""
    return is_watcher(definition) and any(map(watches_present, definition.phases))


@dataclass(frozen=True, slots=True)
class Response:
    """A result for a consumer on the source chain. Every coroutine may raise ChainError."""

    chain: Chain
    workflow: RegisteredWorkflow
    arguments: DeliveryArguments
    completed: BlockNumber

    async def find_voiding(self, deliveries: Iterable[PastDelivery]) -> PastDelivery | None:
        """Return a delivery for the same need that the operators had not seen, given the deliveries in order."""
        execution_id = self.arguments.execution_id
        index = self.arguments.phase_index
        others = [
            delivery
            for delivery in deliveries
            if delivery.execution != execution_id and delivery.phase == index
        ]
        if not others or not is_response(self.workflow.definition, self.arguments.result):
            return None
        first_unseen = await self._find_first_unseen()
        candidates = [delivery for delivery in others if delivery.block >= first_unseen]
        earlier = [delivery for delivery in others if delivery.block < first_unseen]
        if earlier and await self._was_missed_by_alarm(earlier[-1].block):
            candidates.insert(0, earlier[-1])
        for candidate in candidates[:MAX_COMPARED]:
            if await self._serves_same_need(candidate):
                return candidate
        return None

    async def _find_first_unseen(self) -> int:
        """Return the first block whose deliveries may have come after the operators had found the need."""
        execution_id = self.arguments.execution_id
        index = self.arguments.phase_index
        phase = self.workflow.definition.phases[index]
        completed = self.completed
        started = (await self._read_phase(execution_id, index)).started_block
        if (ended := ended_wait_of(phase)) is not None:
            # The branch does not check its condition again, however long after the wait it runs.
            began = (await self._read_phase(execution_id, ended.phase_index)).started_block
            end = await self._find_completion(execution_id, ended.phase_index, began, started)
            completed = started if end is None else end.block
            started = began
        return max(started, completed - CERTIFICATION_BLOCKS) if waits_for_condition(phase) else started

    async def _was_missed_by_alarm(self, number: BlockNumber) -> bool:
        """Return True if the execution has an alarm whose tick read the state before this block."""
        execution_id = self.arguments.execution_id
        for index, definition in enumerate(self.workflow.definition.phases):
            if (plan := alarm_plan_of(definition)) is None:
                continue
            started = (await self._read_phase(execution_id, PhaseIndex(index))).started_block
            # No tick reads a block before the start.
            result = number > started and await self._find_result(
                execution_id, index, started, self.completed
            )
            if result and (time := decode_found(result).time) and (block := await self.chain.block(number)):
                return block.timestamp > time - read_delay_s(max(plan.depth, 1))
        return False

    async def _serves_same_need(self, other: PastDelivery) -> bool:
        """Return True if a starter ran one execution after the other. Those that wait together are separate work."""
        workflow = self.workflow
        own_id = self.arguments.execution_id
        phase = await self._read_phase(other.execution, other.phase)
        own = await self._read_execution(own_id)
        theirs = await self._read_execution(other.execution)
        if (
            phase.result_hash == keccak(b"")
            or own.payload != theirs.payload
            or own.initiator == workflow.creator
        ):
            return False
        if not has_one_need(workflow.definition) and phase.result_hash != keccak(self.arguments.result):
            return False
        version = await self.chain.workflow(theirs.workflow_id)
        if version is None or (version.creator, version.definition.name) != (
            workflow.creator,
            workflow.definition.name,
        ):
            return False
        if self.completed <= await self._read_start(other.execution, version.definition):
            return True
        started = await self._read_start(own_id, workflow.definition)
        return await self._find_result(other.execution, other.phase, phase.started_block, started) is not None

    async def _read_start(self, execution_id: ExecutionId, definition: WorkflowDefinition) -> BlockNumber:
        return (await self._read_phase(execution_id, min(definition.first_phases))).started_block

    async def _find_result(
        self, execution_id: ExecutionId, index: int, first: BlockNumber, last: BlockNumber
    ) -> bytes | None:
        completion = await self._find_completion(execution_id, index, first, last)
        return None if completion is None else completion.result

    async def _find_completion(
        self, execution_id: ExecutionId, index: int, first: BlockNumber, last: BlockNumber
    ) -> _Completion | None:
        read = partial(self.chain.execution_events, execution_id)
        async for _, events in search_in_ranges(read, first, last, newest_first=True):
            for logged in events:
                if isinstance(event := logged.event, PhaseCompleted) and event.phase_index == index:
                    return _Completion(logged.block, event.result)
        return None

    async def _read_phase(self, execution_id: ExecutionId, index: PhaseIndex) -> PhaseView:
        if (view := await self.chain.phase(execution_id, index)) is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION, f"The chain has no execution 0x{execution_id.hex()}.")
        return view

    async def _read_execution(self, execution_id: ExecutionId) -> ExecutionView:
        if (view := await self.chain.execution(execution_id)) is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION, f"The chain has no execution 0x{execution_id.hex()}.")
        return view
