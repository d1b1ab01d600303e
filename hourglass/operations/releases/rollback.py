"""Registers an earlier release again. Its definitions and consumers come from the chain, so none of its code runs."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from hourglass.chain.contracts.releases import Announcement
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.operations.consumer_lookup import (
    consumer_slots,
    find_unlisted_destinations,
    warn_about_consumer_changes,
)
from hourglass.operations.declared.connected import keep_feeds_in_rollback
from hourglass.operations.declared.plan import Blocker, Starters
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import find_project
from hourglass.operations.releases.blockers import find_unfunded
from hourglass.operations.releases.building import load_workflows
from hourglass.operations.releases.handover import batch_cancellations
from hourglass.operations.releases.history import ReleaseHistory, read_history, require_releases, short_digest
from hourglass.operations.releases.schedule_checks import check_schedules
from hourglass.operations.releases.starter_admission import open_listings
from hourglass.operations.releases.switching import Switch, SwitchOptions, open_bus, switch_to
from hourglass.operations.releases.waiting import announce_restarts
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.reusable import list_own_schedules
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.definition import RegisteredWorkflow, TriggerMode, WorkflowDefinition
from hourglass.workflow.release import release_of


async def roll_back(payer: Payer, digest: str | None, project: str | None, options: SwitchOptions) -> Switch:
    """Switch to the release with this digest, or by default to the previous one.

    Raises ConfigError if there is no such release or a scheduled stream would get a gap, and otherwise the errors of
    `switch_to`.
    """
    releases = await require_releases(payer.chain, payer.network.chain)
    history = await payer.progress.during(
        "Reading the releases", read_history(releases, payer.address, payer.progress)
    )
    target = _choose_target(payer, history, digest, project)
    registered = history.versions_of(target.digest)
    versions = {version.definition.name: version for version in registered}
    if not versions:
        raise unknown_name_error(
            f"Release {short_digest(target.digest)} has not been registered since its announcement, so the chain "
            "does not have its workflows: run `hourglass release publish` from its source."
        )
    _report_target(payer, history, target, versions)
    _warn_about_other_workflows(payer, history, target, versions)
    definitions = [
        await _with_settings(payer, [entry for entry in registered if entry.definition.name == name])
        for name in versions
    ]
    for definition in definitions:
        await warn_about_consumer_changes(payer, definition, search_destinations=True)
        await check_schedules(payer, definition, None, force=options.force)
        await _warn_about_trigger_sources(payer, versions[definition.name], options)
        await announce_restarts(payer, definition)
    switch = Switch(target.project, target.digest)
    async with open_bus(payer, options) as bus:
        await switch_to(payer, bus, switch, definitions, options)
    if switch.registrations and payer.network.chain.schedules is not None:
        switch.blockers = await _find_blockers(payer, definitions)
    await batch_cancellations(payer, switch.handovers)
    return switch


def _choose_target(
    payer: Payer, history: ReleaseHistory, digest: str | None, project: str | None
) -> Announcement:
    """Return the release to return to. Among several projects, the default is the one in the current folder."""
    if digest is not None:
        return history.find(digest)
    if project is None and len({entry.project for entry in history.announcements}) > 1:
        with suppress(HourglassError):  # A rollback must not depend on the files, which may be broken.
            if (folder := payer.project or find_project()) is not None:
                project = history.project_of([workflow.name for workflow in load_workflows(folder)])
    return history.rollback_target(project)


def _report_target(
    payer: Payer, history: ReleaseHistory, target: Announcement, versions: Mapping[str, RegisteredWorkflow]
) -> None:
    """Say which versions the rollback restores, or that they are current already."""
    if all(map(history.is_latest, versions.values())):
        payer.progress.note(
            f"Release {short_digest(target.digest)} is already current. To go further back, name a digest."
        )
        # The chain cannot tell a finished rollback from an earlier source that was published again by mistake.
        if replaced := next(filter(None, map(history.release_before, versions.values())), None):
            payer.progress.note(
                f"It replaced release {short_digest(replaced)}. If that was a mistake, run "
                f"`hourglass release rollback {short_digest(replaced)}`."
            )
    else:
        listing = ", ".join(f"{name} version {version.version}" for name, version in versions.items())
        payer.progress.note(
            f"Returning to release {short_digest(target.digest)} of {target.project}: {listing}."
        )


def _warn_about_other_workflows(
    payer: Payer, history: ReleaseHistory, target: Announcement, restored: Collection[str]
) -> None:
    """Warn about each workflow of the project that the target release lacks."""
    same_project = {entry.digest for entry in history.announcements if entry.project == target.project}
    for version in filter(history.is_latest, history.versions):
        if version.definition.name not in restored and release_of(version.definition) in same_project:
            payer.progress.warn(
                f"{version.definition.name} is not part of that release, and keeps its current code."
            )


async def _find_blockers(payer: Payer, definitions: Sequence[WorkflowDefinition]) -> list[Blocker]:
    """Return the problems of the restored workflows' schedules: a policy does not list them, or they lack funds."""
    names = [definition.name for definition in definitions]
    owned = await list_own_schedules(await open_schedule_account(payer), payer.address)
    active = [overview for overview in owned if overview.is_active and overview.workflow in names]
    starters = {name: Starters({own.schedule for own in active if own.workflow == name}) for name in names}
    # Without the source, an unlisted schedule may repeat a listed one, so no command is advised.
    remedy = "Unless its owner removed them on purpose, publish the source that declares them."
    async with open_listings(payer, definitions, starters, is_registered=True) as (listings, rejections):
        blockers = [*rejections, *(Blocker(f"{unlisted.problem} {remedy}") for unlisted in listings)]
    return blockers + [blocker async for blocker in find_unfunded(payer, active)]


