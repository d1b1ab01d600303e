"""The one list of objections to another execution of an event: a late start, a restart or a retry.

Aggregators, `status`, `workflow retry` and operators all call `Objections.judge`, so none of them can omit a check.
Operators skip only the checks that search logs, whose cost a third party could raise. They check a destination chain
when they sign a report for it, and an upstream execution with the cause of every execution, first ones included.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.executions.automatic_resumes import objection_to_aggregator
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.chain.executions.event_life import MAX_VERSIONS_SINCE_EVENT
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow, versions_back_from
from hourglass.chain.executions.other_starts import ManualRuns, objection_to_followers
from hourglass.chain.executions.resume_plan import Objection, RetryStart
from hourglass.chain.executions.resuming import Resume, ResumeAccounts, Resumes, objection_to_remote_consumers
from hourglass.chain.executions.retries import Repetition, objection_to_age, trace_retries
from hourglass.chain.executions.starting_event import locate_starting_event
from hourglass.chain.port import Block, Chain, ExecutionView
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import EventPosition, StartingEvent, decode_event_payload


@dataclass(frozen=True, slots=True)
class NextExecution:
    """An execution that a schedule would start for an event, or has just started."""

    schedule: Address
    event: StartingEvent
    """The event itself, and not a retry's placeholder."""
    at: EventPosition
    version: RegisteredWorkflow
    start: RetryStart
    """The start's time and sender. A sender other than the schedule's owner must be an allowlisted aggregator."""
    earlier: Sequence[ExecutionView] = ()
    """The event's executions that have results, oldest first."""
    first: ExecutionView | None = None
    """The event's first execution. It matters only to a start by the owner."""


@dataclass(slots=True)
class Objections:
    """Applies `CHECKS`, and caches the facts that are final. Every coroutine may raise ChainError."""

    chain: Chain
    accounts: ResumeAccounts
    searches_logs: bool = True
    may_cancel: bool = False
    """True to judge a running execution as if it had ended now. Nothing may be signed on such a verdict."""
    manual_runs: ManualRuns = field(default_factory=ManualRuns)
    resumes: Resumes = field(init=False)

    def __post_init__(self) -> None:
        self.resumes = Resumes(self.chain, self.accounts, self.may_cancel)

    async def judge(self, execution: NextExecution) -> Resume | Objection:
        """Return what the execution keeps, or why it must not run. A final objection precedes a temporary one."""
        head = await self.chain.head()
        waiting = None
        resume = await self.resumes.plan(execution.earlier, execution.version, execution.start, head)
        if isinstance(resume, Objection):
            return resume
        for check in CHECKS:
            if self.searches_logs or not check.searches_logs:
                objection = await check.apply(_Case(self, execution, resume, head))
                if objection is not None and objection.is_final:
                    return objection
                waiting = waiting or objection
        return waiting or resume

    async def object_to_aggregator(self, execution: NextExecution) -> Objection | None:
        """Return why an aggregator must not start an execution of the latest version, or None.

        An objection to any version since the last result's is final, because the author may have served the event by
        hand while that version was the latest.
        """
        latest = execution.version
        count = 1
        if execution.earlier:
            own = await fetch_execution_workflow(self.chain, execution.earlier[-1].execution_id)
            count += max(0, latest.version - own.version)
        if count > MAX_VERSIONS_SINCE_EVENT:
            return Objection(f"The workflow has had {MAX_VERSIONS_SINCE_EVENT} versions since the execution.")
        waiting = None
        async for version in versions_back_from(self.chain, latest, count):
            verdict = await self.judge(replace(execution, version=version))
            if isinstance(verdict, Objection) and verdict.is_final:
                return verdict
            if isinstance(verdict, Objection) and version is latest:
                waiting = verdict
        return waiting

    async def object_to_automatic_resume(self, last: ExecutionView) -> Objection | None:
        """Return why an aggregator must not follow this execution, which has results, now. Returns None if it may."""
        chain = self.chain
        claimed = decode_event_payload(last.payload)
        original, retried = (None, []) if claimed is None else await trace_retries(chain, claimed)
        if original is None or (located := await locate_starting_event(chain, original)) is None:
            return Objection(f"No event has started execution 0x{last.execution_id.hex()}.")
        own = await fetch_execution_workflow(chain, last.execution_id)
        latest = await chain.latest_workflow(own.creator, own.definition.name) or own
        start = RetryStart((await chain.head()).timestamp, is_by_owner=False)
        return await self.object_to_aggregator(
            NextExecution(last.initiator, *located, latest, start, [*reversed(retried), last])
        )


