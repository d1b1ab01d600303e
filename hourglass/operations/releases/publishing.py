"""Publishes a project: builds its bundle, uploads and announces it, switches its workflows to it, and
applies its declarations.
"""

import re
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from itertools import takewhile
from pathlib import Path

from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_store import NatsStore
from hourglass.chain.contracts.releases import (
    MAX_ANNOUNCEMENTS,
    MAX_MIRROR_BYTES,
    MAX_MIRRORS,
    MAX_PROJECT_BYTES,
    Announcement,
    EvmReleases,
)
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.local_networks import is_local_network
from hourglass.errors import BusError, ChainError, ConfigError
from hourglass.extensions.delivery.contracts.consumers import (
    deliveries_client_or_none,
    reports_client_or_none,
)
from hourglass.operations.aggregator_features import check_aggregators
from hourglass.operations.declared.plan import Blocker, Plan, Step
from hourglass.operations.declared.project import Confirm, Declarations, batch_cancelling_steps
from hourglass.operations.declared.schedules import RequestedDeposits
from hourglass.operations.declared.split import has_own_deposit
from hourglass.operations.payer import Payer
from hourglass.operations.project.changes import review_contracts
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.preflight import check_project
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import load_project
from hourglass.operations.releases.blockers import find_unauthorized, find_unfunded
from hourglass.operations.releases.building import prepare_release
from hourglass.operations.releases.checking import check_bundle
from hourglass.operations.releases.handover import batch_cancellations
from hourglass.operations.releases.history import (
    ReleaseHistory,
    find_removed_workflows,
    read_history,
    require_releases,
    short_digest,
)
from hourglass.operations.releases.schedule_checks import check_schedules
from hourglass.operations.releases.starter_admission import Listing, admit_starters, open_listings
from hourglass.operations.releases.switching import (
    Switch,
    SwitchOptions,
    open_bus,
    plan_switch,
    routine_step,
    switch_to,
)
from hourglass.operations.review.deployed_forwarders import review_deployed_forwarders
from hourglass.operations.review.network_checks import FUNDS_RULE, PlannedRegistration
from hourglass.operations.review.offline import offline_findings
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import parse_limits, reread_schedules
from hourglass.operations.schedules.renewals import require_renewals
from hourglass.project.workflow_files import fresh_imports
from hourglass.reasons import Reason
from hourglass.releases.bundle import Bundle
from hourglass.releases.sandbox_waiver import find_waiver
from hourglass.releases.text import quoted
from hourglass.settings.urls import UrlRule
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.release import release_of, with_release
from hourglass.workflow.review.definition_warnings import Severity


