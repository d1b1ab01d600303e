"""`hourglass avs`: launches and changes an AVS from one file."""

import logging
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from hourglass.avs.deployment import TIMELOCK, AvsDeployment
from hourglass.avs.log_cache import LogCache
from hourglass.avs.planning.discovery import open_deployment
from hourglass.checks.results import Grade
from hourglass.cli.avs.files import DEFAULT_AVS_FILE, AvsFile, load_avs
from hourglass.cli.avs.init import init
from hourglass.cli.avs.join import join
from hourglass.cli.avs.leave import leave
from hourglass.cli.avs.rehearse import rehearse
from hourglass.cli.common.arguments import KeyPassword, duration_option
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, Output, print_wrapped, show_record
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.common.sending import TerminalProgress
from hourglass.settings.quantities import parse_amount_with_unit
from hourglass.settings.usage_errors import invalid_config_error

if TYPE_CHECKING:
    from hourglass.avs.applying import Applier
    from hourglass.avs.steps import AvsPlan

app = typer.Typer()
app.command()(init)
SUMMARIES = {
    Grade.A: "everything passes.",
    Grade.B: "one or two warnings or unknown results.",
    Grade.C: "several warnings or unknown results.",
    Grade.D: "the AVS is unsafe, or cannot do part of its work.",
    Grade.F: "the AVS is not deployed.",
}


async def check(
    file: AvsFile = DEFAULT_AVS_FILE,
    value_at_risk: Annotated[
        str | None,
        typer.Option(
            metavar="AMOUNT",
            help="The most that false results could take from consumers, in the unit of `min_stake`, such as "
            "`500 ether`. Default: unknown.",
        ),
    ] = None,
    strict: Annotated[bool, typer.Option("--strict", help="Exit with 1 for every grade but A.")] = False,
    check_timeout: Annotated[
        float, duration_option(help="Seconds after which a check's result is unknown.")
    ] = 120,
    output: Output = Format.table,
) -> None:
    """Grade a live AVS: its roles, admission, stake, operator tables, funds and contract versions. Needs no key.

    The grades and exit codes are those of `hourglass doctor`: 0 for A to C, and 1 for D and F. An unknown result counts
    as a warning, so it rules out an A.
    """
    from hourglass.checks.avs.checks import run_checks
    from hourglass.cli.doctor.app import report

    value = None if value_at_risk is None else _parse_amount(value_at_risk)
    async with open_deployment(*load_avs(file), LogCache.of_user(print_note)) as deployment:
        findings = await run_checks(deployment, value, check_timeout, TerminalProgress())
    if report(findings, output, SUMMARIES) is not Grade.A and strict:
        raise typer.Exit(Exit.FAILED)


def _parse_amount(text: str) -> int:
    try:
        # A bare number would be read as wei, and almost any stake would then pass.
        return parse_amount_with_unit(text)
    except ValueError:
        raise invalid_config_error(
            f"--value-at-risk {text}: expected an amount with a unit, such as `500 ether`."
        ) from None


@app.command()
async def plan(file: AvsFile = DEFAULT_AVS_FILE, output: Output = Format.table) -> None:
    """Show the difference between the AVS file and the chains, with its cost. Sends nothing, and needs no key."""
    from hourglass.cli.avs.plan_view import print_plan, review_plan

    async with open_deployment(*load_avs(file), LogCache.of_user(print_note)) as deployment:
        _, fields = await await_with_progress("Reading the chains", review_plan(deployment, file))
    if output is Format.json:
        show_record(output, fields)
    else:
        print_plan(fields)


