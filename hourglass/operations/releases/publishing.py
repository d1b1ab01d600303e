"""Publishes a project: builds its bundle, uploads and announces it, switches its workflows to it, and
applies its declarations.
"""

import re
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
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
from hourglass.operations.declared.requested_schedules import RequestedDeposits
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
from hourglass.operations.releases.switch_plan import plan_switch, routine_step
from hourglass.operations.releases.switching import Switch, SwitchOptions, open_bus, switch_to
from hourglass.operations.review.deployed_forwarders import review_deployed_forwarders
from hourglass.operations.review.network_checks import FUNDS_RULE, PlannedRegistration
from hourglass.operations.review.offline import offline_findings
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import reread_schedules
from hourglass.operations.schedules.limit_options import parse_limits
from hourglass.operations.schedules.renewals import require_renewals
from hourglass.project.fresh_imports import fresh_imports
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
    deposits = _parse_deposits(payer, folder, deposit, renewal_deposit)
    releases = await require_releases(payer.chain, payer.network.chain)
    with fresh_imports(folder, payer.chain.chain_id) if isolates_imports else nullcontext():
        bundle, workflows = built or prepare_release(folder)
        resolved = ResolvedProject.offline(folder, Outlines(folder, reuses_imports=True))
        doubts = list[str]()
        check_project(resolved, {}, (), doubts.append)
    announced = await releases.announcements(payer.address)
    known = _find_announcement(payer, announced, bundle.digest)
    if built is None:
        # Operators report whether an announced release loads.
        await check_bundle(folder, bundle, payer.progress, payer.chain.chain_id, loads=known is None)
    label = await _current_label(payer, workflows, announced) if project is None else project
    switch = Switch(known.project if known else project_label(label, workflows[0].name), bundle.digest)
    payer.progress.note(
        f"Release {short_digest(bundle.digest)} of {switch.project}: {len(bundle.files)} files, "
        f"{len(bundle.data):,} bytes. Published files are public."
    )
    definitions, shortfall = await _review_workflows(payer, workflows, bundle.digest, options)
    _check_renewal_deposit(payer, deposits, workflows, definitions)
    declarations = Declarations(
        payer,
        folder,
        workflows,
        definitions,
        options.max_fee,
        None if dry_run or shortfall else confirm,
        options.force,
    )
    _add_deposits(declarations, deposits)
    publication = _Publication(
        payer=payer,
        options=options,
        releases=releases,
        bundle=bundle,
        mirrors=tuple(mirrors),
        known=known,
        given_label=project,
        declarations=declarations,
        doubts=doubts,
        switch=switch,
    )
    await publication.plan(is_new_project=label is None and known is None)
    if dry_run:
        if shortfall:
            payer.progress.warn(shortfall)
        return replace(switch, is_dry_run=True)
    if shortfall:
        raise _unpaid_fees_error(shortfall, switch.declared)
    await publication.apply()
    return switch


@dataclass(slots=True)
class _Publication:
    """One run of `publish_project`, after its bundle and workflows have been checked."""

    payer: Payer
    options: SwitchOptions
    releases: EvmReleases
    bundle: Bundle
    mirrors: tuple[str, ...]
    known: Announcement | None
    """The bundle's announcement, if an earlier run has made it."""
    given_label: str | None
    """The value of `--project`."""
    declarations: Declarations
    doubts: Sequence[str]
    """The warnings about the project file, which are shown next to the question."""
    switch: Switch
    """The outcome, which `plan` and `apply` fill in."""
    _definitions: list[WorkflowDefinition] = field(default_factory=list)
    """The definitions to register, with the declared feeds as their consumers."""
    _listings: list[Listing] = field(default_factory=list)

    async def plan(self, *, is_new_project: bool) -> None:
        """Show the plan and get consent to it. Nothing is sent or uploaded."""
        history = await _read_history(self.payer, self.releases)
        self.declarations.removed = self._find_removed(history)
        if is_new_project:
            _note_other_projects(self.payer, history)
        self.switch.declared, self._definitions = await self.declarations.review(self._add_switch_steps)

    async def apply(self) -> None:
        """Upload and announce the bundle, switch to it, and record what still keeps the services from acting."""
        payer = self.payer
        switch = self.switch
        _waive_local_sandbox(payer, self.bundle.digest)
        async with open_bus(payer, self.options) as bus:
            has_mirrors = bool(self.mirrors or (self.known and self.known.mirrors))
            await _upload(payer, bus, self.bundle, has_mirrors=has_mirrors)
            await _announce(payer, self.releases, switch.project, self.bundle, self.mirrors, self.known)
            await switch_to(
                payer,
                bus,
                switch,
                self._definitions,
                self.options,
                self.declarations.require_funds,
                self._apply_declarations,
            )
        if switch.schedules:
            await _refresh_schedules(payer, switch)
        if switch.registrations:
            switch.blockers += await self._admit_starters()
            switch.blockers += await _find_blockers(
                payer, self.declarations.folder, switch, self._definitions
            )
            await batch_cancelling_steps(payer, switch.declared)
        await batch_cancellations(payer, switch.handovers)

    async def _add_switch_steps(self, connected: Sequence[WorkflowDefinition], plan: Plan) -> None:
        """Add the announcement, the switch and the listing of starters to the plan of the declarations."""
        payer = self.payer
        for definition in connected:
            await check_schedules(payer, definition, plan, force=self.options.force)
        await plan_switch(payer, connected, self.options, plan)
        plan.steps[:0] = _plan_announcement(payer, self.switch, self.mirrors, self.known)
        async with open_listings(payer, connected, plan.starters) as (opened, _):
            self._listings.extend(opened)
        plan.steps += [listing.to_step() for listing in self._listings]
        plan.warn(*self.doubts)

    async def _apply_declarations(self) -> None:
        switch = self.switch
        declarations = self.declarations
        if declarations.removed:  # Another project may have taken a workflow over during the wait.
            declarations.removed = self._find_removed(await _read_history(self.payer, self.releases))
        if self._listings:  # A listed successor lets this run end the schedule that it replaces.
            await self._admit_starters()
        reviewed = switch.declared.steps
        switch.declared = await declarations.apply()
        # The second plan lacks the steps of the switch.
        before = list(takewhile(lambda step: step.apply is None, reviewed))
        after = [step for step in reviewed[len(before) :] if step.apply is None]
        switch.declared.steps = [*before, *switch.declared.steps, *after]
        switch.schedules += switch.declared.schedules

    async def _admit_starters(self) -> list[Blocker]:
        return await admit_starters(
            self.payer, self._definitions, self.switch.declared.starters, self._listings
        )

    def _find_removed(self, history: ReleaseHistory) -> list[str]:
        """Return the workflows of the project's earlier releases that this release lacks."""
        names = [workflow.name for workflow in self.declarations.workflows]
        label = self.given_label or self.switch.project
        return find_removed_workflows(history, names, label, is_label_given=self.given_label is not None)


