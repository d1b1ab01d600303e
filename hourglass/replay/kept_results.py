"""Recognizes the results that a retry has kept from earlier executions. No handler or reducer has computed them again.

A recording does not hold the retry's plan, so a result counts as kept if it repeats an earlier one.
"""

from dataclasses import replace

from hourglass.chain.executions.resume_plan import PastResult, primary_name
from hourglass.chain.executions.resuming import read_past_execution
from hourglass.chain.executions.retries import find_retried
from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak
from hourglass.replay.attempts import RecordedAttempt
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.starting_event import decode_event_payload
from messages.types import PhaseRequest, Proposal, ShortProposal


def is_kept_observation(attempt: RecordedAttempt, result: bytes) -> bool:
    """Return True if a retry's proposal holds only the result, or the hash that stands in for a long one."""
    event = decode_event_payload(attempt.terms.payload)
    if event is None or not event.is_retry or attempt.terms.plan.ticks:
        return False
    messages = (recorded.message for recorded in attempt.messages)
    proposed = (
        {message.value}
        if isinstance(message, ShortProposal)
        else {observation.value for observation in message.observations}
        for message in messages
        if isinstance(message, Proposal | ShortProposal)
    )
    return any(values in ({result}, {keccak(result)}) for values in proposed)


async def find_kept_source(chain: Chain, payload: bytes, name: str, signed: bytes) -> PastResult | None:
    """Return the earlier result for which a retry's result may stand, or None. Raises ChainError."""
    source = None
    for view in await find_retried(chain, payload):
        for result in (await read_past_execution(chain, view)).list_results():
            if result.name == name and result.signed == signed:
                if result.has_calls:
                    return result
                source = result
    return source


async def restore_kept_calls(
    request: PhaseRequest, definition: WorkflowDefinition, chain: Chain
) -> PhaseRequest:
    """Return a request whose dependencies have their original calls, as handlers get them. Raises ChainError."""
    results = []
    for index, result in request.dependency_results:
        name = primary_name(definition, index)
        source = await find_kept_source(chain, request.payload, name, result) if result == b"" else None
        results.append((index, result if source is None else source.value))
    return replace(request, dependency_results=tuple(results))
