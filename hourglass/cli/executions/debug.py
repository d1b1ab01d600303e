"""`hourglass debug`: explains why phases timed out, which operators did not sign, and what to do next."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.chain.block_time import BlockSpan, estimate_span_start_block
from hourglass.chain.events.execution_events import find_block_at_time
from hourglass.chain.port import Chain
from hourglass.cli.common.arguments import (
    CreatorOption,
    ExecutionOption,
    LogFiles,
    OptionalExecutionPrefix,
    WorkflowOption,
    argument_or_option,
    parse_since,
    resolve_execution_id,
)
from hourglass.cli.common.context import Context, find_workflow
from hourglass.cli.common.open_records import find_task_attempt, open_records
from hourglass.cli.common.output import Format
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import out, print_note
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.network_config import NetworkConfig
from hourglass.records.attempt_events import AttemptEvents
from hourglass.records.chain import find_timed_out_attempts, latest_attempts
from hourglass.records.event_log import EventLog
from hourglass.records.node_logs import log_files, read_logs
from hourglass.records.verdict import Verdict
from hourglass.records.verdict_text import VerdictText
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId

DEFAULT_LIMIT = 10
DEFAULT_LOOKBACK = BlockSpan(23 * 86_400, 1_000_000)
"""Default search range for table output, in seconds and blocks."""


async def debug(
    context: Context,
    execution: OptionalExecutionPrefix = None,
    timeout_analysis: Annotated[
        bool,
        typer.Option(
            "--timeout-analysis", help="Explain the phase attempts that timed out. This is the default."
        ),
    ] = False,
    execution_id: ExecutionOption = None,
    workflow_id: WorkflowOption = None,
    creator: CreatorOption = None,
    limit: Annotated[
        int, typer.Option(min=1, help="Maximum number of attempts to show, latest first.")
    ] = DEFAULT_LIMIT,
    since: Annotated[
        str | None,
        typer.Option(
            help="Show only attempts that ended after this time: a duration such as 90m, 24h or 7d, or a "
            "date such as 2026-01-31. Default: the latest million blocks, or as far back as --limit "
            "requires for JSON output."
        ),
    ] = None,
    log: LogFiles = None,
) -> None:
    """Explain timed-out phase attempts, optionally for one execution, task or workflow.

    For each attempt, the command shows the cause and the next step; which operators signed, refused (and why) or did
    not respond; how much stake was missing; and when the first and last signatures arrived. Use `hourglass why` for the
    details of a single phase.
    """
    del timeout_analysis  # This is the only analysis, so the flag has no effect.
    network = context.network
    files = log_files(context.network_file_path, log or ())
    execution_text = argument_or_option(execution, execution_id)
    with show_progress("Querying the chain, aggregators and the bus"):
        resolved_id = (
            None if execution_text is None else await resolve_execution_id(execution_text, network.chain)
        )
        attempt_filter = AttemptFilter(
            resolved_id,
            workflow_id,
            limit,
            since,
            limit_lookback=context.output is not Format.json,
            creator=creator,
        )
        verdicts, searched_since = await _explain_timed_out_attempts(network, attempt_filter, files)
    if context.output is Format.json:
        context.print_rows("", [verdict_to_json(verdict, network.names) for verdict in verdicts])
        return
    since_when = "" if searched_since is None else f" since {format_timestamp(searched_since)}"
    if not verdicts:
        out.print(f"No phase attempt has timed out{since_when}.")
    elif since_when and len(verdicts) < limit:
        print_note(f"No other attempts timed out{since_when}. Use --since to search further back.")
    for verdict in verdicts:
        context.show_record(_format_verdict(verdict, network.names))
        out.print()


@dataclass(frozen=True, slots=True)
class AttemptFilter:
    """The command-line options that select which attempts to explain."""

    execution: ExecutionId | None
    workflow: str | None
    limit: int
    since: str | None
    limit_lookback: bool
    """True to limit the search to `DEFAULT_LOOKBACK`."""
    creator: str | None = None


async def _explain_timed_out_attempts(
    network: NetworkConfig, attempt_filter: AttemptFilter, files: Sequence[Path]
) -> tuple[list[Verdict], ChainTime | None]:
    """Return a verdict per timed-out attempt, and the start of the searched range (None for the full history)."""
    execution = attempt_filter.execution
    async with open_records(network, files, execution) as (chain, log, sources):
        if execution is None:
            timeouts, searched_since = await _find_latest_timeouts(chain, log, network, attempt_filter)
        else:
            task = await find_task_attempt(chain, network, execution)
            if task is not None:
                is_late = task.status is PhaseStatus.TIMED_OUT
                return [await sources.build_verdict(task)] if is_late else [], None
            await log.read_execution(execution)
            timeouts = find_timed_out_attempts(log, [log.execution(execution).execution_id])
            searched_since = None
        attempts = await latest_attempts(log, timeouts, attempt_filter.limit)
        if execution is None:
            sources.logs = read_logs(files, [attempt.slot.execution_id for attempt in attempts])
        latest = {
            (attempt.slot.execution_id, attempt.slot.phase_index): attempt for attempt in reversed(attempts)
        }
        last = [any(attempt is candidate for candidate in latest.values()) for attempt in attempts]
        return [
            await sources.build_verdict(*arguments) for arguments in zip(attempts, last, strict=True)
        ], searched_since


async def _find_latest_timeouts(
    chain: Chain, log: EventLog, network: NetworkConfig, attempt_filter: AttemptFilter
) -> tuple[list[AttemptEvents[LoggedEvent]], ChainTime | None]:
    """Find timed-out attempts, optionally of one workflow. Reads blocks backwards until the limit is reached."""
    workflow_id = None
    if attempt_filter.workflow is not None:
        workflow = await find_workflow(chain, network, attempt_filter.workflow, attempt_filter.creator)
        workflow_id = workflow.workflow_id
    head = await chain.head()
    since = ChainTime(0)
    first = BlockNumber(0)
    if attempt_filter.since is not None:
        since = parse_since(attempt_filter.since, head.timestamp)
        first = await find_block_at_time(chain, since)
    elif attempt_filter.limit_lookback:
        first = await estimate_span_start_block(chain, head, DEFAULT_LOOKBACK)

    def found() -> list[AttemptEvents[LoggedEvent]]:
        return find_timed_out_attempts(
            log, None if workflow_id is None else log.workflow_executions(workflow_id), since
        )

    async def is_enough(_: EventLog) -> bool:
        return len(found()) >= attempt_filter.limit or (
            workflow_id is not None and log.has_registration(workflow_id)
        )

    await log.read_latest(is_enough, first)
    is_complete = log.is_complete or (workflow_id is not None and log.has_registration(workflow_id))
    return found(), None if is_complete else await log.block_timestamp(log.earliest_block_read)


def verdict_to_json(verdict: Verdict, names: Mapping[str, str]) -> dict[str, Any]:
    """Convert a verdict to JSON. Weights are decimal strings, because they can exceed the precision of JSON numbers."""
    attempt = verdict.attempt
    answers = verdict.answers
    problems = {miss.operator: miss.problem.code for miss in verdict.misses}
    table = attempt.table

    def named(operators: Sequence[Address]) -> list[dict[str, Any]]:
        return [
            {
                "operator": str(operator),
                "name": names.get(str(operator), ""),
                "weights": []
                if table.index_of(operator) is None
                else [str(weight) for weight in table.operator(operator).weights],
                "reason": problems.get(operator),
            }
            for operator in operators
        ]

    return {
        "execution": "0x" + attempt.slot.execution_id.hex(),
        "phase": attempt.slot.phase_index,
        "name": attempt.phase.name,
        "attempt": attempt.slot.attempt,
        "operator_set": str(table.operator_set),
        "threshold_bps": attempt.threshold,
        "started_at": attempt.started_at,
        "deadline": attempt.deadline,
        "told_at": attempt.reported_at,
        "cause": verdict.code,
        "sentence": VerdictText(verdict, names).full_text(),
        "advice": verdict.advice,
        "signed": named(verdict.signed),
        "missing": named([miss.operator for miss in verdict.misses]),
        "stake_signed": str(verdict.stake_signed),
        "stake_total": str(verdict.stake_total),
        "stake_short": str(verdict.stake_short),
        "first_attestation_s": answers.first_signature_s,
        "last_attestation_s": answers.last_signature_s,
    }


def _format_verdict(verdict: Verdict, names: Mapping[str, str]) -> dict[str, Any]:
    attempt = verdict.attempt
    answers = verdict.answers
    text = VerdictText(verdict, names)
    nobody = "nobody" if answers.is_complete else "not known"
    signed = ", ".join(
        f"{text.operator_name(operator)} ({attempt.combined_stake([operator])})"
        for operator in verdict.signed
    )
    missing = [
        f"{row['who']} ({row['stake']}): {row['reason']}" for row in map(text.detail_row, verdict.misses)
    ]
    stake = (
        f"{verdict.stake_signed} of {verdict.stake_total} signed, {verdict.stake_short} short of "
        f"{attempt.threshold * 100 / FULL_BASIS_POINTS:.2f} %"
    )
    first = answers.first_signature_s
    last = answers.last_signature_s
    signatures = "none known to the aggregators"
    if first is not None:
        signatures = f"the first {first:.1f} s after an aggregator opened the phase"
        signatures += "" if last is None else f", the last {last:.1f} s"
    reported = ""
    if not attempt.is_task:
        at = attempt.reported_at
        reported = (
            "; timeout not reported on-chain"
            if at is None
            else f"; timeout reported at {format_timestamp(at)}"
        )
    slot = attempt.slot
    return {
        "execution": "0x" + slot.execution_id.hex(),
        "phase": "a TaskMailbox task"
        if attempt.is_task
        else f"{slot.phase_index} {attempt.phase.name}, attempt {slot.attempt}",
        "cause": text.full_text(),
        "→ next": verdict.advice,
        "signed": signed or nobody,
        "missing": "\n".join(missing) or nobody,
        "stake": stake if answers.is_complete else "not known",
        "signatures": signatures,
        "time": f"{format_timestamp(attempt.started_at)} to {format_timestamp(attempt.deadline)} "
        f"({attempt.deadline - attempt.started_at} s){reported}",
    }
