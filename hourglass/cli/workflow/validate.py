"""`hourglass workflow validate`: checks a workflow before anything is paid."""

import json
from typing import Annotated

import typer

from hourglass.cli.common.arguments import Spec, address_of
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import NetworkOrNone, load_network_if_any
from hourglass.cli.common.output import Format, Output
from hourglass.cli.common.progress import during


async def validate(
    spec: Spec,
    trigger_source: Annotated[
        list[str] | None,
        typer.Option(
            help="An address that may trigger conditional phases, as for `workflow register`. Repeat it for more."
        ),
    ] = None,
    creator: Annotated[
        str | None,
        typer.Option(help="The account that would register the workflow. Default: the network's own."),
    ] = None,
    network: NetworkOrNone = None,
    output: Output = Format.table,
) -> None:
    """Check a workflow before you pay for it: contract errors and likely mistakes.

    Also checks the handlers' code for what keeps operators from agreeing: clocks, random numbers, network and files in
    phases that must give equal results, and a missing `await`. `# hourglass: ignore` silences a line.

    For each phase with a reducer it prints the share of all stake that can move the result, and warns if any stake can.

    With a network it also checks operator sets, who serves the workflow, who may register it, and the costs. It sends
    nothing. ✓ is fine, ! runs but may be a mistake, ✗ would be refused. Exits with 1 if there is any ✗.
    """
    # Only this command and `workflow register` review code, and load what that takes.
    from hourglass.cli.workflow.review import as_json, print_review, review_workflow

    triggers, found = tuple(map(address_of, trigger_source or ())), load_network_if_any(network)
    report = await during("Checking", review_workflow(spec, triggers, creator, found))
    if output is Format.json:
        typer.echo(json.dumps(as_json(report), indent=2))
    else:
        print_review(report)
    raise typer.Exit(Exit.FAILED if report.count("error") else Exit.FINE)