@dataclass(frozen=True, slots=True)
class _DepositOptions:
    """The values of `--deposit` and `--renewal-deposit`."""

    requested: RequestedDeposits | None
    """Both amounts with a new schedule's limits, or None without `--deposit`."""
    renewal_wei: int
    has_declared_deposit: bool
    """True if the project file has `funding.deposit`."""


def _parse_deposits(
    payer: Payer, folder: Path, deposit: str | None, renewal_deposit: str | None
) -> _DepositOptions:
    """Parse the amounts. Raises ConfigError if one is invalid, or conflicts with the project file."""
    funding = load_project(folder).funding
    if has_own_deposit(funding.schedules) and deposit is not None:
        raise invalid_config_error(
            "hourglass.yaml has `funding.schedules`, which replaces --deposit: remove one of them."
        )
    parsed = None if deposit is None else parse_limits(payer.network, deposit, None, None)
    renewal_wei = ETHER.parse_amount(renewal_deposit or "0", "--renewal-deposit")
    requested = None
    if parsed is not None:
        limits, deposit_wei, _ = parsed
        requested = RequestedDeposits(limits, deposit_wei, renewal_wei)
    return _DepositOptions(requested, renewal_wei, has_declared_deposit=funding.deposit is not None)


def _check_renewal_deposit(
    payer: Payer,
    deposits: _DepositOptions,
    workflows: Sequence[Workflow],
    definitions: Sequence[WorkflowDefinition],
) -> None:
    """Raise ConfigError if a renewal deposit is given, and no stream's new schedule could pay it in."""
    if not deposits.renewal_wei:
        return
    require_renewals(payer.chain, payer.network)
    has_scheduled_stream = any(
        workflow.schedules and definition.has_only_streams
        for workflow, definition in zip(workflows, definitions, strict=True)
    )
    if deposits.requested is None or not has_scheduled_stream:
        raise invalid_config_error(
            "--renewal-deposit needs --deposit, and a workflow that declares a schedule and has only streams: "
            "remove the option, or use `hourglass schedule renewals --deposit ETHER`."
        )


def _add_deposits(declarations: Declarations, deposits: _DepositOptions) -> None:
    """Give the options' amounts to the declarations. With `funding.deposit`, they are their parts' own deposits."""
    if deposits.requested is None:
        return
    if not deposits.has_declared_deposit:
        declarations.requested = deposits.requested
        return
    own_deposits = {"schedules": deposits.requested.deposit_wei}
    if deposits.renewal_wei:
        own_deposits["renewals"] = deposits.renewal_wei
    declarations.own_deposits = own_deposits


def _find_announcement(payer: Payer, announced: Sequence[Announcement], digest: bytes) -> Announcement | None:
    """Return the digest's announcement, or None if it needs one. Raises ConfigError if there is no room for that."""
    known = next((entry for entry in announced if entry.digest == digest), None)
    if known is None and len(announced) >= MAX_ANNOUNCEMENTS:
        raise invalid_config_error(
            f"{payer.address} has {MAX_ANNOUNCEMENTS} announced releases, which is the limit: remove one with "
            "`hourglass release withdraw`."
        )
    return known


def _waive_local_sandbox(payer: Payer, digest: bytes) -> None:
    """Let the operators of a local network without a sandbox run this release."""
    if (waiver := find_waiver(payer.chain.chain_id)) is not None:
        waiver.add(digest)
        payer.progress.warn(
            "Local operators that have no sandbox run this release unconfined, with your permissions."
        )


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


async def _review_workflows(
    payer: Payer, workflows: Sequence[Workflow], digest: bytes, options: SwitchOptions
) -> tuple[list[WorkflowDefinition], str | None]:
    """Check each workflow. Return the definitions, and the first shortfall for their fees, if any."""
    reviews = [await _review(payer, workflow, digest, options) for workflow in workflows]
    definitions = [definition for definition, _ in reviews]
    shortfall = next((text for _, text in reviews if text), None)
    return definitions, shortfall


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
