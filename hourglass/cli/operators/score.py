"""`hourglass operator score`: who answered what it was asked, by chain, bus and kept records."""

import logging
import secrets
from pathlib import Path
from typing import Annotated

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.execution_events import block_at
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.cli.common.arguments import WorkflowOption, operator_of, read_file, since_of
from hourglass.cli.common.completion import operators
from hourglass.cli.common.context import Context, find_versions
from hourglass.cli.common.log_setup import log_only
from hourglass.cli.common.network_config import NetworkConfig
from hourglass.cli.common.output import Format, Output, say, show
from hourglass.cli.common.progress import got_to, working
from hourglass.cli.common.screen import note
from hourglass.cli.executions.open_records import read_from_bus
from hourglass.cli.operators.score_rows import as_attempt, as_row, for_people
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.bus import participation_in
from hourglass.records.chain import EndedAttempts
from hourglass.records.event_log import EventLog
from hourglass.records.participation_record import Record, decode_record, encode_record, merged
from hourglass.records.scores import scores_of
from hourglass.records.standings import JudgedAttempt, Participation, judge_all
from hourglass.workflow.identifiers import ChainTime
from hourglass.workflow.validation import MAX_TIMEOUT_S

RECORD = "a record of `hourglass operator score --record`"
WITHOUT_BUS = (
    "Without the bus, the chain tells who is in each certificate. Of the others it is not known whether they were "
    "late, wrong or silent, unless a record has them: they are `absent`. Phases without a result count for nobody."
)

app = typer.Typer()


@app.command()
async def score(
    context: Context,
    operator: Annotated[
        str | None,
        typer.Argument(help="One operator, by its name or address. Default: all.", autocompletion=operators),
    ] = None,
    operator_set: Annotated[
        str | None, typer.Option(help="One operator set: its number, or AVS/NUMBER.")
    ] = None,
    since: Annotated[
        str,
        typer.Option(
            help="Only phases that ended since then: 90m, 24h or 7d ago, or a day such as 2026-01-31."
        ),
    ] = "7d",
    workflow_id: WorkflowOption = None,
    record: Annotated[
        Path | None,
        typer.Option(help="Also count this record, and add to it what the bus, or each --from, has."),
    ] = None,
    from_: Annotated[
        list[Path] | None,
        typer.Option("--from", help="Count this record instead of the bus. Repeat for more."),
    ] = None,
    each: Annotated[
        bool,
        typer.Option("--each", help="Show each attempt that counts against an operator, instead of scores."),
    ] = False,
    output: Output = Format.table,
) -> None:
    """Show per operator and operator set how many phases it answered in time, late, wrongly or not at all, and its
    SLA tier.

    The chain proves who is in a phase's certificate. Only the bus (for a day) or a record shows whether others were
    late, wrong or silent. Without them they count as absent.
    """
    log_only(logging.ERROR)
    network = context.network
    who = None if operator is None else operator_of(operator, network.names)
    files = [*(from_ or ()), *([record] if record is not None and record.exists() else ())]
    kept = merged(*(read_file(path, decode_record, RECORD) for path in files))
    with working("Reading the chain and the bus"):
        judged = await _judged(network, since, workflow_id, kept, with_bus=not from_)
    if record is not None:
        # All of it or nothing: what it had is worth more than what is new.
        beside = record.with_name(record.name + ".new")
        beside.write_bytes(encode_record(merged(kept, *(one.proven for one in judged))))
        beside.replace(record)
    mine = [
        part
        for one in judged
        for part in one.participations
        if who in (None, part.operator) and _is_meant(part, operator_set)
    ]
    if not mine and output is Format.table:
        say("No phase that has ended was asked of them in this time.")
        return
    if each:
        counted = [one for one in mine if one.standing.counts]
        missed = [as_attempt(one, network.names) for one in counted if one.standing.value != "in_time"]
        show(output, f"{len(missed)} of {len(counted)} answers were not in time", missed)
        return
    scores = sorted(
        scores_of(mine), key=lambda one: (one.operator_set, network.names.get(str(one.operator), ""))
    )
    is_read = output is Format.table
    rows = for_people(scores, network.names) if is_read else [as_row(one, network.names) for one in scores]
    show(output, f"{len(judged)} phase attempts", rows)


async def _judged(
    network: NetworkConfig, since: str, workflow: str | None, kept: Record, with_bus: bool
) -> list[JudgedAttempt]:
    """Every attempt in this time, judged by all that can be known. `kept`: what records have."""
    async with EvmChain.connect(network.chain) as chain:
        now = (await chain.head()).timestamp
        attempts = await _attempts(chain, network, since_of(since, now), workflow)
    heard = None
    if with_bus:
        heard = await read_from_bus(network, lambda bus: participation_in(bus, attempts, now), WITHOUT_BUS)
    return judge_all(attempts, merged(kept, heard or {}), secrets.token_bytes)


async def _attempts(
    chain: EvmChain, network: NetworkConfig, since: ChainTime, workflow: str | None
) -> list[PhaseAttempt]:
    """The ended attempts of one workflow; or of all, and plain tasks, if the network has any."""
    log = EventLog(chain, on_progress=got_to)
    # An attempt that ended since may have started that much earlier.
    await log.read_since(await block_at(chain, ChainTime(since - MAX_TIMEOUT_S)))
    ended = EndedAttempts(chain, log, since)
    if workflow is not None:
        found = await ended.phases(await find_versions(chain, network, workflow))
    else:
        found, mailbox = await ended.phases(None), await open_mailbox(chain, network.chain)
        found += [] if mailbox is None else await ended.tasks(mailbox)
    for (operator_set, reason), number in ended.unreadable.items():
        note(f"Left out: {number} phase attempts of operator set {operator_set}. {reason.summary}")
    return found


def _is_meant(part: Participation, operator_set: str | None) -> bool:
    which = part.operator_set
    return operator_set is None or operator_set.lower() in (str(which.number), str(which).lower())