async def _warn_about_trigger_sources(
    payer: Payer, restored: RegisteredWorkflow, options: SwitchOptions
) -> None:
    """Warn if the rollback leaves a source-triggered phase without a trigger source that it had."""
    name = restored.definition.name
    if all(phase.options.trigger_mode is not TriggerMode.SOURCE for phase in restored.definition.phases):
        return
    sources = options.sources_after(await payer.chain.latest_workflow(payer.address, name))
    if lost := [str(source) for source in restored.authorized_triggers if source not in sources]:
        payer.progress.warn(
            f"Version {restored.version} of {name} had trigger sources that the rollback does not restore: "
            f"{', '.join(lost)}. To restore them, run this command with --trigger-source for every source."
        )


async def _with_settings(payer: Payer, versions: Sequence[RegisteredWorkflow]) -> WorkflowDefinition:
    """Return a workflow's definition, completed with its consumer contracts and its hash-only storage settings.

    `versions` are the workflow's versions that run one release, oldest first. The settings are stored by separate
    transactions after a registration, so an interrupted run can leave some unset. Each setting is therefore read from
    the newest version in which it is set.
    """
    chain = payer.chain
    network = payer.network
    definition = versions[-1].definition
    deliveries = await open_deliveries(chain, network.chain)
    reports = await open_reports(chain, network.chain)
    ids = [
        version.workflow_id
        for version in reversed(versions)
        if version.definition_hash == versions[-1].definition_hash
    ]

    async def newest[T](read: Callable[..., Awaitable[T | None]], *arguments: int) -> T | None:
        for workflow_id in ids:
            if value := await read(workflow_id, *arguments):
                return value
        return None

    destinations = dict.fromkeys(other.chain_id for other in network.chains)
    for workflow_id in ids:
        destinations |= dict.fromkeys(await find_unlisted_destinations(payer, workflow_id))
    phases = []
    for index, phase in enumerate(definition.phases):
        remote = [
            await newest(reports.get_consumer, index, chain_id)
            for chain_id in destinations
            if reports is not None
        ]
        local = None if deliveries is None else await newest(deliveries.get_consumer, index)
        phases.append(replace(phase, consumer=local, remote_consumers=tuple(filter(None, remote))))
    definition = await keep_feeds_in_rollback(payer, replace(definition, phases=tuple(phases)))
    for (index, chain_id), consumer in consumer_slots(definition, chain.chain_id).items():
        where = "" if chain_id == chain.chain_id else f" on chain {chain_id}"
        payer.progress.note(
            f"{definition.name} delivers {definition.phases[index].name} to {consumer.account}{where}."
        )
    hash_only = await newest(chain.hash_only_phases)
    return definition.with_hash_only_phases(hash_only or frozenset())