async def publish_project(
    payer: Payer,
    folder: Path,
    options: SwitchOptions,
    *,
    project: str | None = None,
    mirrors: Sequence[str] = (),
    deposit: str | None = None,
    renewal_deposit: str | None = None,
    isolates_imports: bool = False,
    confirm: Confirm | None = None,
    dry_run: bool = False,
    built: tuple[Bundle, list[Workflow]] | None = None,
) -> Switch:
    """Publish the project in this folder. Steps that an earlier run completed are skipped.

    Args:
        payer: The creator.
        folder: The project folder.
        options: How to wait and register.
        project: The label of the announcement. Default: that of the workflows' current release, or else the
            name of the first workflow.
        mirrors: HTTPS URLs of the bundle. If empty, an existing announcement keeps its mirrors.
        deposit: The ether for each schedule that the workflows declare, or None to create no schedules.
        renewal_deposit: The ether for the renewal account, which is paid once, with a stream's new schedule.
        isolates_imports: Load the project's files again. A process that may have imported them earlier needs this.
        confirm: Gets consent to the plan. With None, the plan is reported and applied.
        dry_run: Report and return the plan, and send and upload nothing.
        built: The result of `prepare_release`, if the caller runs the workflows itself. It is not test-loaded.

    Raises:
        ConfigError: An option or setting is invalid, the state machine would reject a workflow, or a scheduled stream
            would get a gap.
        ReleaseError: The project cannot be bundled, or operators could not load the bundle.
        DefinitionError: A workflow is invalid.
        BusError: The bus is unreachable, or rejected the upload of a release without mirrors.
        ChainError: An RPC request or a transaction failed.
    """
    payer = replace(payer, project=folder)
    check_mirrors(mirrors)
    funding = load_project(folder).funding
    if has_own_deposit(funding.schedules) and deposit is not None:
        raise invalid_config_error(
            "hourglass.yaml has `funding.schedules`, which replaces --deposit: remove one of them."
        )
    limits = None if deposit is None else parse_limits(payer.network, deposit, None, None)
    renewal_wei = ETHER.parse_amount(renewal_deposit or "0", "--renewal-deposit")
    releases = await require_releases(payer.chain, payer.network.chain)
    with fresh_imports(folder, payer.chain.chain_id) if isolates_imports else nullcontext():
        bundle, workflows = built or prepare_release(folder)
        resolved = ResolvedProject.offline(folder, Outlines(folder, reuses_imports=True))
        doubts = list[str]()
        check_project(resolved, {}, (), doubts.append)
    announced = await releases.announcements(payer.address)
    known = next((entry for entry in announced if entry.digest == bundle.digest), None)
    if known is None and len(announced) >= MAX_ANNOUNCEMENTS:
        raise invalid_config_error(
            f"{payer.address} has {MAX_ANNOUNCEMENTS} announced releases, which is the limit: remove one with "
            "`hourglass release withdraw`."
        )
    if built is None:
        # Operators report whether an announced release loads.
        await check_bundle(folder, bundle, payer.progress, payer.chain.chain_id, loads=known is None)
    label = await _current_label(payer, workflows, announced) if project is None else project
    switch = Switch(known.project if known else project_label(label, workflows[0].name), bundle.digest)
    payer.progress.note(
        f"Release {short_digest(bundle.digest)} of {switch.project}: {len(bundle.files)} files, "
        f"{len(bundle.data):,} bytes. Published files are public."
    )
    reviews = [await _review(payer, workflow, bundle.digest, options) for workflow in workflows]
    definitions = [definition for definition, _ in reviews]
    shortfall = next((text for _, text in reviews if text), "")
    streams = {
        workflow.name
        for workflow, definition in zip(workflows, definitions, strict=True)
        if workflow.schedules and definition.has_only_streams
    }
    if renewal_wei:
        require_renewals(payer.chain, payer.network)
        if limits is None or not streams:
            raise invalid_config_error(
                "--renewal-deposit needs --deposit, and a workflow that declares a schedule and has only streams: "
                "remove the option, or use `hourglass schedule renewals --deposit ETHER`."
            )
    declarations = Declarations(
        payer,
        folder,
        workflows,
        definitions,
        options.max_fee,
        None if dry_run or shortfall else confirm,
        options.force,
    )
    if limits is not None and funding.deposit is not None:
        declarations.own_deposits = {"schedules": limits[1]} | (
            {"renewals": renewal_wei} if renewal_wei else {}
        )
    elif limits is not None:
        declarations.requested = RequestedDeposits(limits[0], limits[1], renewal_wei)
    find_removed = partial(_find_removed, workflows, switch.project, project)
    history = await _read_history(payer, releases)
    declarations.removed = find_removed(history)
    if label is None and known is None:
        _note_other_projects(payer, history)

    listings: list[Listing] = []

    async def add_switch(connected: Sequence[WorkflowDefinition], plan: Plan) -> None:
        for definition in connected:
            await check_schedules(payer, definition, plan, force=options.force)
        await plan_switch(payer, connected, options, plan)
        plan.steps[:0] = _plan_announcement(payer, switch, tuple(mirrors), known)
        async with open_listings(payer, connected, plan.starters) as (opened, _):
            listings.extend(opened)
        plan.steps += [listing.to_step() for listing in listings]
        plan.warn(*doubts)  # shown next to the question

    async def apply_declarations() -> None:
        if declarations.removed:  # Another project may have taken a workflow over during the wait.
            declarations.removed = find_removed(await _read_history(payer, releases))
        if listings:  # A listed successor lets this run end the schedule that it replaces.
            await admit_starters(payer, definitions, switch.declared.starters, listings)
        reviewed = switch.declared.steps
        switch.declared = await declarations.apply()
        # The second plan lacks the steps of the switch.
        before = list(takewhile(lambda step: step.apply is None, reviewed))
        after = [step for step in reviewed[len(before) :] if step.apply is None]
        switch.declared.steps = [*before, *switch.declared.steps, *after]
        switch.schedules += switch.declared.schedules

    switch.declared, definitions = await declarations.review(add_switch)
    if dry_run:
        if shortfall:
            payer.progress.warn(shortfall)
        return replace(switch, is_dry_run=True)
    if shortfall:
        raise _unpaid_fees_error(shortfall, switch.declared)
    if (waiver := find_waiver(payer.chain.chain_id)) is not None:
        waiver.add(bundle.digest)
        payer.progress.warn(
            "Local operators that have no sandbox run this release unconfined, with your permissions."
        )
    async with open_bus(payer, options) as bus:
        await _upload(payer, bus, bundle, has_mirrors=bool(mirrors or (known and known.mirrors)))
        await _announce(payer, releases, switch.project, bundle, tuple(mirrors), known)
        await switch_to(
            payer, bus, switch, definitions, options, declarations.require_funds, apply_declarations
        )
    if switch.schedules:
        await _refresh_schedules(payer, switch)
    if switch.registrations:
        switch.blockers += await admit_starters(payer, definitions, switch.declared.starters, listings)
        switch.blockers += await _find_blockers(payer, folder, switch, definitions)
        await batch_cancelling_steps(payer, switch.declared)
    await batch_cancellations(payer, switch.handovers)
    return switch


