"""Runs a failed execution's event again through its schedule, with the workflow's latest version."""

from collections.abc import Iterator, Sequence

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.objections import NextExecution, Objections
from hourglass.chain.executions.resume_plan import BY_HAND, Objection, ResumePlan, RetryStart
from hourglass.chain.executions.resuming import (
    Resume,
    read_past_execution,
)
from hourglass.chain.executions.retries import (
    MAX_RETRIES,
    as_retry_of,
    completed_phases,
    find_first_execution,
    trace_retries,
    versions_up_to,
)
from hourglass.chain.executions.starting_event import locate_starting_event
from hourglass.chain.port import ExecutionView
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.reports import EvmReports, open_reports
from hourglass.extensions.schedules.contracts.calls import encode_restart, encode_start
from hourglass.extensions.schedules.contracts.port import Occurrence
from hourglass.operations.progress import Progress
from hourglass.operations.releases.history import events_since
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.reasons import Reason
from hourglass.records.verdict_text import format_duration
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import WORD_BYTES, ChainTime, ExecutionId, PhaseIndex
from hourglass.workflow.starting_event import (
    StartingEvent,
    decode_event_payload,
    encode_event_payload,
    upstream_trust_of,
)


async def retry_event(account: ScheduleAccount, execution_id: ExecutionId) -> ExecutionId:
    """Start a failed execution's event again as the owner of its schedule, and return the new execution's ID.

    If the event has already run again, its latest execution is retried. Raises ConfigError or ChainError.
    """
    chain = account.chain
    executions = await find_executions(chain, execution_id, account.progress)
    failed = executions[-1]
    schedule = failed.initiator
    label = f"0x{failed.execution_id.hex()}"
    version = await fetch_execution_workflow(chain, failed.execution_id)
    latest = await chain.latest_workflow(version.creator, version.definition.name) or version
    has_results = bool(await completed_phases(chain, failed))
    deliveries = await open_deliveries(chain, account.network.chain)
    reports = await open_reports(chain, account.network.chain)
    objections = Objections(
        chain, EvmInitiators(chain, deliveries, account.schedules, reports), may_cancel=True
    )
    is_running = failed.status is ExecutionStatus.RUNNING
    wait = f"Wait for its end, or run `hourglass workflow cancel {label}` and then retry."
    try:
        event, resume = await judge_retry(
            account, objections, failed, executions if has_results else executions[:-1], latest
        )
    except ConfigError as error:
        if is_running:  # no remedy may start a second execution beside this one
            error.advice = f"It is still running, and can act. {wait}"
        raise
    if isinstance(resume, Objection):
        raise _refusal(resume.detail, resume.remedy)
    if is_running:
        raise _refusal(f"Execution {label} of the event is still running.", wait)
    if reports is not None and resume.plan.kept:
        await _warn_of_destinations(account, reports, failed)
    for line in describe_plan(resume.plan, failed.as_of):
        account.progress.note(line)
    if has_results:
        data = encode_start(Occurrence(schedule, 0, as_retry_of(failed.execution_id, event)))
    else:
        data = encode_restart(failed.execution_id)
    return (await account.send(CallContract(schedule, data))).started_executions[0]


def describe_plan(plan: ResumePlan, now: int) -> Iterator[str]:
    """Yield a heading, and a line for each phase that says what the retry does with it."""
    definition = plan.workflow.definition
    ruled_out = plan.list_ruled_out()
    yield f"The retry runs version {plan.workflow.version} of {definition.name!r}:"
    for index, phase in enumerate(definition.phases):
        if index in definition.fallbacks:
            continue
        if kept := plan.kept_at(PhaseIndex(index)):
            fate = f"kept from execution 0x{kept.key[0].hex()}"
            age = format_duration(now - kept.execution.phases[kept.index].started_at)
            fate += ", whose calls are not repeated" if kept.has_calls else f", {age} old"
        elif plan.is_barred(PhaseIndex(index)):
            fate = "gets no result, because a kept phase was decided without one"
        elif index in ruled_out:
            fate = "skipped, because the kept results rule it out"
        elif phase.name in plan.expired:
            fate = "runs again, because its calls have expired undelivered"
        else:
            fate = "runs if its condition holds" if phase.trigger_condition else "runs"
        yield f"  {phase.name}: {fate}"


async def _warn_of_destinations(account: ScheduleAccount, reports: EvmReports, failed: ExecutionView) -> None:
    versions = (version.workflow_id for version in reversed(await versions_up_to(account.chain, failed)))
    for chain_id in await reports.destinations_of(*versions):
        account.progress.warn(
            f"Earlier results are kept, so only operators that list chain {chain_id} in their "
            "`chains` setting sign this retry's reports for it."
        )


