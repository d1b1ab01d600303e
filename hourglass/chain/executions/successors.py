"""Tells whether an execution's schedule would start its event again."""

from hourglass.chain.executions.authorization import Accounts
from hourglass.chain.executions.starting_event import find_starting_event
from hourglass.chain.port import Chain, ExecutionView
from hourglass.workflow.starting_event import decode_event_payload


async def may_get_successor(chain: Chain, accounts: Accounts | None, execution: ExecutionView) -> bool:
    """Return True if a schedule has started the execution for an event, and has run ever since. Raises ChainError."""
    schedule = execution.initiator
    claimed = decode_event_payload(execution.payload)
    if accounts is None or claimed is None or await accounts.owner_of(schedule) == schedule:
        return False
    since = await chain.schedule_start_block(schedule, await chain.head())
    if since is None or not await accounts.is_running(schedule):
        return False
    located = await find_starting_event(chain, claimed)
    return located is not None and since <= located[1]