async def _find_blockers(
    payer: Payer, folder: Path, switch: Switch, definitions: Sequence[WorkflowDefinition]
) -> list[Blocker]:
    """Return the targets that reject their forwarders, and the triggers that have no schedule."""
    blockers = [blocker async for blocker in find_unauthorized(payer, folder, definitions)]
    # `hourglass dev` creates a local network's schedules.
    if (names := sorted(switch.declared.unscheduled)) and not await is_local_network(payer.chain):
        remedy = "Declare `funding.deposit`, or pass --deposit ETHER."
        blockers += [Blocker(f"Nothing funds a schedule for a trigger of {name}. {remedy}") for name in names]
    return blockers


async def _refresh_schedules(payer: Payer, switch: Switch) -> None:
    """Read the schedules after the last steps, and find the unfunded ones. A failed read changes no outcome."""
    try:
        switch.schedules = await reread_schedules(await open_schedule_account(payer), switch.schedules)
        overviews = [created.overview for created in switch.schedules]
        switch.blockers += [blocker async for blocker in find_unfunded(payer, overviews)]
    except ChainError as error:
        payer.progress.warn(
            "The schedules below may show an earlier state. Run `hourglass schedule list` for the current one. "
            f"Their last read failed: {error.detail}"
        )


async def _read_history(payer: Payer, releases: EvmReleases) -> ReleaseHistory:
    return await payer.progress.during(
        "Reading the releases", read_history(releases, payer.address, payer.progress)
    )


def _find_removed(
    workflows: Sequence[Workflow], label: str, given: str | None, history: ReleaseHistory
) -> list[str]:
    names = [workflow.name for workflow in workflows]
    return find_removed_workflows(history, names, given or label, is_label_given=given is not None)


def _note_other_projects(payer: Payer, history: ReleaseHistory) -> None:
    """Explain a first release, because the chain cannot tell a new project from one whose workflows were renamed."""
    if labels := history.current_projects():
        payer.progress.warn(
            f"This is a new project, so the workflows of {', '.join(labels)} keep running. If you have renamed "
            "the workflows of such a project, pass its label with --project, so that the old ones stop."
        )


def _plan_announcement(
    payer: Payer, switch: Switch, mirrors: tuple[str, ...], known: Announcement | None
) -> list[Step]:
    release = f"release {short_digest(switch.digest)} of {switch.project}"
    if known is None:
        text = f"Upload and announce {release}, which makes its files public."
    elif mirrors and mirrors != known.mirrors:
        text = f"Change the mirrors of {release} to {', '.join(mirrors)}."
    else:
        return []
    return [routine_step(payer.chain.chain_id, text)]


async def _current_label(
    payer: Payer, workflows: Sequence[Workflow], announced: Sequence[Announcement]
) -> str | None:
    """Return the project label of the release that these workflows currently run, or None if they run no release.

    If the workflows run different releases, the newest release decides.
    """
    versions = [await payer.chain.latest_workflow(payer.address, workflow.name) for workflow in workflows]
    current = {release_of(version.definition) for version in versions if version is not None}
    return next((entry.project for entry in reversed(announced) if entry.digest in current), None)


def project_label(given: str | None, first_workflow: str) -> str:
    """Return the label for an announcement. Raises ConfigError if the contract would reject the given one."""
    if given is None:
        return re.sub(r"[^!-~]", "-", first_workflow)[:MAX_PROJECT_BYTES]
    if not re.fullmatch(rf"[!-~]{{1,{MAX_PROJECT_BYTES}}}", given):
        raise invalid_config_error(
            f"--project {quoted(given)} must have 1 to {MAX_PROJECT_BYTES} ASCII characters, without spaces."
        )
    return given


