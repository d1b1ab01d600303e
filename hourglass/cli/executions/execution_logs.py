"""`hourglass logs`: what happened to a workflow's executions, from the chain, the aggregators and the nodes' logs."""

from typing import Annotated

import typer

from hourglass.cli.common.arguments import (
    ExecutionOption,
    LogFiles,
    MaybeExecution,
    WorkflowOption,
    execution_known,
    one_of,
    operator_of,
)
from hourglass.cli.common.completion import operators
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, Output
from hourglass.cli.common.signals import until_told_to_stop

LATEST = 20
"""Executions of a workflow that people see by themselves."""


async def logs(
    context: Context,
    execution: MaybeExecution = None,
    workflow_id: WorkflowOption = None,
    execution_id: ExecutionOption = None,
    phase: Annotated[str | None, typer.Option(help="One phase, by its name or its number from 0.")] = None,
    operator: Annotated[
        str | None,
        typer.Option(
            help="What one operator said, by its name or address, and what the chain did meanwhile.",
            autocompletion=operators,
        ),
    ] = None,
    since: Annotated[
        str | None,
        typer.Option(
            help="Only what is new: since the `cursor` of an earlier answer in JSON, 90m, 24h or 7d ago, or a day."
        ),
    ] = None,
    limit: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="How many executions of a workflow, the latest. Default: 20; with --since and in JSON: all.",
        ),
    ] = None,
    log: LogFiles = None,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Go on until Ctrl-C.")] = False,
    output: Output = Format.table,
) -> None:
    """Show the events of an execution or a workflow in causal order.

    The chain tells what started, completed and ended; nodes' logs tell what they refused and why. For one execution the
    bus has every message of the last day. For a workflow, or if the bus cannot be read, aggregators tell who answered
    what. Repetitions are shown once. With --follow, JSON has one object a line, as blocks come.

    In JSON, `data` has whole results, and the last object a `cursor`. Given to --since with the same options, the
    command goes on behind it, also after a restart or a reorg.
    """
    named = one_of(execution, execution_id)
    if workflow_id is None and named is None:
        raise typer.BadParameter("Name an execution, or a workflow with --workflow.")
    # Shell completion loads this file, and reading records takes much more.
    from hourglass.cli.executions.timeline import Asked, print_timeline

    names = context.network.names
    who = None if operator is None else str(operator_of(operator, names))
    one = None if named is None else await execution_known(named, context.network.chain)
    by = None if who is None else names.get(who, who)
    most = LATEST if limit is None and since is None and output is not Format.json else limit
    work = print_timeline(context, Asked(workflow_id, one, phase, by, since, most), log or (), follow, output)
    await (until_told_to_stop(work) if follow else work)