@app.command()
async def apply(
    file: AvsFile = DEFAULT_AVS_FILE,
    key: Annotated[
        Path | None,
        typer.Option(
            help="The paying account: a keystore, or a file with 64 hexadecimal digits. Default: `key`."
        ),
    ] = None,
    password_file: KeyPassword = None,
    network_file: Annotated[
        Path | None,
        typer.Option(help="The network file to write. Default: network.yaml next to the AVS file."),
    ] = None,
    invitation: Annotated[
        Path | None,
        typer.Option(help="The invitation to write. Default: invitation.yaml next to the AVS file."),
    ] = None,
    yes: YesOption = False,
    output: Output = Format.table,
) -> None:
    """Make the chains match the AVS file, and write the network file and the invitation for the other parties.

    The account deploys the contracts, which belong to a timelock from the start. Calls that only the owner may make are
    written to a file for the Safe's Transaction Builder. A launch needs one run. For a later change, run the command
    again after the timelock's delay. After an interruption, it sends only what is missing.

    With `tables: own`, any account also refreshes the operator tables that are due, and tops up the balances from which
    the verifiers reimburse aggregators. A --key that can send none of the changes, because they need another ordinary
    account's key, only refreshes. A destination chain gets its first table through the timelock, so run the command
    again once operators have joined, and after the delay. It resets that chain in the same way if handovers fail.

    Exits with 2 if --key can send nothing because the next transactions need another account's key.
    """
    from hourglass.avs.applying import Applier
    from hourglass.avs.steps import make_plan
    from hourglass.chain.transactions.account import load_account
    from hourglass.chain.transactions.account_config import KeyConfig
    from hourglass.cli.avs import outputs
    from hourglass.cli.avs.plan_view import print_plan, review_plan
    from hourglass.cli.common.log_setup import set_up_lazy_logs

    config, record = load_avs(file)
    key_config = KeyConfig(file=key, password_file=password_file) if key else config.key
    account = load_account(key_config) if key_config else None
    network_file = network_file or file.with_name("network.yaml")
    invitation = invitation or file.with_name("invitation.yaml")
    async with open_deployment(config, record, LogCache.of_user(print_note)) as deployment:
        outputs.read_network_settings(network_file, deployment)
        outputs.prepare_bus_folder(config, record)
        outputs.read_bus_certificate(config)
        if account is not None:
            set_up_lazy_logs(logging.ERROR)
        applier = Applier(deployment, file, account, TerminalProgress())
        await applier.finish_previous_run()
        planned, fields = await await_with_progress("Reading the chains", review_plan(deployment, file))
        if planned.changes or fields["upkeep"]:
            print_plan(fields, to_stderr=True)
            if account is not None:
                require_consent(f"Apply these changes, paying from {account.address}?", yes)
        remaining = await applier.run(planned)
        is_launched = await _is_launched(deployment)
        written = {}
        # The files need not wait for the owner's signature, because `avs join` checks them against the chain.
        if is_launched or not any(change.creates and change.sender is None for change in remaining.changes):
            outputs.write_network_file(network_file, deployment, invitation)
            outputs.write_invitation(invitation, deployment)
            written = {"network file": str(network_file), "invitation": str(invitation)}
        # A key that may have been passed by mistake still refreshes, because work can depend on that, but pays no
        # top-up.
        approved_wei = sum(row["wei"] for row in fields["upkeep"])
        if await applier.keep_tables(approved_wei, may_fund=key is None or not applier.needs_another_key):
            remaining = await make_plan(deployment)
        if key is not None:
            applier.require_useful_key()
    result = {"avs": str(deployment.avs), "complete": not remaining.changes, **written}
    _show_result(output, result, remaining, applier)
    if remaining.changes and output is Format.table:
        # A former admin's handover is followed by the owner's operation, which needs another run.
        is_last_round = not is_launched and all(
            change.sender == deployment.sites[change.chain_id].timelock for change in remaining.changes
        )
        print_wrapped(
            f"→ Once these calls are executed, the AVS is launched: send {invitation} to the other parties."
            if is_last_round
            else "→ Then run `hourglass avs apply` again."
        )


async def _is_launched(deployment: AvsDeployment) -> bool:
    """Return True if every timelock has executed its first operation, which ends by setting the delay."""
    return all(
        [await site.read(TIMELOCK, site.timelock, "getMinDelay") for site in deployment.sites.values()]
    )


def _show_result(output: Format, result: dict[str, Any], remaining: AvsPlan, applier: Applier) -> None:
    from hourglass.cli.avs.plan_view import batch_fields, note_fields, print_notes, sent_fields, wait_fields

    notes = note_fields(remaining)
    notes["waiting"] = list(map(wait_fields, applier.waiting)) + notes["waiting"]
    if output is Format.json:
        sent = list(map(sent_fields, applier.sent))
        batches = list(map(batch_fields, applier.batches))
        show_record(output, result | {"sent": sent, "batches": batches} | notes)
        return
    show_record(
        output, result | {"complete": "yes" if result["complete"] else "no", "sent": len(applier.sent)}
    )
    for batch in applier.batches:
        for caveat in batch.caveats:
            print_warning(f"{batch.file.name}: {caveat}")
    print_notes(notes)


app.command()(join)
app.command()(leave)
app.command()(check)
app.command()(rehearse)
