"""The commands of `hourglass workflow`.

Each command imports its implementation lazily. Importing all of them up front would double the time of `--help`.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from enum import Enum
from pathlib import Path
from typing import Annotated, Any, ClassVar

import typer

from hourglass.cli.common.arguments import (
    CreatorOption,
    ExecutionArgument,
    ExecutionPrefix,
    OptionalExecutionPrefix,
    PhaseName,
    SkipPoliciesOption,
    WorkflowSpecArgument,
    chain_option,
    duration_option,
    parse_address_argument,
    parse_execution_id,
    parse_payload,
    require_latest_workflow,
    resolve_and_show,
)
from hourglass.cli.common.completion import complete_workflows
from hourglass.cli.common.confirmation import YesOption
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import NetworkOption, NetworkOrNone, load_network, load_network_if_any
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.common.progress import await_with_progress, show_progress
from hourglass.cli.common.screen import print_note
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.errors import ConfigError, HourglassError
from hourglass.operations.safe_mode import is_for_safe
from hourglass.settings.hex_text import parse_hex_option
from hourglass.settings.usage_errors import file_errors, invalid_config_error
from hourglass.workflow.definition import MAX_CONSUMER_GAS, WorkflowDefinition

app = typer.Typer()

MaxFeeOption = Annotated[
    str | None,
    typer.Option(
        help="The maximum fee to pay, in ether or in whole units of the fee vault's token. With a limit, a start sends "
        "its fee and gas deposit from the wallet, and does not use the account's balance in the vault."
    ),
]
WaitOption = Annotated[bool, typer.Option(help="Wait until the execution ends.")]
WaitTimeoutOption = Annotated[
    float,
    duration_option("--timeout", help="The maximum time to wait, in seconds or with a unit, such as 10m."),
]


@app.command()
async def validate(
    spec: Annotated[
        str | None,
        typer.Argument(
            metavar="[MODULE:NAME]",
            help="The workflow to load, as MODULE:NAME or FILE.py:NAME. Default: the project's workflows.",
            autocompletion=complete_workflows,
        ),
    ] = None,
    trigger_source: Annotated[
        list[str] | None,
        typer.Option(
            help="An address that may trigger conditional phases, as for `workflow register`. Repeatable."
        ),
    ] = None,
    creator: Annotated[
        str | None,
        typer.Option(
            help="The account that would register the workflow. Default: the account in the network file."
        ),
    ] = None,
    network: NetworkOrNone = None,
    output: Output = Format.table,
) -> None:
    """Check a workflow for errors and likely mistakes before you pay to register it.

    In a project, also reports whatever `dev`, `deploy contracts` or `release publish` would reject without a chain.
    Scans the handlers' code for a missing `await`, and for nondeterminism that would keep operators from agreeing:
    clocks, random numbers, and network or file access in phases that require identical results. Add `# hourglass:
    ignore` to a line to suppress its warning.

    If the project does not state the latest `rules`, names the protections that it lacks, without a warning.

    For each phase with a reducer, prints the share of total stake that can shift the result, and warns if any amount of
    stake can.

    For a workflow with `every`, estimates the gas of an idle month and of each action, and warns if idle executions
    dominate. The estimate excludes the consumers' own gas, and needs a network to include fees.

    With a network, also checks the operator sets, which operators serve the workflow, whether the account may register
    it, and the costs. No transactions are sent. ✓ means OK, ! marks a likely mistake, and ✗ marks an error that would
    be rejected. Exits with 1 if there is any ✗, which includes a project's file or workflow that does not load. Exits
    with 2 if the command line names no workflow that exists.
    """
    # Import lazily: only this command and `workflow register` need the code review modules.
    from hourglass.cli.workflow.review import review_workflow
    from hourglass.cli.workflow.review_json import as_json
    from hourglass.cli.workflow.review_text import print_review

    triggers = tuple(map(parse_address_argument, trigger_source or ()))
    network_config = load_network_if_any(network)
    errors = 0
    for workflow_spec in _project_specs(output) if spec is None else (spec,):
        report = await await_with_progress(
            "Checking", review_workflow(workflow_spec, triggers, creator, network_config)
        )
        errors += report.count("error")
        if output is Format.json:
            show_record(output, as_json(report))
        else:
            print_review(report)
    raise typer.Exit(Exit.FAILED if errors else Exit.FINE)


def _project_specs(output: Format) -> tuple[str, ...]:
    """Return the workflows of the current project. Raises ConfigError."""
    from hourglass.operations.project.settings import find_project, load_project

    folder = find_project()
    try:
        specs = () if folder is None else load_project(folder).specs(folder)
    except ConfigError:
        return (f"{folder}/workflow.py",)  # its review reports the project file's error
    if not specs:
        raise invalid_config_error(
            "No project here lists a workflow: name one as MODULE:NAME or FILE.py:NAME."
        )
    if len(specs) > 1 and output is Format.json:
        raise invalid_config_error(f"JSON output describes one workflow: name one of {', '.join(specs)}.")
    return specs


class GraphFormat(Enum):
    """The output formats of `hourglass workflow graph`."""

    mermaid = "mermaid"
    svg = "svg"


class GraphContext(Context):
    """A context without --output, because a drawing has its own formats."""

    options: ClassVar[Mapping[str, Any]] = {"network": NetworkOption}


@app.command()
async def graph(
    context: GraphContext,
    workflow: Annotated[
        str,
        typer.Argument(
            metavar="MODULE:NAME|WORKFLOW",
            help="The workflow: FILE.py, FILE.py:NAME or MODULE:NAME, or a registered workflow's name or id.",
        ),
    ],
    format: Annotated[
        GraphFormat,
        typer.Option("--format", "-f", help="The output format: Mermaid for Markdown, or an SVG image."),
    ] = GraphFormat.mermaid,
    out: Annotated[Path | None, typer.Option(help="The file to write. Default: standard output.")] = None,
    creator: CreatorOption = None,
) -> None:
    """Draw a workflow: its phases with their settings, dependencies and fallbacks."""
    from hourglass.project.workflow_files import load_workflow
    from hourglass.workflow.review.drawing.diagram import render_mermaid
    from hourglass.workflow.review.drawing.svg import render_svg

    if ":" in workflow or workflow.endswith(".py"):
        if context.explicit_file is not None:
            # Load the network first, so that the workflow's contract addresses resolve on the network's chain.
            load_network(context.explicit_file)
        definition = load_workflow(workflow).compile()
    else:
        with show_progress("Querying the chain"):
            definition = await _load_registered_definition(context, workflow, creator)
    text = render_mermaid(definition) if format is GraphFormat.mermaid else render_svg(definition)
    if out is None:
        typer.echo(sanitize_for_terminal(text), nl=False)
        return
    with file_errors(f"--out {out}"):
        out.write_text(text, "utf-8")


async def _load_registered_definition(context: Context, name: str, creator: str | None) -> WorkflowDefinition:
    workflow = await context.workflow(name, creator)
    hash_only = await (await context.chain()).hash_only_phases(workflow.workflow_id) or frozenset()
    return workflow.definition.with_hash_only_phases(hash_only)


@app.command()
async def register(
    context: AccountContext,
    spec: WorkflowSpecArgument,
    trigger_source: Annotated[
        list[str] | None,
        typer.Option(help="An address that may trigger conditional phases. Repeatable."),
    ] = None,
    again: Annotated[
        bool, typer.Option("--again", help="Register a new version even if nothing has changed.")
    ] = False,
    without_release: Annotated[
        bool,
        typer.Option(
            "--without-release",
            help="Replace a released version with one that operators serve from their own copy of the file.",
        ),
    ] = False,
    skip_policies: SkipPoliciesOption = False,
    timeout_s: Annotated[
        float,
        duration_option("--timeout", help="The maximum time to wait for a trust policy's delay, such as 2d."),
    ] = 600.0,
    max_fee: MaxFeeOption = None,
) -> None:
    """Register a workflow on-chain. A changed definition is registered as the workflow's next version.

    Before registering, warns about likely mistakes. Afterwards, warns if too few operators serve the workflow. Pays the
    registration fee if the network has a fee vault. To run these checks and also check operator sets without
    registering, use `workflow validate`.

    If consumers have trust policies, the definition is proposed to them first, and registered after their delays. Exits
    with 4 if a delay ends later than --timeout: run the command again then.

    This command does not distribute code. If the latest version is a release and any bundled file has changed, it
    refuses: use `release publish`.
    """
    from hourglass.cli.common.findings import print_warnings
    from hourglass.cli.workflow.serving_operators import check_serving_operators
    from hourglass.extensions.delivery.contracts.consumers import deliveries_client_or_none
    from hourglass.operations.declared.connected import keep_declared_feeds
    from hourglass.operations.policies.admission import AdmissionPendingError, resume_advice
    from hourglass.operations.project.changes import review_contracts
    from hourglass.operations.project.forwarder_checks import FORWARDER_RULE
    from hourglass.operations.registration import register
    from hourglass.operations.releases.building import definition_to_register
    from hourglass.operations.review.deployed_forwarders import review_deployed_forwarders
    from hourglass.operations.review.offline import offline_findings
    from hourglass.project.workflow_files import load_workflow
    from hourglass.workflow.review.code_review.rules import RULE_NAMES
    from hourglass.workflow.review.definition_warnings import Severity

    # Load the network first, so that the workflow's contract addresses resolve on the network's chain.
    network = context.network
    workflow = load_workflow(spec)
    definition = workflow.compile()
    triggers = tuple(map(parse_address_argument, trigger_source or ()))
    findings = offline_findings(workflow, definition, triggers)
    # Registering distributes no code, so an error in a handler does not prevent it.
    print_warnings(
        [
            replace(finding, severity=Severity.WARNING) if finding.rule in RULE_NAMES else finding
            for finding in findings
        ],
        definition,
    )
    payer = await context.payer()
    deployed = await review_deployed_forwarders(payer.chain, network, workflow, payer.address)
    print_warnings(deployed, definition)
    if errors := [
        finding.text
        for finding in (*findings, *deployed)
        if finding.severity is Severity.ERROR and finding.rule == FORWARDER_RULE
    ]:
        raise invalid_config_error(" ".join(errors))
    if not without_release:
        definition = await definition_to_register(
            payer.chain, network.chain, payer.address, definition, print_note
        )
    definition = await keep_declared_feeds(payer, workflow, definition)
    deliveries = await deliveries_client_or_none(definition, payer.chain, network.chain)
    deliveries_address = None if deliveries is None else deliveries.address
    print_warnings(
        await review_contracts(payer.chain, definition, payer.address, deliveries_address), definition
    )
    try:
        registration = await register(
            payer,
            definition,
            trigger_sources=triggers,
            max_fee=max_fee,
            again=again,
            drop_release=without_release,
            policy_timeout_s=None if skip_policies else timeout_s,
        )
    except AdmissionPendingError as pending:
        if context.output is Format.json:
            proposals = [proposal.as_json() for proposal in pending.proposals]
            context.show_record({"workflow": definition.name, "registered": False, "proposals": proposals})
        print_note(resume_advice(pending.proposals))
        raise typer.Exit(Exit.FINE if is_for_safe() else Exit.TIMEOUT) from None
    with suppress(HourglassError):  # the workflow is already registered, so a failed check is not an error
        print_warnings(
            await check_serving_operators(payer.chain, network, definition, payer.address, without=""),
            definition,
        )
    if not registration.is_new:
        print_note(
            "Only the workflow's consumers have changed, so no new version was needed."
            if registration.gas_used
            else "The workflow is already registered and has not changed. Nothing was sent."
        )
    fields = {
        "workflow": definition.name,
        "version": registration.version,
        "phases": len(definition.phases),
        "workflow id": "0x" + registration.workflow_id.hex(),
        "definition hash": "0x" + registration.definition_hash.hex(),
        "gas used": registration.gas_used,
    }
    context.show_record(fields | ({"fee": registration.fee} if registration.fee else {}))


@app.command()
async def execute(
    context: AccountContext,
    name: Annotated[str, typer.Argument(help="The name under which the workflow was registered.")],
    input: Annotated[
        str, typer.Option("--input", "-i", help="The payload: text, 0x-prefixed hex, or @FILE.")
    ] = "",
    creator: CreatorOption = None,
    max_fee: MaxFeeOption = None,
    cover: Annotated[
        str | None,
        typer.Option(help="Insure the execution: the ether to receive if it fails. See `hourglass cover`."),
    ] = None,
    wait: WaitOption = True,
    patience_s: WaitTimeoutOption = 600.0,
) -> None:
    """Execute the latest version of a workflow, and wait for the execution to end.

    Shows and pays the execution fee if the network has a fee vault. Exits with 1 if the execution fails or is
    cancelled, and with 4 if the wait times out.
    """
    from hourglass.cli.common.amounts import parse_ether_to_wei
    from hourglass.cli.workflow.executing import follow_execution, start_execution
    from hourglass.operations.insurance.executions import start_insured_execution

    payload = parse_payload(input)
    cover_wei = 0 if cover is None else parse_ether_to_wei(cover)
    payer = await context.payer()
    creator_address = context.address(creator)
    if cover_wei:
        registered = await require_latest_workflow(payer.chain, creator_address, name)
        execution_id = await start_insured_execution(payer, registered, payload, cover_wei, max_fee)
    else:
        starting = start_execution(payer, name, payload, creator_address, max_fee)
        execution_id = await await_with_progress(f"Starting {name}", starting)
    await follow_execution(payer.chain, execution_id, patience_s if wait else None, context.output)


@app.command()
async def retry(
    context: AccountContext,
    execution: ExecutionPrefix,
    wait: WaitOption = True,
    patience_s: WaitTimeoutOption = 600.0,
) -> None:
    """Run a failed execution's event again with the latest version, and wait for the new execution to end.

    Run it as the owner of the event's schedule, which pays the fee. Phases whose calls may have acted keep their
    results, and so do the phases before them, so nothing acts twice. The command first shows which phases are kept and
    which run. Exits as `workflow execute` does.
    """
    from hourglass.cli.workflow.executing import follow_execution
    from hourglass.operations.schedules.account import open_schedule_account
    from hourglass.operations.schedules.retrying import retry_event

    execution_id = await resolve_and_show(execution, context.network.chain)
    account = await open_schedule_account(await context.payer())
    started = await retry_event(account, execution_id)
    await follow_execution(account.chain, started, patience_s if wait else None, context.output)


@app.command()
async def trigger(
    context: AccountContext,
    execution: ExecutionArgument,
    phase: PhaseName,
    data: Annotated[
        str | None,
        typer.Option(help="The complete trigger data in hex. See the manual's page reference/triggers."),
    ] = None,
    price: Annotated[
        int | None, typer.Option(help="The price or value that the condition compares, in the feed's units.")
    ] = None,
    approvals: Annotated[
        Path | None,
        typer.Option(
            help="A file of approvals: the output of `workflow approve`, or one 0x… value per line."
        ),
    ] = None,
) -> None:
    """Trigger a phase that is waiting for a trigger source.

    Without --data, the command builds the trigger data itself: prices and values come from --price, approvals from
    --approvals or the network's aggregators, and events from the chain's logs since the phase started waiting. The
    contract then evaluates the condition.
    """
    from hourglass.cli.workflow.triggers import trigger_phase

    if data is not None and (price is not None or approvals is not None):
        raise invalid_config_error("--data cannot be combined with --price or --approvals.")
    execution_id = parse_execution_id(execution)
    context.show_record(await trigger_phase(context, execution_id, phase, data, price, approvals))


@app.command()
async def approve(
    context: AccountContext,
    execution: ExecutionArgument,
    phase: PhaseName,
    send: Annotated[
        bool,
        typer.Option(
            "--send", help="Also submit the approval to an aggregator, so that others can see and use it."
        ),
    ] = False,
    typed_data: Annotated[
        bool,
        typer.Option("--typed-data", help="Only print the EIP-712 typed data for a wallet to sign, as JSON."),
    ] = False,
    signature: Annotated[
        str | None,
        typer.Option(help="A wallet's signature of the typed data (0x…), to use instead of --key."),
    ] = None,
    signer: Annotated[
        str | None,
        typer.Option(
            help="The approving contract account (ERC-1271). Without --signature, the contract must "
            "already have approved on-chain."
        ),
    ] = None,
) -> None:
    """Sign an approval of a phase's current attempt for a MULTI_SIG condition, and print the signature.

    Nothing is sent unless you pass --send. With --send, `hourglass status` and the web console show the approval, and
    `workflow trigger` finds it automatically. Each new attempt needs a new approval.
    """
    from hourglass.cli.workflow.triggers import WalletSignature, approve_phase, build_approval_typed_data

    wallet = None
    if signature is not None or signer is not None:
        account = None if signer is None else parse_address_argument(signer)
        wallet = WalletSignature(parse_hex_option(signature or "0x", "--signature"), account)
    if not typed_data:
        context.show_record(await approve_phase(context, parse_execution_id(execution), phase, send, wallet))
    elif wallet is not None or send:
        raise invalid_config_error(
            "--typed-data only prints what to sign: omit --signature, --signer and --send."
        )
    else:
        show_record(
            Format.json, await build_approval_typed_data(context, parse_execution_id(execution), phase)
        )


@app.command()
async def cancel(
    context: AccountContext,
    execution: OptionalExecutionPrefix = None,
    dismiss: Annotated[
        bool,
        typer.Option(
            "--dismiss",
            help="Also give the execution's event up, whether or not the execution has ended. Only the workflow's "
            "creator can.",
        ),
    ] = False,
    workflow: Annotated[
        str | None,
        typer.Option(help="With --dismiss, the name of the workflow that --event or --lost refers to."),
    ] = None,
    event: Annotated[
        list[str] | None,
        typer.Option(
            metavar="TRANSACTION[:LOG_INDEX]",
            help="Dismiss the event in this transaction, even if it has no execution. If the transaction has several, "
            "add the log's index in its block. Repeatable.",
        ),
    ] = None,
    lost: Annotated[bool, typer.Option("--lost", help="Dismiss all of the workflow's lost events.")] = False,
    yes: YesOption = False,
) -> None:
    """Cancel a running execution that your account or one of your schedules started.

    A schedule still starts its next occurrence. To stop that too, use `hourglass schedule pause --cancel`.

    Fees for phases that have not completed are credited to the payer; see `hourglass fees withdraw`. A cancelled
    insured execution gets no payout, and its fees are refunded by `hourglass cover withdraw`.

    Dismiss an event before you serve it by hand. Aggregators then start it no more, and `hourglass status` does not
    count it as lost. The command first shows which of its calls have acted. It refuses while a certified call can still
    act, because anyone can deliver that call.
    """
    if dismiss:
        from hourglass.cli.workflow.dismiss import dismiss_events

        await dismiss_events(context, execution, workflow, event or (), lost, yes)
        return
    if workflow or event or lost:
        raise invalid_config_error(
            "--workflow, --event and --lost select events to give up, so they need --dismiss."
        )
    if execution is None:
        raise invalid_config_error("Name the execution to cancel. `hourglass status` lists the recent ones.")
    from hourglass.operations.cancelling import cancel_running

    execution_id = await resolve_and_show(execution, context.network.chain)
    gas = (await cancel_running(await context.payer(), execution_id)).gas_used
    context.show_record({"execution": "0x" + execution_id.hex(), "status": "CANCELLED", "gas used": gas})


@app.command()
async def deliver(
    context: AccountContext,
    execution: ExecutionPrefix,
    phase: PhaseName,
    on_chain: Annotated[
        int | None,
        chain_option(
            help="Deliver to the consumer on this destination chain, from `chains` in the network file. An "
            "aggregator collects the operators' signatures, and you pay for gas on that chain."
        ),
    ] = None,
    gas_limit: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=MAX_CONSUMER_GAS,
            help="First set the consumer's gas limit for this phase and version, if the result is undelivered. "
            "Only the creator can.",
        ),
    ] = None,
) -> None:
    """Deliver a phase's certified result to its consumer contract.

    Aggregators deliver results automatically. Use this command if they have given up on a delivery or none is running.
    Delivery is permissionless, and the consumer acts on each result only once. The call is simulated first, so a revert
    costs nothing. Exits with 1 if the consumer rejects the result.
    """
    from hourglass.cli.workflow.deliver import deliver_result

    execution_id = await resolve_and_show(execution, context.network.chain)
    context.show_record(await deliver_result(context, execution_id, phase, on_chain, gas_limit))
