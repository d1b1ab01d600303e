"""Decides whether a retry may continue an event whose earlier executions have results.

These rules ensure that no key can repeat an action. The `objections` module applies them for every node and command.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

from hourglass.chain.executions.execution_workflow import fetch_execution_workflow, versions_back_from
from hourglass.chain.executions.kept_authority import (
    Judges,
    may_accept,
    objection_to_sources,
    read_guard,
    read_policy,
    read_resumed_at,
)
from hourglass.chain.executions.other_starts import (
    ScheduleOwners,
)
from hourglass.chain.executions.past_consumers import DeliveryRecords, PastConsumers, find_forwarders
from hourglass.chain.executions.results import read_final_phases, read_phase_result
from hourglass.chain.executions.resume_plan import Objection as Objection
from hourglass.chain.executions.resume_plan import (
    PastExecution,
    PastResult,
    ResultKey,
    ResumePlan,
    RetryStart,
    plan_resume,
    primary_name,
    primary_of,
)
from hourglass.chain.executions.retries import (
    MAX_VERSIONS,
    VersionPhase,
    find_remotely_consumed,
    find_retried,
)
from hourglass.chain.port import Block, Chain, ExecutionView
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.call_marks import returns_calls
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.starting_event import StartingEvent, decode_event_payload

MAX_CACHED = 128
"""Maximum number of retries whose plan is cached. A plan holds the results of all earlier executions."""

Versions = Mapping[WorkflowId, RegisteredWorkflow]
Consumers = Mapping[VersionPhase, set[Address]]
Places = Sequence[tuple[VersionPhase, PastResult]]


class ResumeAccounts(DeliveryRecords, ScheduleOwners, Protocol):
    """The facts about schedules and deliveries that a retry depends on. Every method may raise ChainError."""

    async def is_running(self, schedule: Address) -> bool:
        """Return True unless the schedule is paused or has ended."""
        ...

    async def event_starter(self, schedule: Address, event: StartingEvent) -> Address | None:
        """Return the account that last started the schedule for this event, or None if it is not an event schedule."""
        ...

    async def is_trusted(self, creator: Address, account: Address) -> bool:
        """Return True if the creator has authorized the account with `Deliveries.setStarter`."""
        ...

    async def find_remotely_consumed(self, phases: Sequence[VersionPhase]) -> Collection[VersionPhase]:
        """Return those phases of one workflow's versions, latest first, that have had a consumer on another chain."""
        ...


@dataclass(frozen=True, slots=True)
class Resume:
    """A retry's plan, with the executions from which it follows."""

    plan: ResumePlan
    executions: Sequence[PastExecution]
    guard: Address | None = None
    """The source chain's guard."""

    @property
    def has_calls(self) -> bool:
        """True if an earlier execution has returned calls."""
        return any(result.has_calls for earlier in self.executions for result in earlier.list_results())


