"""The operator's commands for releases: `hourglass agent releases`, `review`, `approve` and `reject`."""

import asyncio
import json
import re
from pathlib import Path
from typing import Annotated, Any

import typer

from agent.config import AgentConfig
from agent.releases.folder import DISK_FULL, CreatorFolder
from agent.releases.policy import WAITING, Decision
from hourglass.chain.client import EvmChain
from hourglass.cli.common.arguments import ConfigFile, parse_address_argument
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.output import Format, Output, print_rows, print_wrapped
from hourglass.cli.common.progress import show_progress
from hourglass.cli.nodes.node_start import register_secrets_for_redaction
from hourglass.cli.nodes.release_review import (
    Bundles,
    KnownRelease,
    new_permissions,
    read_releases,
    releases_setting,
)
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ConfigError, HourglassError
from hourglass.releases.bundle import Bundle, parse_digest
from hourglass.releases.diff import diff_bundles
from hourglass.releases.text import escaped
from hourglass.settings.loading import load_node_settings
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

MAX_LISTED_DEPENDENCIES = 3
"""The table counts further dependencies, so that hosts and secrets stand out. `agent review` lists them all."""
BASELINE_TIMEOUT_S = 10.0
"""Seconds allowed for downloading the previous release, against which `review` compares.

If the download times out, the review continues without the previous release.
"""
FULL_DISK_REMEDY = (
    "Free some space, and run the command again. To stop all of a creator's releases at once, remove the creator from "
    "`releases.creators`."
)

DigestArgument = Annotated[
    str, typer.Argument(metavar="DIGEST", help="The release's full digest, from `hourglass agent releases`.")
]
CreatorOption = Annotated[
    str | None, typer.Option("--creator", help="The creator's address, if several have announced the digest.")
]


async def releases(config: ConfigFile = None, output: Output = Format.table) -> None:
    """List the accepted creators' releases with their state, and the new permissions of those that await review.

    The agent need not be running. The states `ready` and `failed` show what the agent last recorded. This command
    downloads nothing, so it shows new permissions only after the agent has downloaded the bundle.
    """
    settings = _load(config)
    with show_progress("Reading the releases"):
        rows = [_row(release) for release in await _read(settings)]
    if output is Format.table:
        rows = [_for_table(row) for row in rows]
    print_rows(output, "Releases" if rows else "The accepted creators have announced no release.", rows)


async def review(
    digest: DigestArgument,
    config: ConfigFile = None,
    creator: CreatorOption = None,
    output: Output = Format.table,
) -> None:
    """Show a release's diff and new permissions, compared with the project's previous accepted release.

    Nothing is installed or executed.
    """
    release, old, new = await _compare(_load(config), digest, creator)
    diff = diff_bundles(old, new)
    if output is Format.json:
        fields = {
            "compared_with": None if old is None else f"0x{old.digest.hex()}",
            "new_permissions": new_permissions(old, new),
            "summary": diff.summary(),
            "patch": diff.patch,
            "is_truncated": diff.is_truncated,
        }
        typer.echo(json.dumps(_identity(release) | fields, indent=2))
    else:
        typer.echo(f"{diff}\n\n{_verdict(release, old, new)}")


async def approve(
    digest: DigestArgument, config: ConfigFile = None, creator: CreatorOption = None, yes: YesOption = False
) -> None:
    """Accept a release now, without waiting for its delay. This also reverses a rejection.

    A running agent installs the release within `releases.poll_interval_s`.
    """
    parse_digest(digest)  # An author can make two bundles share a short prefix.
    release, old, new = await _compare(_load(config), digest, creator)
    typer.echo(f"{diff_bundles(old, new).summary()}\n\n{_verdict(release, old, new)}")
    require_consent("Run this release?", yes)
    _decide(release.folder, new.digest, Decision.APPROVED)
    print_wrapped(f"✓ Approved 0x{new.digest.hex()}.")


def reject(digest: DigestArgument, config: ConfigFile = None, creator: CreatorOption = None) -> None:
    """Never run a release, and stop it if it is running. Executions that use it lose this operator's signature.

    The command needs neither the chain nor the bus. Without --creator, it applies to all accepted creators.
    """
    setting, rejected = releases_setting(_load(config)), parse_digest(digest)
    accepted = [Address.parse(entry.address) for entry in setting.creators]
    creators = accepted if creator is None else [parse_address_argument(creator)]
    if not creators:
        raise invalid_config_error("`releases.creators` is empty: name the release's creator with --creator.")
    folders = [CreatorFolder(setting.directory, address) for address in creators]
    failures = []
    for folder in folders:
        try:
            _decide(folder, rejected, Decision.REJECTED)
        except ConfigError as error:
            failures.append(error)  # the release may belong to a later creator
    if failures:
        raise failures[0]
    print_wrapped(f"✓ Rejected 0x{rejected.hex()}.")
    try:
        is_known = any(rejected in folder.read_records() for folder in folders)
    except OSError:
        return  # the rejection is saved, and the records serve only the hint below
    if not is_known:
        print_wrapped("The agent has not seen this digest yet. Check it with `hourglass agent releases`.")


