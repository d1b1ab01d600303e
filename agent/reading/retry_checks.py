"""Verifies the start of an execution that follows earlier ones of its event."""

from dataclasses import dataclass, field

from agent.rules.checks import Rejection
from agent.rules.starting_event_checks import StartingEventChecks
from hourglass.chain.executions.authorization import Accounts, Authorization
from hourglass.chain.executions.objections import NextExecution, Objections
from hourglass.chain.executions.resume_plan import Objection, ResumePlan, RetryStart
from hourglass.chain.executions.resuming import MAX_CACHED
from hourglass.chain.executions.retries import (
    find_first_execution,
    trace_retries,
    was_start_paid,
)
from hourglass.chain.port import ExecutionView
from hourglass.common.bounded_cache import BoundedCache
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.starting_event import MAX_OWED_AGE_S, EventPosition, StartingEvent

NOT_A_RETRIER = Rejection(
    Reason.START_UNAUTHORIZED,
    "A retry needs a schedule that the creator trusts, and a start by its owner or a listed aggregator.",
)


@dataclass(slots=True)
class RetryChecks:
    """Extends `StartingEventChecks` to a retry or an owner's restart, which is as timely as the first execution."""

    events: StartingEventChecks
    authorization: Authorization
    _objections: Objections | None = field(init=False)
    _paid: BoundedCache[object, bool] = field(default_factory=lambda: BoundedCache(MAX_CACHED))

    def __post_init__(self) -> None:
        accounts = self.authorization.accounts
        self._objections = (
            None if accounts is None else Objections(self.events.chain, accounts, searches_logs=False)
        )

    async def check(
        self,
        version: RegisteredWorkflow,
        execution: ExecutionView,
        event: StartingEvent,
        at: EventPosition,
        head: BlockNumber,
    ) -> ResumePlan | Rejection | None:
        """Return a rejection unless the execution may act on its event, and a plan for a retry. Raises ChainError."""
        chain = self.events.chain
        accounts = self.authorization.accounts
        original, retried = await trace_retries(chain, event)
        root = retried[-1] if retried else execution
        rejection = await self.events.check(root.execution_id, original, at.block, head)
        if rejection is None and not retried:
            return None
        if rejection and execution.started_at - at.time > MAX_OWED_AGE_S:
            return rejection  # The age bounds the search for the first execution.
        if accounts is None or self._objections is None:
            return rejection or Rejection(Reason.STARTERS_UNKNOWN, "The execution is a retry.")
        start = await self._read_start(accounts, version, execution, event)
        if start is None or not (start.is_by_owner or retried):
            return rejection or NOT_A_RETRIER
        # Each schedule would retry the execution once.
        if retried and retried[0].initiator != execution.initiator:
            detail = f"Execution 0x{retried[0].execution_id.hex()} has another schedule."
            return Rejection(Reason.START_UNAUTHORIZED, detail)
        first = await find_first_execution(chain, root, original, at)
        verdict = await self._objections.judge(
            NextExecution(execution.initiator, original, at, version, start, retried[::-1], first)
        )
        if isinstance(verdict, Objection):
            return Rejection(verdict.reason, verdict.detail)
        rejection = await self.events.check(first.execution_id, original, at.block, head)
        return rejection or (verdict.plan if retried else None)

    async def _read_start(
        self, accounts: Accounts, version: RegisteredWorkflow, execution: ExecutionView, event: StartingEvent
    ) -> RetryStart | None:
        """Return the start, if the owner of a trusted schedule or a listed aggregator has made it."""
        schedule = execution.initiator
        owner = await accounts.owner_of(schedule)
        if owner == schedule or not await self.authorization.acts_for_creator(version.creator, schedule):
            return None
        starter = await accounts.event_starter(schedule, event)
        is_allowed = starter == owner or starter in await self.events.chain.aggregators()
        # An aggregator may have changed its account since the start.
        if not is_allowed and not (event.is_retry and await self._was_paid(execution, event)):
            return None
        return RetryStart(execution.started_at, starter == owner)

    async def _was_paid(self, execution: ExecutionView, event: StartingEvent) -> bool:
        key = execution.execution_id, execution.started_at
        if key not in self._paid and await was_start_paid(self.events.chain, execution, event):
            self._paid[key] = True
        return key in self._paid
