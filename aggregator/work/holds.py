"""Reads what the timeout job needs to know before it withholds a timeout."""

from aggregator.sources.phases import PhaseSource
from aggregator.work.phases import OpenAttempt
from aggregator.work.timeouts import Hold
from hourglass.certificate.certification import AnyTable
from hourglass.chain.port import Chain
from hourglass.chain.tables.acceptance import LATEST, TableCheck, TableId
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.stored_waits import is_open_ended_wait, wait_of
from hourglass.workflow.conditions.trigger_conditions import ResultDelivered, leaves_of
from hourglass.workflow.conditions.waiting import is_awaited
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.holding import hold_until, may_hold
from hourglass.workflow.identifiers import OperatorSetId, ReferenceTimestamp


async def find_hold(source: PhaseSource, attempt: OpenAttempt) -> Hold | None:
    """Return the hold for an attempt that an outage has ended, or None if it gets none. Raises ChainError."""
    started = attempt.work.started
    known = source.history.executions.get(started.execution_id)
    # Under overload most attempts end here, without a request.
    if known is not None and (workflow := source.known_workflow(known.workflow_id)) is not None:
        has_results = any(phase.completed for phase in known.phases.values())
        if not may_hold(workflow.definition, started, known.payload, has_results):
            return None
    if (execution := await source.chain.execution(started.execution_id)) is None:
        raise ChainError(
            Reason.ENDPOINT_LAGS, f"The endpoint lacks execution 0x{started.execution_id.hex()}."
        )
    workflow = await source.workflow(execution.workflow_id)
    has_results = (
        bool(execution.resolved) if known is None else any(each.completed for each in known.phases.values())
    )
    if not may_hold(workflow.definition, started, execution.payload, has_results):
        return None
    until = hold_until(workflow.definition, started, execution.started_at)
    # A third party's executions would otherwise fill this node's memory for free.
    if until <= execution.as_of or not await source.causes.is_sponsored(started.execution_id):
        return None
    if (driver := attempt.driver) is None:
        return Hold(await source.read_context(attempt.work), until)
    terms = driver.session.terms
    return Hold(terms, until, _awaits_source_delivery(terms.phase) and driver.session.is_condition_unmet)


def _awaits_source_delivery(phase: PhaseDefinition) -> bool:
    """Return True if the phase waits only for owed calls on the source chain, whose deliveries this node sees."""
    wait = wait_of(phase)
    if wait is None or not is_open_ended_wait(phase):
        return False
    awaited = [leaf for leaf in leaves_of(wait.condition) if is_awaited(leaf)]
    return all(isinstance(leaf, ResultDelivered) and leaf.chain_id is None for leaf in awaited)


async def read_latest_table(
    chain: Chain, check: TableCheck | None, operator_set: OperatorSetId
) -> AnyTable | None:
    """Return the table that a new attempt would pin, or None if it is unknown. Raises ChainError."""
    facts = None if check is None else await check(TableId(operator_set, LATEST))
    return (
        None if facts is None else await chain.operator_table(operator_set, ReferenceTimestamp(facts.latest))
    )
