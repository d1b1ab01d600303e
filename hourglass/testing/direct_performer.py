"""Runs handlers in the test's own process, so that a debugger can reach them."""

import asyncio
import traceback
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from agent.egress.egress import Egress
from agent.performers import python_worker
from agent.performers.port import PerformerCall, Reduction
from agent.performers.python import build_worker_request
from hourglass.certificate.slots import ContractKind
from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.runtime.remote_reads import RemoteChainSource, serve_chain_read
from hourglass.workflow.authoring.computed_conditions import ConditionCache
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.conditions.trigger_encoding import (
    decode_filtered_condition,
    encode_filtered_condition,
)
from hourglass.workflow.handler.chain_reads import SeenEvent, pack_event
from hourglass.workflow.identifiers import PhaseIndex


@dataclass(frozen=True, slots=True)
class DirectPerformer:
    """Performer that runs a test's handlers in the current process, without a sandbox."""

    workflows: Mapping[bytes, Workflow]
    egress: Egress | None = field(default=None, kw_only=True)
    _conditions: ConditionCache = field(default_factory=ConditionCache, init=False, repr=False, compare=False)
    """Each performer has its own, so that a simulated restart loses it, as that of a worker process does."""

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Run the handler of the phase or task."""
        if work.kind is ContractKind.TASK:
            return await _run_with_timeout(
                timeout_s, python_worker.perform_task(self._task_workflow(), self._request(work, timeout_s))
            )
        python_worker.DROPPED_KEYS.set("")
        value = await self._run(python_worker.perform, work, timeout_s)
        if (dropped := python_worker.DROPPED_KEYS.get()) and work.report_dropped is not None:
            work.report_dropped(dropped)
        return value

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Run the phase's `watch` function, which supplies the value for its trigger condition."""
        return await self._run(python_worker.watch, work, timeout_s)

    def runs_definition(self, definition_hash: bytes) -> bool:
        """Return True if one of the workflows has this definition."""
        return definition_hash in self.workflows

    def poll_interval_s(self, definition: bytes, phase_index: PhaseIndex) -> int | None:
        """Return the phase's polling interval in seconds, or None if it is unset or the workflow is unknown."""
        workflow = self.workflows.get(definition)
        return None if workflow is None else workflow.phases[phase_index].look_every_s

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Run the phase's `when` function and return the trigger condition that it computes."""
        try:
            condition = await self._run(python_worker.compute_condition, work, timeout_s)
            return decode_filtered_condition(
                *encode_filtered_condition(condition), [index for index, _ in work.results]
            )
        except DefinitionError as error:
            raise HandlerError(error.reason, error.detail) from error

    async def find_first_accepted_event(
        self, work: PerformerCall, place: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Return the index of the first event that the condition's `where` filter accepts, or None."""
        request = self._request(work, timeout_s) | {
            "place": place,
            "events": [pack_event(event) for event in events],
        }
        return await python_worker.first_accepted_event(
            self._find_workflow(work.definition_hash), request, _chain_source(work)
        )

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Run the phase's reducer."""
        request = {
            "phase": reduction.phase_index,
            "observations": reduction.observations,
            "quorum": reduction.quorum,
        }
        return python_worker.reduce(self._find_workflow(reduction.definition_hash), request)

    async def _run[T](
        self, function: Callable[..., Awaitable[T]], work: PerformerCall, timeout_s: float
    ) -> T:
        workflow = self._find_workflow(work.definition_hash)
        request = self._request(work, timeout_s)
        with work.outages.explaining_errors():
            return await _run_with_timeout(timeout_s, function(workflow, request, _chain_source(work)))

    def _request(self, work: PerformerCall, timeout_s: float) -> dict[str, Any]:
        request = build_worker_request(work) | {"conditions": self._conditions}
        if (others := _chain_source(work)) is not None:
            request["open_chain"] = others.open_chain
        if self.egress is not None:
            serve = partial(self.egress.serve, deadline=asyncio.get_running_loop().time() + timeout_s)
            request["http"] = work.outages.wrap("http", serve)
        return request

    def _task_workflow(self) -> Workflow:
        for workflow in self.workflows.values():
            if workflow.task_handler is not None:
                return workflow
        raise HandlerError(Reason.UNKNOWN_WORKFLOW)

    def _find_workflow(self, definition: bytes) -> Workflow:
        if definition not in self.workflows:
            raise HandlerError(Reason.UNKNOWN_WORKFLOW)
        return self.workflows[definition]


async def _run_with_timeout[T](timeout_s: float, code: Awaitable[T]) -> T:
    try:
        async with asyncio.timeout(timeout_s):
            return await code
    except python_worker.CodeError as error:
        traceback.print_exception(error.__cause__)
        raise
    except TimeoutError as error:
        raise HandlerError(Reason.HANDLER_TIMED_OUT) from error


def _chain_source(work: PerformerCall) -> RemoteChainSource | None:
    """Return a source that groups calls as a handler's own process does."""
    if work.chain is None:
        return None
    serve = partial(serve_chain_read, work.chain.source, open_chain=work.open_chain)
    return RemoteChainSource(work.outages.wrap("chain", serve))