def _load(path: Path | None) -> AgentConfig:
    settings = load_node_settings(path, AgentConfig)
    register_secrets_for_redaction(settings)
    releases_setting(settings)
    return settings


async def _read(settings: AgentConfig) -> list[KnownRelease]:
    async with EvmChain.connect(settings.chain) as chain:
        return await read_releases(settings, chain)


async def _compare(
    settings: AgentConfig, digest: str, creator: str | None
) -> tuple[KnownRelease, Bundle | None, Bundle]:
    """Load what is needed to review a release.

    Returns the release, the bundle of the previous accepted release (None if unavailable), and the release's own
    bundle.
    """
    address = None if creator is None else parse_address_argument(creator)
    is_prefix = re.fullmatch(r"0x[0-9a-fA-F]{8,63}", digest) is not None
    wanted = digest[2:].lower() if is_prefix else parse_digest(digest).hex()
    with show_progress("Reading the release"):
        found = [
            release
            for release in await _read(settings)
            if release.announcement.digest.hex().startswith(wanted)
            and address in (None, release.announcement.creator)
        ]
        if not found:
            raise invalid_config_error(
                f"No accepted creator has announced 0x{wanted}. `hourglass agent releases` lists the releases."
            )
        if len({release.announcement.digest for release in found}) > 1:
            raise invalid_config_error(f"Several releases begin with 0x{wanted}: write the whole digest.")
        if len(found) > 1:
            names = " and ".join(release.creator.address for release in found)
            raise invalid_config_error(f"{names} have announced this digest: choose one with --creator.")
        async with Bundles.open(settings) as bundles:
            return found[0], *await _bundles(found[0], bundles)


async def _bundles(release: KnownRelease, bundles: Bundles) -> tuple[Bundle | None, Bundle]:
    new = await bundles.get(release, release.announcement)
    try:
        async with asyncio.timeout(BASELINE_TIMEOUT_S):
            return None if release.baseline is None else await bundles.get(release, release.baseline), new
    except (HourglassError, TimeoutError):
        return None, new  # everything is then shown as new


def _verdict(release: KnownRelease, old: Bundle | None, new: Bundle) -> str:
    added = new_permissions(old, new)
    return "\n".join(
        (
            f"Release 0x{new.digest.hex()}",
            f"Project {escaped(release.announcement.project)} of {release.creator.address}",
            f"Compared with 0x{old.digest.hex()}"
            if old
            else "No earlier accepted release is available, so everything is shown as new.",
            f"NEW PERMISSIONS: {', '.join(added)}" if added else "No new hosts, secrets or dependencies.",
            *(f"Secret {name} is missing. {cause}" for name, cause in release.secret_problems.items()),
            *(
                f"Chain {chain_id} has no endpoint. Add it to `chains`."
                for chain_id in release.missing_chains
            ),
        )
    )


def _decide(folder: CreatorFolder, digest: bytes, decision: Decision) -> None:
    if not folder.directory.is_dir():
        # A relative path or a typo would otherwise record the decision where the agent never looks.
        raise invalid_config_error(
            f"releases.directory: {folder.directory.absolute()} does not exist. Run the command on the agent's "
            "machine and in its working directory, after its first start."
        )
    try:
        folder.write_decision(digest, decision)
    except OSError as error:
        remedy = FULL_DISK_REMEDY if error.errno in DISK_FULL else "Run the command as the agent's user."
        raise invalid_config_error(
            f"Cannot write to {folder.directory}: {error.strerror}. {remedy}"
        ) from error


def _identity(release: KnownRelease) -> dict[str, Any]:
    return {
        "creator": release.creator.address,
        "project": release.announcement.project,
        "digest": f"0x{release.announcement.digest.hex()}",
        "announced_at": release.announcement.announced_at,
        "state": release.state.status.value,
        "until": release.state.until,
        "detail": release.state.detail,
    }


def _row(release: KnownRelease) -> dict[str, Any]:
    """Return the table row for a release. Only local files are read, so that a slow download cannot delay the list."""
    row, read = _identity(release) | {"new_permissions": None}, release.folder.read_bundle
    if release.state.status in WAITING:
        if (new := read(release.announcement.digest)) is None:
            row["detail"] = row["detail"] or "The agent has not downloaded the bundle yet."
        else:
            old = None if release.baseline is None else read(release.baseline.digest)
            row["new_permissions"] = new_permissions(old, new)
    return row


def _for_table(row: dict[str, Any]) -> dict[str, Any]:
    added = row["new_permissions"]
    dependencies = [entry for entry in added or () if entry.startswith("dependency ")]
    if len(dependencies) > MAX_LISTED_DEPENDENCIES:
        added = [
            *(entry for entry in added if entry not in dependencies),
            f"{len(dependencies)} dependencies",
        ]
    return {
        "project": escaped(row["project"]),
        "digest": row["digest"],
        "creator": row["creator"],
        "announced": format_timestamp(row["announced_at"]),
        "state": row["state"].replace("_", " "),
        "until": "" if row["until"] is None else format_timestamp(row["until"]),
        "new permissions": "" if added is None else ", ".join(added) or "none",
        "detail": escaped(row["detail"]),
    }
