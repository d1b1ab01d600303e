"""`hourglass why`: what a phase stalls on, or why it failed, in one sentence with its proof."""

from typing import Annotated

import typer

from hourglass.cli.common.arguments import KnownExecution, LogFiles
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, Output, say, show, show_one
from hourglass.cli.common.progress import working


async def why(
    context: Context,
    execution: KnownExecution,
    phase: Annotated[
        str | None,
        typer.Argument(help="The phase's name, or its number from 0. Otherwise the one that it stalls on."),
    ] = None,
    attempt: Annotated[
        int | None, typer.Option(min=1, help="Which attempt of the phase; otherwise the latest.")
    ] = None,
    log: LogFiles = None,
    output: Output = Format.table,
) -> None:
    """Explain why a phase is stalled or failed, and why operators did not sign.

    EXECUTION may also be the hash of a plain task, or a schedule's address: then it says what the schedule waits for,
    or why it has not started what was due.

    It compares the chain with aggregators' memories, the bus and nodes' logs. If none of them knows, it says so: it
    never guesses. For a CONTINUOUS phase it names the missed ticks, and who was missing in each.
    """
    # Shell completion loads this file, and reading records takes much more.
    from hourglass.cli.executions.explaining import explain

    with working("Asking the chain, aggregators and the bus"):
        told = await explain(context, execution, phase, attempt, log or ())
    if output is Format.json:
        show_one(output, told)
        return
    say(told["sentence"])
    show(output, "", told["proofs"])
    if told["advice"]:
        say(f"→ {told['advice']}")
    if told["cause"]:
        say(f"  {told['cause']}: docs/reasons.md", dim=True)
