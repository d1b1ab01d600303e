"""Finds the running phase attempts of some operator sets, each with the operator table that it has pinned."""

from collections.abc import Collection
from dataclasses import dataclass

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.acceptance import TableId
from hourglass.errors import ChainError
from hourglass.operations.progress import Progress
from hourglass.operations.releases.history import events_since
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.state import OPEN, ExecutionStatus
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
)
from hourglass.workflow.validation import MAX_TIMEOUT_S

START_EVENTS = "PhaseStarted", "ConditionalTriggerSet"


@dataclass(frozen=True, slots=True)
class OpenAttempt:
    """An attempt that counts the stake of its table's operators until its deadline."""

    execution: ExecutionId
    phase: PhaseIndex
    deadline: ChainTime
    table: AnyTable
    threshold: BasisPoints

    def has_quorum_without(self, operators: Collection[Address]) -> bool:
        """Return True if the table's other operators together can reach the phase's threshold."""
        others = self.table.weight_of(self.table.members.difference(operators))
        return quorum_reached(others, self.table.total_weights, self.threshold)


async def find_open_attempts(
    chain: EvmChain, sets: Collection[OperatorSetId], progress: Progress, skipped: Collection[TableId] = ()
) -> list[OpenAttempt]:
    """Return the open attempts in these sets, by deadline. Raises ChainError.

    Attempts with a `skipped` or a disabled table are left out.
    """
    now = (await chain.head()).timestamp
    phases = set()
    for name in START_EVENTS:
        async for logged in events_since(chain, ChainTime(max(0, now - MAX_TIMEOUT_S)), name, (), progress):
            event = logged.event
            if not isinstance(event, PhaseStarted) or event.operator_set not in sets or event.deadline < now:
                continue
            if TableId(event.operator_set, event.reference_timestamp) not in skipped:
                phases.add((event.execution_id, event.phase_index))
    attempts = []
    for execution, phase in sorted(phases):
        view = await chain.phase(execution, phase)
        if view is None or view.execution_status is not ExecutionStatus.RUNNING or view.status not in OPEN:
            continue
        try:
            table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        except ChainError as error:
            if error.reason is Reason.TABLE_DISABLED:
                continue
            raise
        attempts.append(OpenAttempt(execution, phase, view.deadline, table, view.consensus_threshold))
    return sorted(attempts, key=lambda attempt: attempt.deadline)