async def objection_to_automatic_resume(
    chain: Chain, executions: Sequence[ExecutionView], accounts: ResumeAccounts
) -> Objection | None:
    """Return why an aggregator must not resume after these executions with results, or None. Raises ChainError."""
    return await Objections(chain, accounts).object_to_automatic_resume(executions[-1])


async def objection_to_dismissal(
    accounts: ResumeAccounts, version: RegisteredWorkflow, event: StartingEvent
) -> Objection | None:
    """Object if the workflow's creator has given the event up. Raises ChainError."""
    dismissal = dismissal_address(version.definition.name, event.transaction_hash, event.index)
    if not await accounts.is_trusted(version.creator, dismissal):
        return None
    return Objection(
        f"The workflow's creator has dismissed its event, log {event.index} of transaction "
        f"0x{event.transaction_hash.hex()}.",
        remedy="If nobody has served the event by hand, lift the dismissal as the creator with `hourglass admin "
        f"remove-starter {dismissal}`, and retry. Aggregators may then run the event by themselves.",
        reason=Reason.EVENT_DISMISSED,
    )


@dataclass(frozen=True, slots=True)
class _Case:
    judge: Objections
    execution: NextExecution
    resume: Resume
    head: Block


async def _check_dismissal(case: _Case) -> Objection | None:
    return await objection_to_dismissal(case.judge.accounts, case.execution.version, case.execution.event)


async def _check_manual_run(case: _Case) -> Objection | None:
    judge = case.judge
    execution = case.execution
    owner = await judge.accounts.owner_of(execution.schedule)
    if owner == execution.schedule:
        return None  # An account's own execution would count against itself.
    return await judge.manual_runs.object_to(
        judge.chain, execution.version, owner, execution.event, execution.at.block
    )


async def _check_owners_limits(case: _Case) -> Objection | None:
    start = case.execution.start
    resume = case.resume
    if start.is_by_owner or not resume.executions:
        return None
    return objection_to_aggregator(resume.executions, resume.plan, start.time)


async def _check_source_chain(case: _Case) -> Objection | None:
    return await case.judge.resumes.object_to_results(case.resume, case.head)


async def _check_destination_chains(case: _Case) -> Objection | None:
    judge = case.judge
    return await objection_to_remote_consumers(
        judge.chain, case.resume.executions, judge.accounts.find_remotely_consumed
    )


async def _check_followers(case: _Case) -> Objection | None:
    judge = case.judge
    resume = case.resume
    return await objection_to_followers(
        judge.chain, judge.accounts, resume.executions, resume.plan, case.execution.schedule
    )


async def _check_upstream(case: _Case) -> Objection | None:
    authorization = Authorization(case.judge.chain, case.judge.accounts)
    execution = case.execution
    upstream = await authorization.find_unauthorized_upstream(execution.version.creator, execution.event)
    if upstream is None:
        return None
    if upstream.repetition is Repetition.UNDECIDED:
        return Objection(str(upstream), is_final=False, remedy="Retry once that execution has ended.")
    return Objection(str(upstream))


async def _check_age(case: _Case) -> Objection | None:
    execution = case.execution
    resume = case.resume
    start = execution.start
    if case.judge.may_cancel:  # The start is only planned, and is mined in a later second.
        start = start._replace(time=start.time + 1)
    detail = await objection_to_age(
        case.judge.chain,
        execution.first,
        execution.event,
        execution.at.time,
        start,
        execution.version,
        is_half_done=bool(resume.plan.kept) if execution.start.is_by_owner else resume.has_calls,
    )
    return Objection(detail, reason=Reason.EVENT_TOO_OLD) if detail else None


class Check(NamedTuple):
    """One ground for an objection."""

    name: str
    apply: Callable[[_Case], Awaitable[Objection | None]]
    searches_logs: bool = False


CHECKS = (
    Check("dismissal", _check_dismissal),
    Check("manual run", _check_manual_run, searches_logs=True),
    Check("owner's limits", _check_owners_limits),
    Check("source chain", _check_source_chain),
    Check("destination chains", _check_destination_chains, searches_logs=True),
    Check("followers", _check_followers, searches_logs=True),
    Check("upstream", _check_upstream, searches_logs=True),
    Check("age", _check_age),
)
