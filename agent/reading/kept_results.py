"""Gives a retry's conditions and handlers the results and deliveries that it has kept from earlier executions."""

from dataclasses import dataclass, replace
from typing import Protocol

from agent.reading.other_chains import OtherChains
from agent.rules.checks import ChainSnapshot, Rejection
from hourglass.chain.executions.kept_authority import Judges, objection_to_sources
from hourglass.chain.executions.resume_plan import ResumePlan, list_ancestors
from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.phases import PLANS
from messages.types import PhaseRequest


class RemoteDeliveries(Protocol):
    """A view of deliveries on destination chains."""

    async def is_delivered(
        self, chain_id: ChainId, workflow_id: WorkflowId, execution_id: ExecutionId, phase_index: PhaseIndex
    ) -> bool:
        """Return True if the phase's result was delivered to the consumer on that chain. Raises ChainError."""
        ...


@dataclass(frozen=True, slots=True)
class KeptDeliveries:
    """Lets a wait for a kept phase's delivery on a destination chain end only with that of the original result."""

    plan: ResumePlan
    destinations: RemoteDeliveries

    async def is_delivered(
        self, chain_id: ChainId, workflow_id: WorkflowId, execution_id: ExecutionId, phase_index: PhaseIndex
    ) -> bool:
        """Return True if the result, or the calls for which it stands, were delivered. Raises ChainError."""
        if (kept := self.plan.kept_at(phase_index)) is not None and kept.has_calls:
            workflow_id = kept.execution.workflow.workflow_id
            (execution_id, phase_index) = kept.key
        return await self.destinations.is_delivered(chain_id, workflow_id, execution_id, phase_index)


async def restore_inputs(request: PhaseRequest, snapshot: ChainSnapshot, chain: Chain) -> PhaseRequest:
    """Return a verified request with the original calls of kept phases, for the workflow's code.

    Raises ChainError if a kept phase before this one has ended without its result. The chain may then have taken a
    branch that contradicts the kept results.
    """
    if (plan := snapshot.plan) is None:
        return request
    definition = plan.workflow.definition
    results = list[tuple[PhaseIndex, bytes | None]]()
    for index, result in request.dependency_results:
        kept = plan.kept_at(index)
        if (kept is not None and result != kept.signed) or (plan.is_barred(index) and result is not None):
            raise _departure_error(plan, index)
        # The operators that certified a result have made this check for the phases before it.
        for ancestor in sorted(list_ancestors(definition, index)) if result is None else ():
            if plan.kept_at(ancestor) and not await _has_result(chain, request, plan, ancestor):
                raise (
                    ChainError(Reason.NOT_AHEAD)
                    if snapshot.is_speculative
                    else _departure_error(plan, ancestor)
                )
        results.append((index, result if kept is None else kept.value))
    return replace(request, dependency_results=tuple(results))


def find_kept_value(snapshot: ChainSnapshot, index: PhaseIndex) -> bytes | None:
    """Return what stands in for the value of a kept phase's handler, or None if the handler must run."""
    if (kept := snapshot.find_kept_result(index)) is None:
        return None
    # A reducer's result can be longer than an observation. Nothing is reduced, so any value serves.
    is_too_long = PLANS[snapshot.phase.phase_type].observes and len(kept) > snapshot.observation_limit
    return keccak(kept) if is_too_long else kept


async def check_destination_policy(
    plan: ResumePlan, chain_id: int, consumer: Address, chains: OtherChains
) -> Rejection | None:
    """Reject a report that builds on kept results which its consumer would reject. Raises ChainError."""
    if not (sources := plan.list_sources()):
        return None
    if chain_id not in chains:
        detail = (
            f"The execution keeps earlier results, and chain {chain_id}, whose guard and policy must accept them, is "
            "not listed in the agent's `chains` setting."
        )
        return Rejection(Reason.DELIVERIES_UNKNOWN, detail)
    state = chains[chain_id].state
    head = await state.head()
    # The creator could otherwise deploy a guarded consumer at this address after the check.
    if not await state.code_at(consumer, head):
        return Rejection(Reason.START_UNAUTHORIZED, f"Consumer {consumer} has no code on chain {chain_id}.")
    judges = await Judges.of_consumer(state, consumer, head)
    objection = await objection_to_sources(state, judges, sources, plan.workflow.definition_hash, head)
    return None if objection is None else Rejection(Reason.START_UNAUTHORIZED, objection.detail)


async def _has_result(chain: Chain, request: PhaseRequest, plan: ResumePlan, index: PhaseIndex) -> bool:
    for member in plan.workflow.definition.fallback_chain(index):
        view = await chain.phase(request.slot.execution_id, member)
        if view is not None and view.status is PhaseStatus.COMPLETED:
            return True
    return False


def _departure_error(plan: ResumePlan, index: PhaseIndex) -> ChainError:
    name = plan.workflow.definition.phases[index].name
    return ChainError(
        Reason.RETRY_REFUSED, f"Phase {name!r} has not ended as it did in the earlier execution."
    )
