"""Verifies the start of an execution that follows earlier ones of its event."""

from dataclasses import dataclass, field

from agent.rules.checks import Rejection
from agent.rules.starting_event_checks import StartingEventChecks
from hourglass.chain.executions.authorization import Accounts, Authorization
from hourglass.chain.executions.resume_plan import Objection, ResumePlan, RetryStart
from hourglass.chain.executions.resuming import MAX_CACHED, Resumes
from hourglass.chain.executions.retries import (
    find_first_execution,
    objection_to_age,
    trace_retries,
    was_start_paid,
)
from hourglass.chain.port import ExecutionView
from hourglass.common.bounded_cache import BoundedCache
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.starting_event import EventPosition, StartingEvent, max_start_delay_s

NOT_A_RETRIER = Rejection(
    Reason.START_UNAUTHORIZED,
    "A retry needs a schedule that the creator trusts, and a start by its owner or a listed aggregator.",
)


@dataclass(slots=True)
class RetryChecks:
    """Extends `StartingEventChecks` to a retry or an owner's restart, which is as timely as the first execution."""

    events: StartingEventChecks
    authorization: Authorization
    _resumes: Resumes | None = field(init=False)
    _paid: BoundedCache[object, bool] = field(default_factory=lambda: BoundedCache(MAX_CACHED))

    def __post_init__(self) -> None:
        accounts = self.authorization.accounts
        self._resumes = None if accounts is None else Resumes(self.events.chain, accounts)

    async def check(
        self,
        version: RegisteredWorkflow,
        execution: ExecutionView,
        event: StartingEvent,
        at: EventPosition,
        head: BlockNumber,
    ) -> ResumePlan | Rejection | None:
        """Return a rejection unless the execution may act on its event, and a plan for a retry. Raises ChainError."""
        chain, accounts = self.events.chain, self.authorization.accounts
        original, retried = await trace_retries(chain, event)
        root = retried[-1] if retried else execution
        rejection = await self.events.check(root.execution_id, original, at.block, head)
        if rejection is None and not retried:
            return None
        if rejection and execution.started_at - at.time > max_start_delay_s(event.topics, is_owed=True):
            return rejection  # The age bounds the search for the first execution.
        if accounts is None or self._resumes is None:
            return rejection or Rejection(Reason.STARTERS_UNKNOWN, "The execution is a retry.")
        start = await self._read_start(accounts, version, execution, event)
        if start is None or not (start.is_by_owner or retried):
            return rejection or NOT_A_RETRIER
        plan, has_calls = None, False
        if retried:
            # Each schedule would retry the execution once.
            if retried[0].initiator != execution.initiator:
                detail = f"Execution 0x{retried[0].execution_id.hex()} has another schedule."
                return Rejection(Reason.START_UNAUTHORIZED, detail)
            resume = await self._resumes.judge(retried[::-1], version, start, await chain.head())
            if isinstance(resume, Objection):
                return Rejection(Reason.START_UNAUTHORIZED, resume.detail)
            plan, has_calls = resume.plan, resume.has_calls
        first = await find_first_execution(chain, root, original, at)
        if rejection := await self.events.check(first.execution_id, original, at.block, head):
            return rejection
        is_half_done = bool(plan and plan.kept) if start.is_by_owner else has_calls
        detail = await objection_to_age(
            chain, first, event, at.time, start, version, is_half_done=is_half_done
        )
        return Rejection(Reason.EVENT_TOO_OLD, detail) if detail else plan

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