def check_mirrors(mirrors: Sequence[str]) -> None:
    """Validate the mirror URLs from which operators can download a bundle.

    Raises ConfigError if the contract or agents would reject a URL. A URL with a password is also rejected, because
    mirror URLs become public.
    """
    if len(mirrors) > MAX_MIRRORS:
        raise invalid_config_error(f"There are {len(mirrors)} mirrors, and the limit is {MAX_MIRRORS}.")
    for number, url in enumerate(mirrors, 1):
        UrlRule((), if_several="give each its own --mirror").require(url, f"Mirror {number}")
        is_valid = re.match(r"(?i)https://(?:[^/?#@:\[\]]+|\[[0-9a-f:.]+\])(?::[0-9]*)?(?:[/?#]|$)", url)
        if not is_valid or not re.fullmatch(rf"[!-~]{{1,{MAX_MIRROR_BYTES}}}", url):
            # The URL is not quoted, because it may contain a password.
            raise invalid_config_error(
                f"Mirror {number} must be an https URL of at most {MAX_MIRROR_BYTES} ASCII characters, without "
                "spaces or a user name. It becomes public on the chain."
            )


async def _review(
    payer: Payer, workflow: Workflow, digest: bytes, options: SwitchOptions
) -> tuple[WorkflowDefinition, str]:
    """Check a workflow, and report its warnings and fee. Return its definition, and any shortfall for its fees.

    Raises ConfigError if the registration would be rejected. The check runs before the release is announced, so the
    author learns of a problem without waiting for operators.
    """
    chain = payer.chain
    config = payer.network.chain
    plain = workflow.compile()
    definition = with_release(plain, digest)
    latest = await chain.latest_workflow(payer.address, plain.name)
    if latest is not None and latest.definition == definition:
        return definition, ""
    triggers = options.sources_after(latest)
    deliveries = await deliveries_client_or_none(definition, chain, config)
    await reports_client_or_none(definition, chain, config)
    await check_aggregators(payer.network, definition)
    deliveries_address = None if deliveries is None else deliveries.address
    review = await PlannedRegistration(
        chain, definition, triggers, payer.address, deliveries_address, config.confirmations
    ).review()
    checked = offline_findings(workflow, plain, triggers)
    checked += await review_deployed_forwarders(chain, payer.network, workflow, payer.address)
    contracts = await review_contracts(chain, definition, payer.address, deliveries_address)
    findings = [*checked, *review.findings, *contracts]
    payer.progress.findings(findings, definition)
    errors = [finding for finding in findings if finding.severity is Severity.ERROR]
    problems = " ".join(finding.text for finding in errors)
    # A lack of funds is raised after the plan, which shows what else the creator must hold.
    if any(finding.rule != FUNDS_RULE for finding in errors):
        raise ConfigError(Reason.CALL_REFUSED, f"{plain.name!r} cannot be registered. {problems}")
    if (prices := review.costs.prices) is not None:
        payer.progress.note(
            f"Registering {plain.name} will cost {prices.currency.format_amount(prices.register)}."
        )
    return definition, problems


def _unpaid_fees_error(shortfall: str, plan: Plan) -> ConfigError:
    deposits = [
        f"The deposits on chain {chain_id} need another {ETHER.format_amount(wei)}."
        for chain_id, wei in plan.deposits().items()
    ]
    error = ConfigError(Reason.INSUFFICIENT_FUNDS, " ".join([shortfall, *deposits]))
    error.advice = "Send these amounts to the account, and run this command again."
    return error


async def _upload(payer: Payer, bus: NatsBus | None, bundle: Bundle, has_mirrors: bool) -> None:
    if bus is None:
        if not has_mirrors:
            raise invalid_config_error(
                "Without the bus, operators cannot download the release: pass --mirror."
            )
        return
    try:
        await payer.progress.during(
            "Uploading", NatsStore(bus).put(payer.address, bundle.data, payer.progress.advance)
        )
    except BusError as error:
        if not has_mirrors:
            raise
        payer.progress.warn(
            f"The bundle is not on the bus, so operators will use the mirrors. {error.detail}"
        )


async def _announce(
    payer: Payer,
    releases: EvmReleases,
    project: str,
    bundle: Bundle,
    mirrors: tuple[str, ...],
    known: Announcement | None,
) -> None:
    if known is None:
        await payer.send(releases.announce(project, bundle.digest, len(bundle.data), mirrors), "Announcing")
    elif mirrors and mirrors != known.mirrors:
        await payer.send(releases.set_mirrors(bundle.digest, mirrors), "Changing the mirrors")
