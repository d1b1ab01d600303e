"""`hourglass why`: explains why a phase is stalled or failed, with supporting details for each operator."""

from collections.abc import Iterable, Mapping
from typing import Annotated, Any

import typer

from hourglass.cli.common.arguments import ExecutionPrefix, LogFiles
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, print_wrapped
from hourglass.cli.common.progress import show_progress


async def why(
    context: Context,
    execution: ExecutionPrefix,
    phase: Annotated[
        str | None,
        typer.Argument(help="Phase name or zero-based index. Default: the phase that blocks the execution."),
    ] = None,
    attempt: Annotated[
        int | None, typer.Option(min=1, help="The attempt to explain. Default: the latest.")
    ] = None,
    log: LogFiles = None,
) -> None:
    """Explain why a phase is stalled or failed, and why operators did not sign.

    EXECUTION may also be the hash of a TaskMailbox task, or a schedule's address. For a schedule, the command explains
    what the schedule is waiting for, or why a due execution has not started.

    The command combines the chain state with data from the aggregators, the bus and node logs. If no source shows the
    cause, it reports the cause as unknown instead of guessing. For a CONTINUOUS phase, it lists the missed ticks and
    the operators missing from each. For a running stream, it reports a stall, stale keys and absent operators.
    """
    # Imported lazily, because shell completion loads this module and the records package is slow to import.
    from hourglass.cli.executions.explaining import explain

    with show_progress("Querying the chain, aggregators and the bus"):
        explanation = await explain(context, execution, phase, attempt, log or ())
    if context.output is Format.json:
        context.show_record(explanation)
        return
    print_wrapped(explanation["sentence"])
    if len(story := explanation.get("story", ())) > 1:
        for line in story:
            print_wrapped(f"· {line}")
    context.print_rows("", explanation["proofs"])
    _print_tracebacks(explanation.get("tracebacks", ()))
    for failure in explanation.get("failures", ()):
        print_wrapped(failure["sentence"])
        _print_tracebacks(failure["tracebacks"])
    if explanation["advice"]:
        print_wrapped(f"→ {explanation['advice']}")
    for number, step in enumerate(explanation.get("steps", ()), 1):
        typer.echo(f"  {number}. {step}")
    if "retry" in explanation:
        typer.echo(f"→ To run the event again with the latest code: {explanation['retry']}")
    if explanation["cause"]:
        print_wrapped(f"  reason code: {explanation['cause']}", dim=True)


def _print_tracebacks(tracebacks: Iterable[Mapping[str, Any]]) -> None:
    for traceback in tracebacks:
        print_wrapped(f"Traceback of {', '.join(traceback['operators'])} (most recent call last):")
        for line in (*traceback["frames"], *traceback["exception"].splitlines()):
            print_wrapped(f"  {line}")
