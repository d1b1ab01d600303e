"""Describes what a running execution has done, and what a cancellation would leave undone."""

from collections.abc import Iterable

from hourglass.chain.port import ExecutionView
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries, open_deliveries
from hourglass.operations.consumer_lookup import read_consumers
from hourglass.operations.payer import Payer
from hourglass.releases.text import quoted
from hourglass.workflow.call_marks import returns_calls
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.starting_event import decode_event_payload
from hourglass.workflow.streams.actions import holds_calls


async def describe_interruption(payer: Payer, execution_id: ExecutionId) -> str:
    """Return sentences about an execution that has acted or may have, and otherwise an empty string."""
    try:
        view = await payer.chain.execution(execution_id)
        version = None if view is None else await payer.chain.workflow(view.workflow_id)
        if view is None or version is None or not (effects := await _list_effects(payer, view, version)):
            return ""
    except ChainError as error:
        # Old results need old logs, and their absence must not keep the money locked.
        return f"It may have acted, but its results could not be read ({error.reason.code})."
    definition = version.definition
    unfinished = [
        PhaseIndex(index)
        for index in range(view.phase_count)
        if index not in view.resolved and index not in definition.fallbacks
    ]
    undone = [f"Cancelling leaves {_list_names(version, unfinished)} undone."] if unfinished else []
    return " ".join([*effects, *undone])


async def _list_effects(payer: Payer, view: ExecutionView, version: RegisteredWorkflow) -> list[str]:
    effects = []
    if (event := decode_event_payload(view.payload)) is not None and event.is_retry:
        effects.append("It continues an earlier execution of its event, which may have acted.")
    deliveries = await open_deliveries(payer.chain, payer.network.chain)
    if deliveries is None or not view.resolved:
        return effects
    consumers = await read_consumers(payer, version)
    delivered = list[PhaseIndex]()
    certified = list[PhaseIndex]()
    for index in sorted({index for index, _ in consumers}):
        if await _has_deliverable_result(deliveries, view, version, index):
            number = await deliveries.get_execution_number(view.execution_id)
            is_delivered = await deliveries.is_delivered(view.workflow_id, index, number)
            (delivered if is_delivered else certified).append(index)
    if delivered:
        effects.append(f"It has already acted in {_list_names(version, delivered)}.")
    if certified:
        # Deliveries on destination chains are not read.
        effects.append(
            f"It has a result of {_list_names(version, certified)} that may act, or may have acted."
        )
    return effects


async def _has_deliverable_result(
    deliveries: EvmDeliveries, view: ExecutionView, version: RegisteredWorkflow, index: PhaseIndex
) -> bool:
    result = await deliveries.read_phase_result(view.execution_id, index)
    return result is not None and (holds_calls(result) or not returns_calls(version.definition.phases[index]))


def _list_names(version: RegisteredWorkflow, indices: Iterable[PhaseIndex]) -> str:
    return ", ".join(quoted(version.definition.phases[index].name) for index in indices)
