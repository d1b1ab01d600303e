"""The commands of `hourglass workflow`.

What a command does is imported when it runs: all of it takes as long to load as `--help` otherwise takes.
"""

import json
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from hourglass.cli.common.arguments import (
    CreatorOption,
    ExecutionArgument,
    PhaseName,
    Spec,
    address_of,
    data_of,
    execution_of,
    payload_of,
)
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.duration_options import duration_option
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import NetworkOrNone, load_network_if_any
from hourglass.cli.common.output import Format, Output, show_one
from hourglass.cli.common.progress import during
from hourglass.cli.common.refusals import invalid_config
from hourglass.cli.common.screen import note
from hourglass.cli.workflow.graph import graph
from hourglass.errors import HourglassError

app = typer.Typer()

MaxFee = Annotated[
    str | None, typer.Option(help="The highest fee to pay, in ether or in the vault's whole tokens.")
]


@app.command()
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


app.command()(graph)


@app.command()
async def register(
    context: Context,
    spec: Spec,
    trigger_source: Annotated[
        list[str] | None,
        typer.Option(help="An address that may trigger conditional phases. Repeat it for more."),
    ] = None,
    again: Annotated[
        bool, typer.Option("--again", help="Register a new version even if nothing has changed.")
    ] = False,
    max_fee: MaxFee = None,
    output: Output = Format.table,
) -> None:
    """Register a workflow on-chain. A changed definition becomes the name's next version.

    First warns of likely mistakes; `workflow validate` does so without registering, and also checks operator sets.
    Afterwards warns if too few operators serve it. Pays the fee vault's price, if there is a vault.
    """
    from hourglass.cli.insurance.executions import print_fee
    from hourglass.cli.project.changes import review_contracts
    from hourglass.cli.workflow.review import offline_findings, tell
    from hourglass.cli.workflow.serving_operators import served
    from hourglass.client.registering import register
    from hourglass.extensions.delivery.contracts.consumers import deliveries_for
    from hourglass.extensions.delivery.contracts.remote_consumers import reports_for
    from hourglass.project.workflow_files import load_workflow

    # Before the workflow, whose contracts are on this network's chain.
    network = context.network
    workflow = load_workflow(spec)
    definition = workflow.compile()
    triggers = tuple(map(address_of, trigger_source or ()))
    tell(offline_findings(workflow, definition, triggers), definition)
    payer = await context.payer()
    deliveries = await deliveries_for(definition, payer.chain, network.chain)
    where = None if deliveries is None else deliveries.address
    tell(await review_contracts(payer.chain, definition, payer.address, where), definition)
    reports = await reports_for(definition, payer.chain, network.chain)
    others = [one.chain_id for one in network.chains]
    given = triggers, max_fee, again, print_fee, deliveries, reports, others
    sent = register(payer.chain, payer.sender, definition, *given)
    made = await during(f"Registering {definition.name}", sent)
    with suppress(HourglassError):  # it is registered, whether or not this check works
        tell(await served(payer.chain, network, definition, without=""), definition)
    if not made.is_new:
        note(
            "Only the delivery of its results has changed, so no new version was needed."
            if made.gas_used
            else "It is already registered and has not changed. Nothing was sent."
        )
    shown = {
        "workflow": definition.name,
        "version": made.version,
        "phases": len(definition.phases),
        "workflow id": "0x" + made.workflow_id.hex(),
        "definition hash": "0x" + made.definition_hash.hex(),
        "gas used": made.gas_used,
    }
    show_one(output, shown | ({"fee": made.fee} if made.fee else {}))


@app.command()
async def execute(
    context: Context,
    name: Annotated[str, typer.Argument(help="The name under which the workflow was registered.")],
    input: Annotated[
        str, typer.Option("--input", "-i", help="The payload: text, 0x-hexadecimal, or @FILE.")
    ] = "",
    creator: CreatorOption = None,
    max_fee: MaxFee = None,
    cover: Annotated[
        str | None, typer.Option(help="The ether to receive if the execution fails, see `hourglass cover`.")
    ] = None,
    wait: Annotated[bool, typer.Option(help="Wait until the execution ends.")] = True,
    patience_s: Annotated[
        float, duration_option("--timeout", help="The longest time to wait, in seconds or as 10m.")
    ] = 600.0,
    output: Output = Format.table,
) -> None:
    """Execute the newest version of a workflow, and wait for its end.

    Shows and pays the fee vault's price, if there is a vault. Exits with 1 if the execution fails or is cancelled, and
    with 4 if it does not end in time.
    """
    from hourglass.cli.fees.app import wei_of
    from hourglass.cli.insurance.executions import start_covered
    from hourglass.cli.workflow.executing import newest, start_execution, wait_for_end

    payload, cover_wei = payload_of(input), 0 if cover is None else wei_of(cover)
    payer = await context.payer()
    by = context.address(creator)
    if cover_wei:
        found = await newest(payer.chain, by, name)
        execution_id = await start_covered(payer, found, payload, cover_wei, max_fee)
    else:
        started = start_execution(payer, name, payload, by, max_fee)
        execution_id = await during(f"Starting {name}", started)
    if wait:
        note(f"Execution 0x{execution_id.hex()} has started.")
        raise typer.Exit(await wait_for_end(payer.chain, execution_id, patience_s, output))
    show_one(output, {"execution": "0x" + execution_id.hex()})