async def find_executions(
    chain: EvmChain, execution_id: ExecutionId, progress: Progress
) -> list[ExecutionView]:
    """Return the initiator's executions of the event that have results, and then its latest execution."""
    if (execution := await chain.execution(execution_id)) is None:
        raise unknown_name_error(f"The chain has no execution 0x{execution_id.hex()}.")
    if (claimed := decode_event_payload(execution.payload)) is None:
        return [execution]
    # Anyone can start a retry's payload, so the search starts at the event.
    event = (await trace_retries(chain, claimed))[0]
    since = await _search_start(chain, execution)
    initiator = None, None, [execution.initiator.rjust(WORD_BYTES, b"\0")]
    logs = events_since(chain, since, "WorkflowExecutionStarted", initiator, progress)
    latest = {
        logged.event.payload: logged.event.execution_id
        async for logged in logs
        if isinstance(logged.event, WorkflowExecutionStarted)
    }
    executions = list[ExecutionView]()
    payload = encode_event_payload(event)
    while payload in latest and (successor := await chain.execution(latest.pop(payload))):
        executions.append(successor)
        if successor.status is ExecutionStatus.RUNNING or not await completed_phases(chain, successor):
            break
        payload = encode_event_payload(as_retry_of(successor.execution_id, event))
    return executions or [execution]


async def _search_start(chain: EvmChain, execution: ExecutionView) -> ChainTime:
    """Return a time that precedes every execution of this one's event."""
    claimed = decode_event_payload(execution.payload)
    located = claimed and await locate_starting_event(chain, claimed)
    return min(execution.started_at, located[1].time) if located else execution.started_at


async def judge_retry(
    account: ScheduleAccount,
    objections: Objections,
    failed: ExecutionView,
    earlier: Sequence[ExecutionView],
    latest: RegisteredWorkflow,
) -> tuple[StartingEvent, Resume | Objection]:
    """Return the event with all its data, and what a retry keeps or the objection to it.

    `earlier` are the event's executions with results. Raises ConfigError if the schedule cannot start the event again.
    """
    chain = account.chain
    schedule = failed.initiator
    name = latest.definition.name
    claimed = decode_event_payload(failed.payload)
    event, retried = (None, []) if claimed is None else await trace_retries(chain, claimed)
    root = retried[-1] if retried else failed
    command = f"hourglass workflow execute {name} --input 0x{root.payload.hex()}"
    by_hand = f"To start an unrelated execution, run `{command}`. Its results start other workflows again."
    past = [await read_past_execution(chain, view) for view in earlier]
    has_calls = any(result.has_calls for execution in past for result in execution.list_results())
    if has_calls:
        by_hand = BY_HAND  # another execution would repeat the calls
    if (owner := await objections.accounts.owner_of(schedule)) == schedule:
        if event is not None:
            by_hand = "A schedule may have run the same event, so retry that schedule's execution."
        raise _refusal(f"It was started by {schedule}, which is not one of the network's schedules.", by_hand)
    if owner != account.address:
        raise _refusal(
            f"Its schedule belongs to {owner}.", "Run the command with that account's key, or --safe."
        )
    if event is None:
        remedy = (
            f"The next occurrence runs the latest version. So does `hourglass schedule run-now {schedule}`."
        )
        raise _refusal("A timer started it, and only an event is retried.", remedy)
    if (located := await locate_starting_event(chain, event)) is None:
        raise _refusal(
            "Its event is not on the chain.", "Nothing to do, unless the RPC endpoint has pruned it."
        )
    if not has_calls:
        by_hand += " A trust policy that lists starters must list your account first."
        if upstream_trust_of(event.topics) is not None:
            by_hand = "An upstream policy guards its event, so run the upstream workflow again."
    first = await find_first_execution(chain, root, *located)
    start = RetryStart((await chain.head()).timestamp, is_by_owner=True)
    resume = await objections.judge(NextExecution(schedule, *located, latest, start, earlier, first))
    if isinstance(resume, Objection):
        if resume.reason is Reason.EVENT_TOO_OLD:
            raise _refusal(resume.detail, by_hand)
        return located[0], resume
    if len(earlier) > MAX_RETRIES:
        raise _refusal(f"Its event has had {MAX_RETRIES} retries, which is the limit.", by_hand)
    if not (await account.schedules.limits(schedule)).runs:
        raise _refusal(f"Its schedule {schedule} has ended or was replaced.", by_hand)
    if await account.schedules.minimum_event_value(schedule) is None:
        raise _refusal(f"Its schedule {schedule} is of the first release, which restarts nothing.", by_hand)
    return located[0], resume


def _refusal(detail: str, remedy: str) -> ConfigError:
    error = ConfigError(Reason.RETRY_REFUSED, detail)
    error.advice = remedy
    return error
