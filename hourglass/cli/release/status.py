"""Prints a creator's releases: their versions, and which operators have them ready."""

from collections.abc import Sequence
from typing import Any

from hourglass.chain.contracts.releases import Announcement
from hourglass.cli.common.context import Context
from hourglass.cli.common.open_records import read_from_bus
from hourglass.cli.common.output import Format, print_rows, print_wrapped
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError
from hourglass.operations.project.settings import find_project
from hourglass.operations.releases.building import load_workflows
from hourglass.operations.releases.history import ReleaseHistory, read_history, require_releases, short_digest
from hourglass.operations.releases.readiness import Readiness, operators_of, read_agent_notes, read_quorums
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition

NO_BUS_CONSEQUENCE = "So it is unknown which operators have a release ready."
NO_RELEASES = "There are no releases. → hourglass release publish"


async def load_history(context: Context, creator: str | None) -> ReleaseHistory:
    """Read the releases of this creator, or by default of the context's account. Raises ConfigError or ChainError."""
    releases = await require_releases(await context.chain(), context.network.chain)
    return await await_with_progress(
        "Reading the releases", read_history(releases, context.address(creator), context.progress)
    )


def show_list(history: ReleaseHistory, output: Format) -> None:
    """Print one row per release, newest first."""
    entries = history.announcements[::-1]
    if output is Format.json:
        print_rows(output, "", [_json_fields(history, entry) for entry in entries])
        return
    rows = [
        {
            "release": short_digest(entry.digest),
            "project": entry.project,
            "announced": format_timestamp(entry.announced_at),
            "bytes": f"{entry.size:,}",
            "versions": _versions_text(history, entry),
        }
        for entry in entries
    ]
    print_rows(output, "" if rows else NO_RELEASES, rows)


async def show_status(context: Context, history: ReleaseHistory, digest: str | None, output: Format) -> None:
    """Print the readiness of one release, or of all, newest first."""
    entries = history.announcements[::-1] if digest is None else (history.find(digest),)
    chain = await context.chain()
    network = context.network
    is_readable = True
    try:
        quorums = [await read_quorums(chain, _definitions(history, entry)) for entry in entries]
    except ChainError as error:
        if error.reason not in (Reason.TABLE_UNAVAILABLE, Reason.TABLE_DISABLED):
            raise
        print_warning(f"The operators' readiness is unknown. {error}")
        quorums = [() for _ in entries]
        is_readable = False
    operators = operators_of(quorum for needed in quorums for quorum in needed)
    sets = [quorum.operator_set for needed in quorums for quorum in needed]
    notes = await read_from_bus(
        network, lambda bus: read_agent_notes(bus, operators, sets), NO_BUS_CONSEQUENCE
    )
    states = [
        None if notes is None or not needed else Readiness.of(needed, notes, history.creator, entry.digest)
        for entry, needed in zip(entries, quorums, strict=True)
    ]
    if output is Format.json:
        rows = [
            _json_fields(history, entry) | {"readiness": None if state is None else state.as_json()}
            for entry, state in zip(entries, states, strict=True)
        ]
        print_rows(output, "", rows)
        return
    if not entries:
        print_wrapped(NO_RELEASES)
    for entry, state in zip(entries, states, strict=True):
        print_wrapped(
            f"{short_digest(entry.digest)} {entry.project}: {_versions_text(history, entry)}", bold=True
        )
        if state is not None:
            print_wrapped(f"  {'✓' if state.has_quorum else '✗'} {state.stake_text()}.")
            for line in state.waiting_lines(network.names):
                print_wrapped(f"    {line}")
        elif notes is not None and is_readable:
            print_wrapped(
                "  Its operator sets are not on the chain yet. → Run this command in the project's folder."
            )


def _definitions(history: ReleaseHistory, entry: Announcement) -> Sequence[WorkflowDefinition]:
    """Return the workflow definitions that a release runs.

    A release that is not registered yet has no definitions on-chain. The definitions of another release of the project
    are then used, or else the local workflow files.
    """
    same_project = [other for other in history.announcements[::-1] if other.project == entry.project]
    for candidate in (entry, *same_project):
        if versions := history.versions_of(candidate.digest):
            return [version.definition for version in versions]
    folder = find_project()
    try:
        return [] if folder is None else [workflow.compile() for workflow in load_workflows(folder)]
    except ConfigError as error:  # for example, its dependencies are not installed here
        print_note(f"The project's workflows do not load: {error.detail}")
        return []


def _versions_text(history: ReleaseHistory, entry: Announcement) -> str:
    listing = ", ".join(
        f"{version.definition.name} v{version.version}{' (current)' if history.is_latest(version) else ''}"
        for version in history.versions_of(entry.digest)
    )
    return listing or "not registered"


def _json_fields(history: ReleaseHistory, entry: Announcement) -> dict[str, Any]:
    versions = [
        {
            "workflow": version.definition.name,
            "version": version.version,
            "workflow id": f"0x{version.workflow_id.hex()}",
            "current": history.is_latest(version),
        }
        for version in history.versions_of(entry.digest)
    ]
    return {
        "digest": f"0x{entry.digest.hex()}",
        "project": entry.project,
        "announced at": entry.announced_at,
        "size": entry.size,
        "mirrors": list(entry.mirrors),
        "versions": versions,
    }