@app.command()
async def trigger(
    context: AccountContext,
    execution: ExecutionArgument,
    phase: PhaseName,
    data: Annotated[
        str | None,
        typer.Option(help="The condition's complete data in hexadecimal, see docs/reference/triggers.md."),
    ] = None,
    price: Annotated[
        int | None, typer.Option(help="The price or value to compare, in the feed's own units.")
    ] = None,
    approvals: Annotated[
        Path | None,
        typer.Option(help="A file with approvals, as `workflow approve` prints them, or one 0x… per line."),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Trigger a phase that waits for a trigger source.

    Without --data the command builds the condition's data: prices and values from --price, approvals from --approvals
    or from the network's aggregators, events from the chain's logs since the phase started waiting. The contract checks
    the condition.
    """
    from hourglass.cli.workflow.triggers import GivenData, trigger_phase

    given = GivenData(data, price, approvals)
    show_one(output, await trigger_phase(context, execution_of(execution), phase, given))


@app.command()
async def approve(
    context: AccountContext,
    execution: ExecutionArgument,
    phase: PhaseName,
    send: Annotated[
        bool,
        typer.Option(
            "--send", help="Also hand it in to the network's aggregators, for others to see and use."
        ),
    ] = False,
    typed_data: Annotated[
        bool,
        typer.Option("--typed-data", help="Only print the EIP-712 typed data for a wallet to sign, as JSON."),
    ] = False,
    signature: Annotated[
        str | None, typer.Option(help="A wallet's signature of the typed data, 0x…, instead of --key.")
    ] = None,
    signer: Annotated[
        str | None,
        typer.Option(
            help="The contract account (ERC-1271) that approves. Without --signature it must have approved on-chain."
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Approve an attempt of a phase, and print the signature, which a MULTI_SIG condition counts.

    Sends nothing without --send. With it, `hourglass status` and the console show who has approved, and
    `workflow trigger` finds the approvals. A new attempt needs a new approval.
    """
    from hourglass.cli.workflow.triggers import WalletSignature, approve_phase, typed_data_of

    wallet = None
    if signature is not None or signer is not None:
        account = None if signer is None else address_of(signer)
        wallet = WalletSignature(data_of(signature or "0x", "--signature"), account)
    if not typed_data:
        show_one(output, await approve_phase(context, execution_of(execution), phase, send, wallet))
    elif wallet is not None or send:
        raise invalid_config("--typed-data only prints what to sign: omit --signature, --signer and --send.")
    else:
        show_one(Format.json, await typed_data_of(context, execution_of(execution), phase))


@app.command()
async def cancel(
    context: AccountContext, execution: ExecutionArgument, output: Output = Format.table
) -> None:
    """Cancel a running execution. Only its initiator can do so.

    Fees for phases that have not completed become the payer's credit: see `hourglass fees withdraw`. If the execution
    has cover, nothing is paid out for it, and `hourglass cover withdraw` pays back the fees.
    """
    from hourglass.cli.workflow.triggers import cancel_execution

    show_one(output, await cancel_execution(context, execution_of(execution)))


@app.command()
async def deliver(
    context: AccountContext,
    execution: ExecutionArgument,
    phase: PhaseName,
    on_chain: Annotated[
        int | None,
        typer.Option(
            "--chain",
            metavar="ID",
            help="Deliver it to the consumer on this chain of the network file's `chains`. An aggregator has operators "
            "sign it, and you pay there.",
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Deliver a phase's certified result to its consumer contract. Anybody may do so; the consumer acts on it once.

    Aggregators do this automatically. Use the command for deliveries that they have given up, or without aggregators.
    It simulates the call first, so a refusal costs nothing. Exits with 1 if the consumer refuses.
    """
    from hourglass.cli.workflow.deliver import deliver_elsewhere, deliver_result

    which = execution_of(execution), phase
    if on_chain is None:
        show_one(output, await deliver_result(context, *which))
    else:
        show_one(output, await deliver_elsewhere(context, *which, on_chain))
