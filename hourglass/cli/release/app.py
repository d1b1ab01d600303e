"""The commands of `hourglass release`. Each imports its implementation lazily, to keep `--help` fast."""

import logging
import sys
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from hourglass.cli.common.arguments import (
    CreatorOption,
    SkipPoliciesOption,
    duration_option,
    parse_address_argument,
)
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.exit_codes import Exit, exit_code
from hourglass.cli.common.output import Format, Output, print_error, print_wrapped
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.safe_mode import is_for_safe

if TYPE_CHECKING:
    from hourglass.operations.closing.outcome import Closing, Money
    from hourglass.operations.releases.switching import SwitchOptions

app = typer.Typer()

DIGEST_HELP = "The release's digest, or at least its first 8 hex digits."


@dataclass(frozen=True, slots=True)
class SwitchArguments:
    """The options with which `publish` and `rollback` switch the workflows to a release."""

    wait: Annotated[
        bool,
        typer.Option(help="Wait for a quorum. With --no-wait, register only if a quorum is already ready."),
    ] = True
    timeout_s: Annotated[
        float,
        duration_option(
            "--timeout",
            help="The maximum time to wait for a quorum or a trust policy, such as 2d.",
        ),
    ] = 600.0
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            help="Register even if a scheduled stream would get gaps, a destination chain is unreachable, or no "
            "quorum is ready. New executions time out until one is.",
        ),
    ] = False
    skip_policies: SkipPoliciesOption = False
    trigger_source: Annotated[
        list[str] | None,
        typer.Option(
            help="An address that may trigger conditional phases, or `none`. Repeatable. Default: the trigger sources "
            "of each workflow's latest version."
        ),
    ] = None
    max_fee: Annotated[
        str | None,
        typer.Option(
            help="The maximum fee of each registration and each restarted execution, in ether or in whole units of the "
            "fee vault's token."
        ),
    ] = None

    def parse(self) -> SwitchOptions:
        """Return the options of the operation. Raises ConfigError."""
        from hourglass.operations.releases.switching import SwitchOptions

        sources = (parse_address_argument(text) for text in self.trigger_source or () if text != "none")
        wait = self.wait and not is_for_safe()
        addresses = tuple(sources) if self.trigger_source else None
        return SwitchOptions(wait, self.timeout_s, self.force, addresses, self.max_fee, self.skip_policies)


@app.command()
async def build(
    file: Annotated[
        Path | None, typer.Option(help="Write the bundle to this file, such as dist/release.tar.")
    ] = None,
    output: Output = Format.table,
) -> None:
    """Build the project's bundle, and print its digest, size and files.

    The same source gives the same digest on every machine. Nothing is published. A published bundle is public, so check
    the list of files, and adjust it with `release.include` and `release.exclude` in hourglass.yaml.

    The command installs the locked packages from your package index, and loads the bundle as an operator would. It
    warns about unlocked imports, omitted data files, and bundled files that Git ignores.
    """
    from hourglass.cli.common.log_setup import set_up_lazy_logs
    from hourglass.cli.common.sending import TerminalProgress
    from hourglass.cli.release.bundle_output import show_bundle, write_bundle
    from hourglass.operations.project.settings import require_project
    from hourglass.operations.releases.building import build_project
    from hourglass.operations.releases.checking import check_bundle

    folder = require_project()
    bundle = build_project(folder)
    set_up_lazy_logs(logging.ERROR)
    await check_bundle(folder, bundle, TerminalProgress())
    if file is not None:
        write_bundle(bundle, file, folder)
    show_bundle(bundle, output)


