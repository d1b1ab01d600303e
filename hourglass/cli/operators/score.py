"""`hourglass operator score`: scores operators' participation using the chain, the bus and saved records."""

import logging
import secrets
from pathlib import Path
from typing import Annotated

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.events.execution_events import find_block_at_time
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.cli.common.arguments import (
    CreatorOption,
    WorkflowOption,
    parse_since,
    read_file,
    resolve_operator,
)
from hourglass.cli.common.completion import complete_operators
from hourglass.cli.common.context import Context, find_versions
from hourglass.cli.common.log_setup import set_up_lazy_logs
from hourglass.cli.common.open_records import read_from_bus
from hourglass.cli.common.output import Format, print_wrapped
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import print_note
from hourglass.cli.operators.score_rows import format_missed_attempt, format_score_table, score_to_json
from hourglass.common.file_presence import is_present
from hourglass.operations.network_config import NetworkConfig
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.bus import read_participation
from hourglass.records.chain import EndedAttemptReader
from hourglass.records.event_log import EventLog
from hourglass.records.participation_record import Record, decode_record, encode_record, merge_records
from hourglass.records.scores import compute_scores
from hourglass.records.standings import (
    ClassifiedAttempt,
    Participation,
    classify_attempts,
)
from hourglass.runtime.atomic_files import write_atomically
from hourglass.workflow.identifiers import ChainTime
from hourglass.workflow.validation import MAX_TIMEOUT_S

RECORD_DESCRIPTION = "a record written by `hourglass operator score --record`"
NO_BUS_WARNING = (
    "Without the bus, the chain shows only who signed each certificate. Other operators count as `absent`, unless "
    "a record shows whether they were late, wrong or silent. Phases without a result are not counted."
)

app = typer.Typer()


@app.command()
async def score(
    context: Context,
    operator: Annotated[
        str | None,
        typer.Argument(
            help="Operator name or address. Default: all operators.", autocompletion=complete_operators
        ),
    ] = None,
    operator_set: Annotated[
        str | None, typer.Option(help="Score only this operator set, given as NUMBER or AVS/NUMBER.")
    ] = None,
    since: Annotated[
        str,
        typer.Option(
            help="Count only phases that ended after this time: a duration such as 90m, 24h or 7d, or a "
            "date such as 2026-01-31."
        ),
    ] = "7d",
    workflow_id: WorkflowOption = None,
    creator: CreatorOption = None,
    record: Annotated[
        Path | None,
        typer.Option(
            help="Participation record to include in the scores and to update with data from the bus or --from."
        ),
    ] = None,
    from_: Annotated[
        list[Path] | None,
        typer.Option("--from", help="Read this participation record instead of the bus. Repeatable."),
    ] = None,
    each: Annotated[
        bool,
        typer.Option(
            "--each", help="List each attempt that counts against an operator, instead of the scores."
        ),
    ] = False,
) -> None:
    """Show each operator's SLA tier per operator set, and how many of its responses were on time, late, wrong or
    missing.

    The chain proves which operators signed a phase's certificate. Bus messages show whether the other operators were
    late, wrong or silent. The bus keeps messages for one day, and a saved participation record keeps them for longer.
    If the messages are unavailable, the other operators count as absent.
    """
    set_up_lazy_logs(logging.ERROR)
    network = context.network
    operator_address = None if operator is None else resolve_operator(operator, network.names)
    files = [*(from_ or ()), *([record] if record is not None and is_present(record) else ())]
    saved = merge_records(*(read_file(path, decode_record, RECORD_DESCRIPTION) for path in files))
    with show_progress("Reading the chain and the bus"):
        workflow = None if workflow_id is None else (workflow_id, creator)
        judged = await _classify_participation(network, since, workflow, saved, with_bus=not from_)
    if record is not None:
        # Replace the file atomically, so that a failed write cannot destroy the existing history.
        merged = merge_records(saved, *(judged_attempt.proven for judged_attempt in judged))
        write_atomically(record, encode_record(merged))
    participations = [
        part
        for judged_attempt in judged
        for part in judged_attempt.participations
        if operator_address in (None, part.operator) and _matches_operator_set(part, operator_set)
    ]
    if not participations and context.output is Format.table:
        print_wrapped("No phase assigned to the selected operators ended in this period.")
        return
    if each:
        counted = [participation for participation in participations if participation.standing.counts]
        missed = [
            format_missed_attempt(participation, network.names)
            for participation in counted
            if participation.standing.value != "in_time"
        ]
        context.print_rows(f"{len(missed)} of {len(counted)} responses were not in time", missed)
        return
    scores = sorted(
        compute_scores(participations),
        key=lambda operator_score: (
            operator_score.operator_set,
            network.names.get(str(operator_score.operator), ""),
        ),
    )
    is_table = context.output is Format.table
    rows = (
        format_score_table(scores, network.names)
        if is_table
        else [score_to_json(operator_score, network.names) for operator_score in scores]
    )
    context.print_rows(f"{len(judged)} phase attempts", rows)


async def _classify_participation(
    network: NetworkConfig, since: str, workflow: tuple[str, str | None] | None, saved: Record, with_bus: bool
) -> list[ClassifiedAttempt]:
    """Classify each operator's participation in the period's attempts, using the chain, the bus and `saved` records."""
    async with network.connect() as chain:
        now = (await chain.head()).timestamp
        attempts = await _read_ended_attempts(chain, network, parse_since(since, now), workflow)
    from_bus = None
    if with_bus:
        from_bus = await read_from_bus(
            network, lambda bus: read_participation(bus, attempts, now), NO_BUS_WARNING
        )
    return classify_attempts(attempts, merge_records(saved, from_bus or {}), secrets.token_bytes)


async def _read_ended_attempts(
    chain: EvmChain, network: NetworkConfig, since: ChainTime, workflow: tuple[str, str | None] | None
) -> list[PhaseAttempt]:
    """Read the ended attempts of one workflow (name and creator), or of all workflows and TaskMailbox tasks."""
    log = EventLog(chain)
    # An attempt that ended after `since` may have started up to the maximum phase timeout earlier.
    await log.read_since(await find_block_at_time(chain, ChainTime(since - MAX_TIMEOUT_S)))
    ended = EndedAttemptReader(chain, log, since)
    if workflow is not None:
        attempts = await ended.phases(await find_versions(chain, network, *workflow))
    else:
        attempts = await ended.phases(None)
        mailbox = await open_mailbox(chain, network.chain)
        attempts += [] if mailbox is None else await ended.read_task_attempts(mailbox)
    for (operator_set, reason), number in ended.unreadable.items():
        print_note(f"Skipped {number} phase attempts of operator set {operator_set}. {reason.summary}")
    return attempts


def _matches_operator_set(part: Participation, operator_set: str | None) -> bool:
    set_id = part.operator_set
    return operator_set is None or operator_set.lower() in (str(set_id.number), str(set_id).lower())
