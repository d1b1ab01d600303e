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
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.events import (
    LoggedEvent,
    PhaseCompleted,
    PhaseFailed,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
)
from hourglass.workflow.execution.miss_causes import MissCause, find_stated_cause
from hourglass.workflow.identifiers import Address, PhaseIndex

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
                causes[index] = await _read_cause(chain, logged, _assume_cause(definition, index))
            case PhaseSkipped() if index in started:
                causes[index] = await _read_cause(chain, logged, MissCause.UNMET)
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


async def _read_cause(chain: Chain, logged: LoggedEvent, assumed: MissCause) -> MissCause:
    """Return the cause that an aggregator stated in the transaction of a timeout or a skip, or else the assumed one."""
    transaction = await chain.mined_transaction(logged.tx_hash)
    if transaction is None:
        detail = f"The RPC endpoint does not have transaction 0x{logged.tx_hash.hex()}."
        raise ChainError(Reason.ENDPOINT_LAGS, detail)
    stated = find_stated_cause(transaction.data)
    sender = Address.parse(transaction.sender)
    if stated is None or stated is assumed:
        return assumed
    listed = await chain.aggregators()
    # This saves a search for most timeouts. An account's later listing must not reopen a wait, though.
    if sender in listed and assumed is not MissCause.UNMET:
        return stated
    listed_then = await _read_list_at(chain, logged, listed)
    return stated if not listed_then or sender in listed_then else assumed


async def _read_list_at(chain: Chain, logged: LoggedEvent, current: Sequence[Address]) -> Sequence[Address]:
    """Return the aggregators that were listed when an event was logged. An empty list admits anyone."""
    topics = (load_contract("WorkflowStateMachine").event_topic("AggregatorsSet"),)
    read = partial(chain.logs_matching, chain.state_machine, topics)
    position = (logged.block, logged.log_index)
    async for _, changes in search_in_ranges(read, logged.block, (await chain.head()).number):
        if any((change.block, change.log_index) > position for change in changes):
            break
    else:
        return current
    async for _, changes in search_in_ranges(
        read, await chain.start_block(), logged.block, newest_first=True
    ):
        for change in reversed(changes):
            if (change.block, change.log_index) < position:
                return [Address.parse(account) for account in abi.decode(("address[]",), change.data)[0]]
    # The state machine logs its first list when it is deployed.
    raise ChainError(
        Reason.ENDPOINT_LAGS, f"The endpoint lacks the aggregators' list of block {logged.block}."
    )