@app.command()
def verify(
    digest: Annotated[str, typer.Argument(help="The release's digest: 0x and 64 hex digits.")],
    bundle: Annotated[
        Path | None,
        typer.Option(
            help="The published bundle. Compare it with the source, and run none of the project's code."
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Check that the project's source builds a release with this digest. Exit with 1 if it does not.

    Without --bundle, this imports the project's workflows, which runs their code with your privileges. For source that
    you do not trust, pass --bundle: workflow names, hosts and secrets are then read from the bundle, and any
    differences are shown.
    """
    from hourglass.cli.release.bundle_output import verify_project

    if not verify_project(digest, bundle, output):
        raise typer.Exit(Exit.FAILED)


@app.command()
async def publish(
    context: AccountContext,
    mirror: Annotated[
        list[str] | None,
        typer.Option(
            metavar="URL",
            help="An https URL at which you host the file from `release build --file`. Repeatable, up to 4 times.",
        ),
    ] = None,
    project: Annotated[
        str | None,
        typer.Option(
            help="The label that groups this project's releases. Default: the label of the workflows' current "
            "release, or else the first workflow's name. Workflows of this label that the project lacks are stopped."
        ),
    ] = None,
    deposit: Annotated[
        str | None,
        typer.Option(
            help="Also create the declared schedules that do not exist yet, each with this much ether. Each "
            "gets a daily limit, which `hourglass schedule limit` changes."
        ),
    ] = None,
    renewal_deposit: Annotated[
        str | None,
        typer.Option(
            help="With --deposit: if streams get new schedules, also add this much ether, in total, to the account "
            "that replaces executions whose operator table is rejected."
        ),
    ] = None,
    *,
    given: SwitchArguments,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Print the plan, and send and upload nothing.")
    ] = False,
    yes: YesOption = False,
) -> None:
    """Publish the project's code to operators, and switch its workflows to it once a stake quorum is ready.

    The command first shows every difference between the project and the chains, and asks for confirmation. Without a
    terminal it needs --yes, unless the plan only switches to the new code and creates the schedules of --deposit.

    The command builds the bundle, uploads it to the bus and announces it on-chain. Once enough operators are ready for
    every phase, it registers each workflow's next version. Schedules then run the new version, and running streams move
    to it without a gap. Your executions that are still watching, with `watch` or `until`, are cancelled and restarted
    on it. Other running executions finish on their old code.

    If consumers have trust policies, the new definitions are proposed to them on every chain, and registered only after
    the policies' delays. The command says when they end, and exits at once if that is later than --timeout.

    After the registration, it deploys, connects and funds the `feeds` and `funding` of hourglass.yaml. It pays each
    deposit only once, and says how long the deposit lasts and how many actions a day the budget allows. It replaces the
    schedule of an edited trigger, stops removed triggers and workflows, and returns their deposits.

    Run the command again to resume after an interruption, or to restore the bundle on a wiped bus. Exits with 4 if a
    wait times out, and with 1 if the replacement of an execution cannot start. Exits with 5 if the release is
    registered but cannot act yet, as when a policy's owner must list its schedule, and prints who must do what.
    """
    from hourglass.cli.release.switch_output import show_switch, switch_exit_code
    from hourglass.operations.project.settings import require_project
    from hourglass.operations.releases.publishing import publish_project

    folder = require_project()
    options = given.parse()

    def confirm(is_routine: bool) -> bool:
        require_consent("Publish, and apply this plan?", yes or (is_routine and not sys.stdin.isatty()))
        return yes or sys.stdin.isatty()

    switch = await publish_project(
        await context.payer(),
        folder,
        options,
        project=project,
        mirrors=mirror or (),
        deposit=deposit,
        renewal_deposit=renewal_deposit,
        confirm=confirm,
        dry_run=dry_run,
    )
    show_switch(switch, context.output)
    raise typer.Exit(switch_exit_code(switch, options))


@app.command()
async def rollback(
    context: AccountContext,
    digest: Annotated[
        str | None, typer.Argument(help=f"{DIGEST_HELP} Default: the previous release.")
    ] = None,
    project: Annotated[
        str | None,
        typer.Option(help="The project to roll back. Default: the only one, or the current folder's."),
    ] = None,
    *,
    given: SwitchArguments,
) -> None:
    """Return to an earlier release, by registering its workflows and consumers again as new versions.

    Needs no source, and runs none of the release's code. Policies and executions switch as with `release publish`, and
    schedules stay as they are. Repeating the command resumes the same rollback; to go further back, name a digest.
    The exit codes are those of `release publish`, but only the schedules are checked.
    """
    from hourglass.cli.release.switch_output import show_switch, switch_exit_code
    from hourglass.operations.releases.rollback import roll_back

    options = given.parse()
    switch = await roll_back(await context.payer(), digest, project, options)
    show_switch(switch, context.output)
    raise typer.Exit(switch_exit_code(switch, options))


@app.command()
async def close(
    context: AccountContext,
    workflows: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[WORKFLOW]...",
            help="The names of registered workflows, which need no project. Default: the project's workflows.",
        ),
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the plan, and send nothing.")] = False,
    yes: YesOption = False,
) -> None:
    """Stop a service on every chain, and return all its money.

    The command shows its plan and asks for confirmation. It ends the schedules, cancels the running executions, and
    withdraws the deposits, refunds, fee balance, gas deposits and insurance offers. Money that the account's other
    services share stays.

    A cancelled stream's lock is held for a while. The command lists such money with its date. Run it again then, or
    after an interruption.

    Exits with 5 while money is pending, and with 3 if a chain is unreachable. The other chains are still closed.
    """
    from hourglass.operations.closing.service import close_workflows

    payer = await context.payer()
    closing = await close_workflows(
        payer,
        workflows or (),
        dry_run=dry_run,
        confirm=lambda: require_consent("Close, and apply this plan?", yes),
    )
    if context.output is Format.json:
        context.show_record(_closing_fields(closing, dry_run))
    else:
        chain_ids = [payer.chain.chain_id, *(other.chain_id for other in payer.network.chains)]
        _print_closing(closing, dry_run, chain_ids)
    for chain_id, error in closing.failures:
        print_error(f"Chain {chain_id} is not closed, so run the command again after fixing this. {error}")
    if closing.failures:
        raise typer.Exit(max(exit_code(error) for _, error in closing.failures))
    raise typer.Exit(Exit.PENDING if closing.pending and not dry_run else Exit.FINE)


def _closing_fields(closing: Closing, dry_run: bool) -> dict[str, Any]:
    from hourglass.secrets.redaction import redact

    return {
        "workflows": list(closing.workflows),
        "dry run": dry_run,
        "plan": [{"chain id": chain_id, "step": text} for chain_id, text in closing.plan],
        "returned": [_money_fields(money) for money in closing.returned],
        "pending": [_money_fields(money) for money in closing.pending],
        "kept": [_money_fields(money) for money in closing.kept],
        "collect at": closing.collect_at and format_timestamp(closing.collect_at),
        "failures": [
            {"chain id": chain_id, "reason": error.reason.code, "detail": redact(error.detail)}
            for chain_id, error in closing.failures
        ],
    }


def _money_fields(money: Money) -> dict[str, Any]:
    return {
        "chain id": money.chain_id,
        "contract": str(money.contract),
        "what": money.description,
        "amount": money.currency.format_amount(money.amount),
        "units": str(money.amount),
        "token": money.currency.token and str(money.currency.token),
        "until": money.until and format_timestamp(money.until),
        "why": money.reason,
    }


def _print_closing(closing: Closing, dry_run: bool, chain_ids: list[int]) -> None:
    from hourglass.operations.closing.outcome import format_total

    sections = {"Returned": closing.returned, "Pending": closing.pending, "Stays": closing.kept}
    for title, amounts in sections.items():
        if amounts:
            print_wrapped(f"{title}: {format_total(amounts)}", bold=True)
        for money in amounts:
            until = f", until {format_timestamp(money.until)}" if money.until else ""
            print_wrapped(
                f"  {money.currency.format_amount(money.amount)} on chain {money.chain_id} in {money.contract}: "
                f"{money.description}{until}. {money.reason}"
            )
    names = ", ".join(closing.workflows)
    if dry_run:
        print_wrapped("This was a dry run, so nothing was sent.")
    elif closing.pending:
        when = f"from {format_timestamp(closing.collect_at)}" if closing.collect_at else "later"
        print_wrapped(f"→ To collect what is pending, run this command again {when}.")
    elif not closing.failures:
        rest = "Only shared money remains" if closing.kept else "No money remains"
        chains = " or ".join(map(str, chain_ids))
        print_wrapped(f"Closed: {names}. {rest} on chain {chains}.")


@app.command()
async def status(
    context: Context,
    digest: Annotated[str | None, typer.Argument(help=f"{DIGEST_HELP} Default: all releases.")] = None,
    creator: CreatorOption = None,
) -> None:
    """Show each release's versions, how much stake has it ready, and what the other operators are waiting for."""
    from hourglass.cli.release.status import load_history, show_status

    await show_status(context, await load_history(context, creator), digest, context.output)


@app.command(name="list")
async def list_releases(context: Context, creator: CreatorOption = None) -> None:
    """List an account's announced releases and their versions, newest first. Reads only the chain."""
    from hourglass.cli.release.status import load_history, show_list

    show_list(await load_history(context, creator), context.output)


@app.command()
async def withdraw(
    context: AccountContext,
    digest: Annotated[str, typer.Argument(help=DIGEST_HELP)],
    yes: YesOption = False,
    force: Annotated[
        bool, typer.Option("--force", help="Withdraw even if one of the release's versions is insured.")
    ] = False,
) -> None:
    """Withdraw an announcement, so that operators stop serving the release. An account can have 64 announcements.

    Executions that still run the release may fail, and you can no longer roll back to it. You cannot withdraw the
    release that a workflow's latest version runs.

    If a version of the release has an open insurance offer, --force is required. After the withdrawal, anyone could buy
    the insurance, let the execution fail, and collect the payout.
    """
    from hourglass.cli.release.status import load_history
    from hourglass.operations.releases.withdrawing import withdraw_release

    payer = await context.payer()
    history = await load_history(context, None)
    entry = history.find(digest)
    receipt = await withdraw_release(
        payer, history, entry.digest, partial(require_consent, yes=yes), force=force
    )
    context.show_record({"withdrawn": f"0x{entry.digest.hex()}", "gas used": receipt.gas_used})