@dataclass(slots=True)
class Resumes:
    """Judges retries, and caches the facts that are final. Every coroutine may raise ChainError."""

    chain: Chain
    accounts: ResumeAccounts
    may_cancel: bool = False
    """True to judge a running execution as if it were cancelled now. Nothing may be signed on such a verdict."""
    _consumers: PastConsumers = field(init=False)
    _plans: BoundedCache[object, Resume | Objection] = field(default_factory=lambda: BoundedCache(MAX_CACHED))
    _numbers: BoundedCache[ExecutionId, int] = field(default_factory=lambda: BoundedCache(MAX_CACHED))

    def __post_init__(self) -> None:
        self._consumers = PastConsumers(self.chain, self.accounts)

    async def plan(
        self,
        executions: Sequence[ExecutionView],
        version: RegisteredWorkflow,
        start: RetryStart,
        head: Block,
    ) -> Resume | Objection:
        """Return what a retry keeps, or why no plan exists.

        Args:
            executions: The executions with results that the retry follows, oldest first.
            version: The retry's version.
            start: The retry's start.
            head: The latest block.
        """
        if not executions:
            return Resume(ResumePlan(version), ())
        for execution in () if self.may_cancel else executions:
            if execution.status is ExecutionStatus.RUNNING:
                return Objection(
                    f"Execution 0x{execution.execution_id.hex()} of the event is still running.", False
                )
        if version.version > MAX_VERSIONS:
            return Objection(f"No version after {MAX_VERSIONS} continues an execution.")
        return await self._find_plan(executions, version, start, head)

    async def object_to_results(self, resume: Resume, head: Block) -> Objection | None:
        """Object if the source chain's consumers could act twice, or would reject or still await an earlier result."""
        if not resume.executions:
            return None
        version = resume.plan.workflow
        versions = [earlier async for earlier in versions_back_from(self.chain, version, MAX_VERSIONS)]
        places = list_places(resume.executions, versions, resume.plan)
        # Any consumer may act on what is decided from a kept result.
        phases = _list_phases(versions) if resume.plan.kept else [phase for phase, _ in places]
        by_id = {earlier.workflow_id: earlier for earlier in versions}
        consumers = await self._consumers.find(by_id, list(dict.fromkeys(phases)))
        if objection := await self._object_to_consumers(resume.plan, places, by_id, consumers):
            return objection
        objections = [
            await self._object_to_sources(resume.plan, by_id, consumers, resume.guard, head),
            await self._object_to_undelivered(resume.plan, head),
        ]
        return max(filter(None, objections), key=lambda objection: objection.is_final, default=None)

    async def find_sources(self, retry: ExecutionView, head: Block) -> Sequence[PastExecution] | Objection:
        """Return the executions from which a retry keeps results."""
        executions = await find_retried(self.chain, retry.payload)
        version = await fetch_execution_workflow(self.chain, retry.execution_id)
        resume = await self._find_plan(executions[::-1], version, await self._read_start(retry), head)
        return resume if isinstance(resume, Objection) else resume.plan.list_sources()

    async def _find_plan(
        self,
        views: Sequence[ExecutionView],
        version: RegisteredWorkflow,
        start: RetryStart,
        head: Block,
    ) -> Resume | Objection:
        guard = await read_guard(self.chain, self.accounts.deliveries_address, head)
        resumed_at = 0 if guard is None else await read_resumed_at(self.chain, guard, head)
        ends = tuple((view.execution_id, view.status, view.resolved) for view in views)
        key = ends, start, version.workflow_id, version.definition_hash, resumed_at
        if (resume := self._plans.get(key)) is None:
            resume = await self._read_plan(views, version, start, resumed_at, head)
            self._plans.put_most_recent(key, resume)
        return resume if isinstance(resume, Objection) else replace(resume, guard=guard)

    async def _read_plan(
        self,
        views: Sequence[ExecutionView],
        version: RegisteredWorkflow,
        start: RetryStart,
        resumed_at: int,
        head: Block,
    ) -> Resume | Objection:
        if head.timestamp < start.time:
            raise ChainError(Reason.ENDPOINT_LAGS, "The endpoint's head block precedes the retry's start.")
        executions = [await read_past_execution(self.chain, view) for view in views]
        schedule = views[-1].initiator
        for execution in executions:
            # Without a result it can also be restarted, and another schedule can retry its own executions too.
            if execution.view.initiator != schedule or not execution.results:
                return Objection(f"{execution.label} has no result, or another schedule.")
        starts = [*[await self._read_start(view) for view in views[1:]], start]
        owner_time = max((retry.time for retry in starts if retry.is_by_owner), default=0)
        undelivered = set[ResultKey]()
        for result in (result for earlier in executions for result in earlier.list_results()):
            if await self._has_expired_undelivered(result, owner_time, head):
                undelivered.add(result.key)
        # No earlier verdict is relied on, because the creator can register a version whose quorum checks nothing.
        plan = plan_resume(executions, starts, version, undelivered, resumed_at)
        return plan if isinstance(plan, Objection) else Resume(plan, executions)

    async def _read_start(self, retry: ExecutionView) -> RetryStart:
        event = decode_event_payload(retry.payload)
        schedule = retry.initiator
        starter = event and await self.accounts.event_starter(schedule, event)
        return RetryStart(retry.started_at, starter == await self.accounts.owner_of(schedule))

    async def _has_expired_undelivered(self, result: PastResult, time: int, head: Block) -> bool:
        """Return True if calls can never act. `head` is at `time` or later, so no delivery can follow it."""
        expires_at = result.expires_at
        if expires_at is None or expires_at >= time or not result.acts_on(self.chain.chain_id):
            return False
        return not await self._is_delivered(result, head)

    async def _is_delivered(self, result: PastResult, head: Block) -> bool:
        execution_id = result.key[0]
        if (number := self._numbers.get(execution_id)) is None:
            number = self._numbers[execution_id] = await self.accounts.get_execution_number(execution_id)
        phase = result.execution.workflow.workflow_id, result.index
        return await self.accounts.is_delivered_at(phase, number, head)

    async def _object_to_consumers(
        self, plan: ResumePlan, places: Places, by_id: Versions, consumers: Consumers
    ) -> Objection | None:
        """Object if a consumer could act on a phase's result a second time. Only a forwarder ignores an empty one."""
        forwarders = await find_forwarders(self.chain, _list_accounts(consumers))
        for phase, result in places:
            if phase not in consumers:
                continue
            # A value's own consumer may only look like a forwarder. That of a former phase in its place is one.
            is_own = primary_name(by_id[phase[0]].definition, phase[1]) == result.name
            if (result.signed and is_own) or not set() < consumers[phase] <= forwarders:
                return _consumed_objection(result)
        served = {result.name for phase, result in places if phase in consumers}
        if unserved := set(plan.expired) - served:
            # Its forwarder may use a `Deliveries` contract that this node does not read.
            return Objection(
                f"Phase {min(unserved)!r} has had no consumer that shows its calls as undelivered."
            )
        return None

    async def _object_to_sources(
        self, plan: ResumePlan, by_id: Versions, consumers: Consumers, guard: Address | None, head: Block
    ) -> Objection | None:
        """Object if any consumer on the source chain, past or present, would reject a kept result's execution."""
        if not (sources := plan.list_sources()):
            return None
        chain = self.chain
        own = plan.workflow.definition_hash
        policies = set[Address]()
        if any(source.workflow.definition_hash != own for source in sources):
            for policy in {await read_policy(chain, account, head) for account in _list_accounts(consumers)}:
                if policy is not None and await may_accept(
                    chain, policy, sources[0].view.initiator, own, head
                ):
                    policies.add(policy)
        # A new consumer rejects every execution from before its deployment, which withdraws nothing.
        last = max(source.workflow.version for source in sources)
        earlier = {
            phase: accounts for phase, accounts in consumers.items() if by_id[phase[0]].version <= last
        }
        judges = Judges(_list_accounts(earlier), sorted(policies), [guard] if guard else [])
        return await objection_to_sources(chain, judges, sources, own, head)

    async def _object_to_undelivered(self, plan: ResumePlan, head: Block) -> Objection | None:
        """Object while the delivery of an empty result would end a wait for calls that have not acted."""
        waiting = None
        for result in plan.list_awaited_calls(self.chain.chain_id):
            if await self._is_delivered(result, head):
                continue
            label = f"0x{result.key[0].hex()}"
            subject = f"A later phase waits for the calls of phase {result.name!r} in execution {label}"
            if result.expires_at is not None and result.expires_at < head.timestamp:
                return Objection(f"{subject}, which have expired undelivered.")
            remedy = f"Retry once they are delivered. `hourglass why {label}` shows what holds them up."
            waiting = waiting or Objection(f"{subject}, which are not delivered yet.", False, remedy)
        return waiting


