"""Checks an execution that a schedule's owner started for an event that already had one."""

from dataclasses import dataclass

from agent.rules.checks import Rejection
from agent.rules.starting_event_checks import StartingEventChecks
from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.retries import (
    completed_phases,
    find_first_execution,
    objection_to_age,
    objection_to_retry,
    trace_retries,
)
from hourglass.chain.port import ExecutionView
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber
from hourglass.workflow.starting_event import EventPosition, StartingEvent, max_start_delay_s


@dataclass(frozen=True, slots=True)
class RetryChecks:
    """Extends `StartingEventChecks` to an owner's retry, which is as timely as its event's first execution."""

    events: StartingEventChecks
    authorization: Authorization

    async def check(
        self,
        creator: Address,
        execution: ExecutionView,
        event: StartingEvent,
        at: EventPosition,
        head: BlockNumber,
    ) -> Rejection | None:
        """Return None if the execution may act on the event in its payload. Raises ChainError."""
        chain, accounts, schedule = self.events.chain, self.authorization.accounts, execution.initiator
        original, retried = await trace_retries(chain, event)
        root = retried[-1] if retried else execution
        rejection = await self.events.check(root.execution_id, original, at.block, head)
        if rejection is None and not retried:
            return None
        age_s = execution.started_at - at.time
        if rejection and age_s > max_start_delay_s(event.topics, is_retry=True):
            return rejection  # The age bounds the search for the first execution.
        if accounts is None:
            return rejection or Rejection(Reason.STARTERS_UNKNOWN, "The execution is a retry.")
        owner = await accounts.owner_of(schedule)
        if not (
            owner != schedule
            and await self.authorization.acts_for_creator(creator, schedule)
            and await accounts.event_starter(schedule, event) == owner
        ):
            detail = "Only the owner of a schedule that the creator trusts may start a retry."
            return rejection or Rejection(Reason.START_UNAUTHORIZED, detail)
        # No earlier check is relied on, because the creator can register a version whose quorum checks nothing.
        if objection := await objection_to_retry(chain, retried, accounts.find_consumed):
            return Rejection(Reason.START_UNAUTHORIZED, objection)
        for failed in retried:
            # Without a result it can also be restarted, and another schedule can retry its own executions too.
            if failed.initiator != schedule or not await completed_phases(chain, failed):
                detail = f"Execution 0x{failed.execution_id.hex()} has no result, or another schedule."
                return Rejection(Reason.START_UNAUTHORIZED, detail)
        first = await find_first_execution(chain, root, original, at)
        if rejection := await self.events.check(first.execution_id, original, at.block, head):
            return rejection
        version = await fetch_execution_workflow(chain, execution.execution_id)
        detail = await objection_to_age(chain, first, event, age_s, version)
        return Rejection(Reason.EVENT_TOO_OLD, detail) if detail else None
