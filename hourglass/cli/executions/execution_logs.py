"""`hourglass logs`: shows a timeline of executions, built from the chain, the aggregators and the nodes' logs."""

from typing import Annotated

import typer

from hourglass.cli.common.arguments import (
    CreatorOption,
    ExecutionOption,
    LogFiles,
    OptionalExecutionPrefix,
    WorkflowOption,
    argument_or_option,
    resolve_execution_id,
    resolve_operator,
)
from hourglass.cli.common.completion import complete_operators
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format
from hourglass.cli.common.signals import run_until_signal

DEFAULT_LIMIT = 20
"""Default number of a workflow's executions shown in table output."""


async def logs(
    context: Context,
    execution: OptionalExecutionPrefix = None,
    workflow_id: WorkflowOption = None,
    creator: CreatorOption = None,
    execution_id: ExecutionOption = None,
    phase: Annotated[
        str | None, typer.Option(help="Show only this phase, by name or zero-based index.")
    ] = None,
    operator: Annotated[
        str | None,
        typer.Option(
            help="Show only this operator's entries, along with chain events. Takes a name or address.",
            autocompletion=complete_operators,
        ),
    ] = None,
    since: Annotated[
        str | None,
        typer.Option(
            help="Show only entries after this point: the `cursor` from earlier JSON output, a duration "
            "such as 90m, 24h or 7d, or a date."
        ),
    ] = None,
    limit: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="Maximum number of a workflow's latest executions to show. Default: 20, or all with "
            "--since or JSON output.",
        ),
    ] = None,
    log: LogFiles = None,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing new entries until Ctrl-C.")
    ] = False,
) -> None:
    """Show the events of an execution or a workflow in causal order.

    The chain shows what started, completed and ended. Node logs show which requests the nodes refused and why. For a
    single execution, the bus provides every message of the last day. For a workflow, or if the bus cannot be read, the
    aggregators provide each operator's responses. Repeated entries are shown once. With --follow, JSON output has one
    object per line, printed as blocks arrive.

    In JSON output, `data` contains complete results and the last object has a `cursor`. Pass the cursor to --since with
    the same options to resume from that point, even after a restart or a reorg.
    """
    execution_text = argument_or_option(execution, execution_id)
    if workflow_id is None and execution_text is None:
        raise typer.BadParameter("Name an execution, or a workflow with --workflow.")
    # Imported lazily, because shell completion loads this module and the records package is slow to import.
    from hourglass.cli.executions.timeline import TimelineQuery, print_timeline

    names = context.network.names
    operator_address = None if operator is None else str(resolve_operator(operator, names))
    resolved_id = (
        None if execution_text is None else await resolve_execution_id(execution_text, context.network.chain)
    )
    operator_name = None if operator_address is None else names.get(operator_address, operator_address)
    max_executions = (
        DEFAULT_LIMIT if limit is None and since is None and context.output is not Format.json else limit
    )
    work = print_timeline(
        context,
        TimelineQuery(workflow_id, resolved_id, phase, operator_name, since, max_executions, creator),
        log or (),
        follow,
    )
    await (run_until_signal(work) if follow else work)