async def read_past_execution(chain: Chain, view: ExecutionView) -> PastExecution:
    """Read an execution's phases and results. Raises ChainError."""
    workflow = await fetch_execution_workflow(chain, view.execution_id)
    phases = await read_final_phases(chain, view)
    results = {}
    for index, phase in phases.items():
        if phase.status is PhaseStatus.COMPLETED:
            if (result := await read_phase_result(chain, view.execution_id, index, phase)) is None:
                detail = f"The endpoint lacks the result of phase {index} in execution 0x{view.execution_id.hex()}."
                raise ChainError(Reason.ENDPOINT_REFUSED, detail)
            results[index] = result
    return PastExecution(view, workflow, phases, results)


def list_places(
    executions: Iterable[PastExecution],
    versions: Sequence[RegisteredWorkflow],
    plan: ResumePlan | None = None,
) -> list[tuple[VersionPhase, PastResult]]:
    """Pair each earlier result with the phases whose consumers may accept it, in its version and all earlier ones.

    A phase is recognized by its name or, once that name is gone, by its index, which a guarded consumer pins. A kept
    result may be signed for any phase of its chain of fallbacks, so their consumers count too.
    """
    places = list[tuple[VersionPhase, PastResult]]()
    for execution in executions:
        definition = execution.workflow.definition
        names = [phase.name for phase in definition.phases]
        for result in execution.list_results():
            is_kept = plan is not None and result.name in plan.kept
            chain = definition.fallback_chain(primary_of(definition, result.index))
            members = chain if is_kept else (result.index,)
            places += (
                ((version.workflow_id, PhaseIndex(position)), result)
                for version in versions
                if version.version <= execution.workflow.version
                for position, old in enumerate(version.definition.phases)
                if (names.index(old.name) if old.name in names else position) in members
            )
    return places


