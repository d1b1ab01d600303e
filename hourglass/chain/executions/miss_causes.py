"""Reads from the chain why an execution's phases got no result."""

from collections.abc import Sequence
from functools import partial

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import Chain
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.call_marks import is_marked
from hourglass.workflow.conditions.waiting import awaited_conditions
from hourglass.workflow.definition import TriggerMode, WorkflowDefinition
from hourglass.workflow.execution.events import (
    LoggedEvent,
    PhaseCompleted,
    PhaseFailed,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
)
from hourglass.workflow.execution.miss_causes import MissCause, find_stated_cause
from hourglass.workflow.identifiers import Address, BlockNumber, PhaseIndex

RULED_OUT_ERROR = "TriggerNotMet"


async def read_miss_causes(
    chain: Chain, definition: WorkflowDefinition, events: Sequence[LoggedEvent]
) -> dict[PhaseIndex, MissCause]:
    """Return a cause for each phase that failed, or was skipped at a deadline. Raises ChainError.

    `events` are all events of one execution, in order. Only a missed deadline costs a request.
    """
    last_events: dict[PhaseIndex, LoggedEvent] = {}
    started: set[PhaseIndex] = set()
    for logged in events:
        event = logged.event
        if isinstance(event, PhaseStarted):
            started.add(event.phase_index)
        if isinstance(event, PhaseStarted | PhaseCompleted | PhaseFailed | PhaseSkipped | PhaseTimedOut):
            last_events[event.phase_index] = logged
    causes: dict[PhaseIndex, MissCause] = {}
    for index, logged in last_events.items():
        match logged.event:
            case PhaseFailed(error=error):
                causes[index] = MissCause.UNMET if error.startswith(RULED_OUT_ERROR) else MissCause.OUTAGE
            case PhaseTimedOut():
                causes[index] = await read_stated_cause(chain, logged) or _assume_cause(definition, index)
            case PhaseSkipped() if index in started:
                causes[index] = await read_stated_cause(chain, logged) or MissCause.UNMET
    return causes


def _assume_cause(definition: WorkflowDefinition, index: PhaseIndex) -> MissCause:
    """Return the cause of a timeout that states none, as that of a third party or an earlier release's aggregator."""
    if not is_marked(definition):
        return MissCause.FAILURE  # Those aggregators gave up after misses of any kind, and that must stay so.
    # Whoever gains from a longer wait must not get one by sending the timeout first.
    phase = definition.phases[index]
    is_limited_wait = phase.options.trigger_mode is TriggerMode.SOURCE or awaited_conditions(
        phase.trigger_condition
    )
    return MissCause.UNMET if is_limited_wait else MissCause.OUTAGE


async def read_stated_cause(chain: Chain, logged: LoggedEvent) -> MissCause | None:
    """Return the cause that an aggregator stated in the transaction of a timeout or a skip. Raises ChainError."""
    transaction = await chain.mined_transaction(logged.tx_hash)
    if transaction is None:
        detail = f"The RPC endpoint does not have transaction 0x{logged.tx_hash.hex()}."
        raise ChainError(Reason.ENDPOINT_LAGS, detail)
    cause = find_stated_cause(transaction.data)
    if cause is None or not await _may_be_aggregator(chain, Address.parse(transaction.sender), logged.block):
        return None
    return cause


async def _may_be_aggregator(chain: Chain, sender: Address, block: BlockNumber) -> bool:
    """Return False if the sender certainly was no listed aggregator in that block.

    After a change of the list, anyone's statement counts, or a change of accounts would revive what was given up.
    """
    listed = await chain.aggregators()
    if not listed or sender in listed:
        return True
    topics = (load_contract("WorkflowStateMachine").event_topic("AggregatorsSet"),)
    read = partial(chain.logs_matching, chain.state_machine, topics)
    async for _, changes in search_in_ranges(read, block, (await chain.head()).number):
        if changes:
            return True
    return False
