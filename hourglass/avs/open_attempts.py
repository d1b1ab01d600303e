"""Finds the running phase attempts whose pinned operator table contains an operator."""

from collections.abc import Collection
from dataclasses import dataclass

from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.client import EvmChain
from hourglass.chain.port import PhaseView
from hourglass.errors import ChainError
from hourglass.operations.progress import Progress
from hourglass.operations.releases.history import events_since
from hourglass.reasons import Reason
from hourglass.workflow.events import PhaseStarted
from hourglass.workflow.execution import OPEN, ExecutionStatus
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, OperatorSetId, PhaseIndex
from hourglass.workflow.validation import MAX_TIMEOUT_S

START_EVENTS = "PhaseStarted", "ConditionalTriggerSet"


@dataclass(frozen=True, slots=True)
class OpenAttempt:
    """An attempt that counts the operator's stake until its deadline."""

    execution: ExecutionId
    phase: PhaseIndex
    deadline: ChainTime
    has_quorum_without: bool
    """True if the other operators together can reach the phase's threshold."""


async def find_open_attempts(
    chain: EvmChain, operator: Address, sets: Collection[OperatorSetId], progress: Progress
) -> list[OpenAttempt]:
    """Return the attempts in these sets that count the operator's stake, by deadline. Raises ChainError."""
    now, phases = (await chain.head()).timestamp, set()
    for name in START_EVENTS:
        async for logged in events_since(chain, ChainTime(max(0, now - MAX_TIMEOUT_S)), name, (), progress):
            event = logged.event
            if isinstance(event, PhaseStarted) and event.operator_set in sets and event.deadline >= now:
                phases.add((event.execution_id, event.phase_index))
    attempts = []
    for execution, phase in sorted(phases):
        view = await chain.phase(execution, phase)
        if view is None or view.execution_status is not ExecutionStatus.RUNNING or view.status not in OPEN:
            continue
        if (has_quorum := await _has_quorum_without(chain, view, operator)) is not None:
            attempts.append(OpenAttempt(execution, phase, view.deadline, has_quorum))
    return sorted(attempts, key=lambda attempt: attempt.deadline)


async def _has_quorum_without(chain: EvmChain, view: PhaseView, operator: Address) -> bool | None:
    """Return None if the attempt cannot use the operator's signature."""
    try:
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
    except ChainError as error:
        if error.reason is Reason.TABLE_DISABLED:
            return None
        raise
    if operator not in table.members:
        return None
    others = table.weight_of(table.members - {operator})
    return quorum_reached(others, table.total_weights, view.consensus_threshold)