async def objection_on_destination(
    chain: Chain, executions: Sequence[ExecutionView], reports: Address, chain_id: int
) -> Objection | None:
    """Return why a destination chain must get no result of the retry that follows these executions, or None.

    Raises ChainError.
    """
    past = [await read_past_execution(chain, view) for view in executions]
    return await objection_to_remote_consumers(
        chain, past, partial(find_remotely_consumed, chain, reports, chain_id)
    )


async def objection_to_remote_consumers(
    chain: Chain,
    executions: Sequence[PastExecution],
    find_consumed: Callable[[Sequence[VersionPhase]], Awaitable[Collection[VersionPhase]]],
) -> Objection | None:
    """Object if a value has had a consumer on a destination chain. Raises ChainError.

    Those consumers cannot be read from here, so only a phase that returns calls may have had one.
    """
    if not executions:
        return None
    versions = [version async for version in versions_back_from(chain, executions[-1].workflow, MAX_VERSIONS)]
    is_calls = _recognize_calls(executions)
    places = {phase: result for phase, result in list_places(executions, versions) if not is_calls(result)}
    latest_first = [phase for phase in _list_phases(versions) if phase in places]
    consumed = await find_consumed(latest_first) if places else ()
    return next((_consumed_objection(places[phase]) for phase in consumed), None)


def _list_phases(versions: Iterable[RegisteredWorkflow]) -> list[VersionPhase]:
    return [
        (version.workflow_id, PhaseIndex(index))
        for version in versions
        for index in range(len(version.definition.phases))
    ]


def _list_accounts(consumers: Consumers) -> list[Address]:
    return sorted(set[Address]().union(*consumers.values()))


def _recognize_calls(executions: Iterable[PastExecution]) -> Callable[[PastResult], bool]:
    """Return a test for results that are calls, or the empty result of a phase that is known to return calls."""
    names = {result.name for earlier in executions for result in earlier.list_results() if result.has_calls}

    def is_calls(result: PastResult) -> bool:
        phase = result.execution.workflow.definition.phases[result.index]
        return not result.signed and (result.name in names or returns_calls(phase))

    return is_calls


def _consumed_objection(result: PastResult) -> Objection:
    return Objection(
        f"{result.execution.label} has a result of phase {result.name!r}, which has had a consumer that is not a "
        "forwarder of calls. That consumer could act twice."
    )
