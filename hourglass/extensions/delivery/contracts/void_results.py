"""Applies the rule for calls to results whose consumer cannot: a decision is void once its need has been served.

An alarm reaches any kind of consumer, and no consumer learns which state raised it. Forwarders of 0.8.0 do not know
the rule. Aggregators and the verdict on a service therefore share this check. Such a consumer has not agreed to lose
work, so the check covers only what a schedule would repeat: a monitor's response, or the very same result.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.port import Chain, ExecutionView, PhaseView
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.forwarder import RESULT_FORWARDER
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.reasons import Reason
from hourglass.workflow.conditions.waiting import waits_for_condition
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.watching import is_watcher, watches_present
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.streams.actions import holds_calls, is_owed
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


def may_be_decision(definition: WorkflowDefinition, result: bytes) -> bool:
    """Return False if no other execution's delivery can make the result void."""
    return bool(result) and not is_owed(result) and (holds_calls(result) or is_watcher(definition))


def is_monitor(definition: WorkflowDefinition) -> bool:
    """Return True if each execution watches the present state, and so finds again a need that remains."""
    return is_watcher(definition) and any(map(watches_present, definition.phases))


async def call_forwarder(chain: Chain, consumer: Address, view: str, *arguments: object) -> bytes | None:
    """Return the data of a `ResultForwarder`'s view, or None if the call reverts. Raises ChainError."""
    try:
        return await chain.call_latest(
            consumer, load_contract(RESULT_FORWARDER).encode_call(view, *arguments)
        )
    except RevertedError:
        return None


@dataclass(frozen=True, slots=True)
class Decision:
    """A result for a consumer on the source chain. Every coroutine may raise ChainError."""

    chain: Chain
    workflow: RegisteredWorkflow
    arguments: DeliveryArguments
    completed: BlockNumber
    consumer: Address

    async def find_voiding(self, deliveries: Iterable[PastDelivery]) -> PastDelivery | None:
        """Return a delivery for the same need that the operators had not seen, given the deliveries in order."""
        execution_id, index = self.arguments.execution_id, self.arguments.phase_index
        others = [each for each in deliveries if each.execution != execution_id and each.phase == index]
        if not others or not may_be_decision(self.workflow.definition, self.arguments.result):
            return None
        phase, definition = await self._read_phase(execution_id, index), self.workflow.definition
        first_unseen = phase.started_block
        if waits_for_condition(definition.phases[index]):
            if not is_watcher(definition):
                return None  # Only the forwarder can tell which block the handler read.
            first_unseen = BlockNumber(max(first_unseen, self.completed - CERTIFICATION_BLOCKS))
        candidates = [each for each in others if each.block >= first_unseen]
        earlier = [each for each in others if each.block < first_unseen]
        if earlier and await self._was_missed_by_alarm(earlier[-1].block):
            candidates.insert(0, earlier[-1])
        for each in candidates[:MAX_COMPARED]:
            if await self._serves_same_need(each):
                return each
        return None

    async def _was_missed_by_alarm(self, number: BlockNumber) -> bool:
        """Return True if the execution has an alarm whose tick read the state before this block."""
        for index, definition in enumerate(self.workflow.definition.phases):
            if (plan := alarm_plan_of(definition)) is None:
                continue
            stream = await self._read_phase(self.arguments.execution_id, PhaseIndex(index))
            if number <= stream.started_block or not any(stream.result_hash):
                continue  # No tick reads a block before the start.
            if (time := await self._read_alarm_time(index, stream)) and (
                block := await self.chain.block(number)
            ):
                return block.timestamp > time - read_delay_s(max(plan.depth, 1))
        return False

    async def _read_alarm_time(self, index: int, stream: PhaseView) -> int:
        read, size = (
            partial(self.chain.execution_events, self.arguments.execution_id),
            sparse_search_range_size(),
        )
        ranges = read_in_ranges(read, stream.started_block, self.completed, newest_first=True, size=size)
        async for _, events in ranges:
            for event in (logged.event for logged in events):
                if isinstance(event, PhaseCompleted) and event.phase_index == index:
                    return decode_found(event.result).time
        return 0

    async def _serves_same_need(self, other: PastDelivery) -> bool:
        workflow, definition = self.workflow, self.workflow.definition
        result_hash = (await self._read_phase(other.execution, other.phase)).result_hash
        if result_hash == keccak(b"") or not (
            is_monitor(definition) or result_hash == keccak(self.arguments.result)
        ):
            return False
        own = await self._read_execution(self.arguments.execution_id)
        theirs = await self._read_execution(other.execution)
        # A creator who starts two executions by hand means both.
        if own.payload != theirs.payload or own.initiator == workflow.creator:
            return False
        version = await self.chain.workflow(theirs.workflow_id)
        if version is None or (version.creator, version.definition.name) != (
            workflow.creator,
            definition.name,
        ):
            return False
        return is_watcher(definition) or await self._is_pinned_forwarder()

    async def _is_pinned_forwarder(self) -> bool:
        """Return False for a result that only looks like calls, and if each execution is work of its own."""
        call = partial(call_forwarder, self.chain, self.consumer)
        is_forwarder = await call("isAllowed", str(self.consumer), b"") is not None
        return is_forwarder and await call("payloadHash") != bytes(WORD_BYTES)

    async def _read_phase(self, execution_id: ExecutionId, index: PhaseIndex) -> PhaseView:
        if (view := await self.chain.phase(execution_id, index)) is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION, f"The chain has no execution 0x{execution_id.hex()}.")
        return view

    async def _read_execution(self, execution_id: ExecutionId) -> ExecutionView:
        if (view := await self.chain.execution(execution_id)) is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION, f"The chain has no execution 0x{execution_id.hex()}.")
        return view
