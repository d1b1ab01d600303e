"""Runs handlers in the test's own process, so that a debugger can reach them."""

import asyncio
from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeVar

from agent.performers import python_worker
from agent.performers.port import Reduction, Work
from agent.performers.python import request_of
from hourglass.certificate.slots import ContractKind
from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.chain_reads import ChainSource, SeenEvent, pack_event
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.trigger_conditions import Condition
from hourglass.workflow.trigger_encoding import decode_filtered, encode_filtered

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class DirectPerformer:
    """Performer that runs a test's handlers in the current process, without a sandbox."""

    workflows: Mapping[bytes, Workflow]

    async def perform(self, work: Work, timeout_s: float) -> bytes:
        """Run the handler of the phase or task."""
        if work.kind is ContractKind.TASK:
            return await _within(timeout_s, python_worker.perform_task(self._for_tasks(), request_of(work)))
        workflow = self._workflow(work.definition_hash)
        return await _within(timeout_s, python_worker.perform(workflow, request_of(work), _source(work)))

    async def watch(self, work: Work, timeout_s: float) -> list[bytes] | None:
        """Run the phase's `watch`."""
        workflow = self._workflow(work.definition_hash)
        return await _within(timeout_s, python_worker.watch(workflow, request_of(work), _source(work)))

    def look_every_s(self, definition: bytes, phase_index: PhaseIndex) -> int | None:
        """Return the phase's polling interval in seconds, or None if it is unset or the workflow is unknown."""
        workflow = self.workflows.get(definition)
        return None if workflow is None else workflow.phases[phase_index].look_every_s

    async def condition(self, work: Work, timeout_s: float) -> Condition:
        """Run the phase's `when`."""
        workflow = self._workflow(work.definition_hash)
        try:
            condition = await _within(
                timeout_s, python_worker.condition(workflow, request_of(work), _source(work))
            )
            return decode_filtered(*encode_filtered(condition), [index for index, _ in work.results])
        except DefinitionError as error:
            raise HandlerError(error.reason, error.detail) from error

    async def first_accepted(
        self, work: Work, place: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Return the index of the first event that the condition's `where` filter accepts, or None."""
        request = request_of(work) | {"place": place, "events": [pack_event(event) for event in events]}
        return await python_worker.accept(self._workflow(work.definition_hash), request, _source(work))

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Run the phase's reducer."""
        request = {"phase": reduction.phase_index, "observations": reduction.observations}
        return python_worker.reduce(self._workflow(reduction.definition_hash), request)

    def _for_tasks(self) -> Workflow:
        for workflow in self.workflows.values():
            if workflow.task_handler is not None:
                return workflow
        raise HandlerError(Reason.UNKNOWN_WORKFLOW)

    def _workflow(self, definition: bytes) -> Workflow:
        if definition not in self.workflows:
            raise HandlerError(Reason.UNKNOWN_WORKFLOW)
        return self.workflows[definition]


async def _within(timeout_s: float, code: Awaitable[T]) -> T:
    try:
        async with asyncio.timeout(timeout_s):
            return await code
    except TimeoutError as error:
        raise HandlerError(Reason.HANDLER_TIMED_OUT) from error


def _source(work: Work) -> ChainSource | None:
    return None if work.chain is None else work.chain.source
