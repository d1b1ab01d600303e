"""Reads what the timeout job needs to know before it withholds a timeout."""

from aggregator.sources.phases import PhaseSource
from aggregator.work.delivery_waits import DeliveryWait
from aggregator.work.phases import OpenAttempt
from aggregator.work.roll_call import LatestTable, ReadLatestTable
from aggregator.work.timeouts import Hold
from hourglass.chain.executions.successors import may_get_successor
from hourglass.chain.port import Chain
from hourglass.chain.tables.acceptance import LATEST, TableCheck, TableId
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.holding import earliest_timeout, hold_until, may_hold
from hourglass.workflow.identifiers import OperatorSetId, ReferenceTimestamp


async def find_hold(source: PhaseSource, read_latest: ReadLatestTable, attempt: OpenAttempt) -> Hold | None:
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
        bool(execution.resolved)
        if known is None
        else any(phase_state.completed for phase_state in known.phases.values())
    )
    if not may_hold(workflow.definition, started, execution.payload, has_results):
        return None
    until = hold_until(workflow.definition, started, execution.started_at)
    # A third party's executions would otherwise fill this node's memory for free.
    if until <= execution.as_of or not await source.causes.is_sponsored(started.execution_id):
        return None
    if attempt.driver is not None:
        terms = attempt.driver.session.terms
    else:
        # A hold can outlast the state from which the attempt's own table is built.
        latest = await read_latest(started.operator_set)
        terms = await source.read_context(attempt.work, None if latest is None else latest.table)
    accounts = source.initiators
    definition = workflow.definition
    if accounts is not None:
        wait = DeliveryWait(source.chain, accounts, definition, execution, terms)
        if await wait.is_pending():
            return Hold(terms, until, awaits_delivery=wait.is_pending)
    not_before = earliest_timeout(definition, started)
    if not_before and await may_get_successor(source.chain, accounts, execution):
        not_before = 0
    return Hold(terms, until, not_before)


async def read_latest_table(
    chain: Chain, check: TableCheck | None, operator_set: OperatorSetId
) -> LatestTable | None:
    """Return the table that a new attempt would pin, or None if it is unknown. Raises ChainError."""
    if check is None or (facts := await check(TableId(operator_set, LATEST))) is None:
        return None
    return LatestTable(await chain.operator_table(operator_set, ReferenceTimestamp(facts.latest)), facts)
