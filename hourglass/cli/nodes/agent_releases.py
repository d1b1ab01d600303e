"""The operator's commands for releases: `hourglass agent releases`, `review`, `approve` and `reject`."""

import asyncio
import json
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from agent.config import AgentConfig
from agent.releases.folder import DISK_FULL, CreatorFolder
from agent.releases.policy import WAITING, Decision
from agent.releases.port import ReleaseReport, release_row
from agent.releases.review import Bundles, KnownRelease, new_permissions, read_releases, releases_setting
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.releases import Announcement
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.node_options import ConfigFile
from hourglass.cli.common.output import Format, Output, print_rows, print_wrapped
from hourglass.cli.common.progress import show_progress
from hourglass.cli.nodes.node_start import register_secrets_for_redaction
from hourglass.common.bounded_json import parse_json
from hourglass.common.file_presence import is_folder
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ConfigError, HourglassError
from hourglass.releases.bundle import Bundle, open_bundle, parse_digest
from hourglass.releases.text import escaped
from hourglass.runtime.http_fetch import FetchRequest, fetch
from hourglass.settings.loading import load_node_settings
from hourglass.settings.urls import UrlRule
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, ChainTime
from messages.releases import ReleaseState, ReleaseStatus

MAX_LISTED_DEPENDENCIES = 3
"""The table counts further dependencies, so that hosts and secrets stand out. `agent review` lists them all."""
PREVIOUS_TIMEOUT_S = 10.0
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
UrlOption = Annotated[
    str | None,
    typer.Option(
        "--url",
        help="Read from a running agent's status API (`api`) instead of the settings file. Works on any machine.",
    ),
]
SILENCE_TIMEOUT_S = 30.0
TOTAL_TIMEOUT_S = 90.0


@dataclass(frozen=True, slots=True)
class RemoteAgent:
    """A client for one agent's status API. All methods block."""

    url: str

    def __post_init__(self) -> None:
        UrlRule(()).require(self.url, "--url")

    def releases(self) -> list[ReleaseReport]:
        """Return the agent's releases, each creator's oldest first. Raises ConfigError."""
        try:
            rows = parse_json(self._get("/status"))["releases"]
            announced = {(row["creator"], row["digest"]): _parse_announcement(row) for row in rows}
            return [
                ReleaseReport(
                    announced[row["creator"], row["digest"]],
                    ReleaseState(ReleaseStatus(row["state"]), str(row["detail"]), row["until"]),
                    announced.get((row["creator"], row["compared_with"])),
                    str(row["decision"] or ""),
                    int(row["decided_at"] or 0),
                )
                for row in reversed(rows)
            ]
        except OSError as error:
            raise invalid_config_error(
                f"--url: cannot read the agent's status: {error}. Give the address of its `api` setting, such as "
                "http://127.0.0.1:9000."
            ) from None
        except ValueError, TypeError, KeyError, RecursionError:
            raise invalid_config_error(
                "--url: the response is not the status of an agent, or that agent has version 0.6.0 or earlier."
            ) from None

    def bundle(self, announcement: Announcement) -> Bundle:
        """Download a bundle and check its digest. Raises ConfigError or ReleaseError."""
        digest = f"0x{announcement.digest.hex()}"
        try:
            data = self._get(f"/releases/{announcement.creator}/{digest}")
        except OSError as error:
            raise invalid_config_error(
                f"The agent did not send the bundle of {digest}: {error}. It may not have downloaded the bundle yet. "
                "`hourglass agent releases` shows a failed download."
            ) from None
        return open_bundle(data, announcement.digest)

    def bundle_if_available(self, announcement: Announcement | None) -> Bundle | None:
        """Return the bundle, or None if the agent does not send it. Raises ReleaseError for the wrong bytes."""
        try:
            return None if announcement is None else self.bundle(announcement)
        except ConfigError:
            return None

    def _get(self, path: str) -> bytes:
        return fetch(FetchRequest(self.url.rstrip("/") + path), SILENCE_TIMEOUT_S, TOTAL_TIMEOUT_S)


def _parse_announcement(row: Mapping[str, Any]) -> Announcement:
    """Return the announcement without its size and mirrors, which the status omits."""
    creator = Address.parse(row["creator"])
    digest = parse_digest(row["digest"])
    return Announcement(creator, str(row["project"]), digest, 0, (), ChainTime(int(row["announced_at"])))


async def releases(config: ConfigFile = None, output: Output = Format.table, url: UrlOption = None) -> None:
    """List the accepted creators' releases with their state, and the new permissions of those that await review.

    Without --url, the agent need not be running, and the states `ready` and `failed` show what it last recorded. New
    permissions appear only after the agent has downloaded the bundle.
    """
    with show_progress("Reading the releases"):
        if url is None:
            rows = [_local_row(release) for release in await _read(_load(config))]
        else:
            rows = await asyncio.to_thread(_remote_rows, RemoteAgent(url))
    if output is Format.table:
        rows = [_for_table(row) for row in rows]
    print_rows(output, "Releases" if rows else "The accepted creators have announced no release.", rows)


async def review(
    digest: DigestArgument,
    config: ConfigFile = None,
    creator: CreatorOption = None,
    output: Output = Format.table,
    url: UrlOption = None,
) -> None:
    """Show a release's diff and new permissions, compared with the project's previous accepted release.

    Nothing is installed or executed.
    """
    from hourglass.releases.diff import diff_bundles

    release: ReleaseReport
    if url is None:
        release, old, new = await _compare(_load(config), digest, creator)
    else:
        release, old, new = await asyncio.to_thread(_compare_remotely, RemoteAgent(url), digest, creator)
    diff = diff_bundles(old, new)
    if output is Format.json:
        fields = {
            "compared_with": None if old is None else f"0x{old.digest.hex()}",
            "new_permissions": new_permissions(old, new),
            "summary": diff.summary(),
            "patch": diff.patch,
            "is_truncated": diff.is_truncated,
        }
        typer.echo(json.dumps({**release_row(release), **fields}, indent=2))
    else:
        typer.echo(f"{diff}\n\n{_verdict(release, old, new)}")


async def approve(
    digest: DigestArgument, config: ConfigFile = None, creator: CreatorOption = None, yes: YesOption = False
) -> None:
    """Accept a release now, without waiting for its delay. This also reverses `hourglass agent reject`.

    A running agent installs the release within `releases.poll_interval_s`.
    """
    from hourglass.releases.diff import diff_bundles

    parse_digest(digest)  # An author can make two bundles share a short prefix.
    release, old, new = await _compare(_load(config), digest, creator)
    if (listing := release.creator.listings.get(new.digest)) is not None and listing.is_rejection:
        raise invalid_config_error(
            f"The creator's `decisions` setting lists 0x{new.digest.hex()} as {listing.value}, which overrides this "
            "command. Change that entry first."
        )
    typer.echo(f"{diff_bundles(old, new).summary()}\n\n{_verdict(release, old, new)}")
    require_consent("Run this release?", yes)
    _decide(release.folder, new.digest, Decision.APPROVED)
    print_wrapped(f"✓ Approved 0x{new.digest.hex()}.")


def reject(digest: DigestArgument, config: ConfigFile = None, creator: CreatorOption = None) -> None:
    """Never run a release, and stop it if it is running. Executions that use it lose this operator's signature.

    The command needs neither the chain nor the bus. Without --creator, it applies to all accepted creators.
    """
    setting = releases_setting(_load(config))
    rejected = parse_digest(digest)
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
    async with EvmChain.connect(settings.chain, monotonic=True) as chain:
        return await read_releases(settings, chain)


async def _compare(
    settings: AgentConfig, digest: str, creator: str | None
) -> tuple[KnownRelease, Bundle | None, Bundle]:
    """Load what is needed to review a release.

    Returns the release, the bundle of the previous accepted release (None if unavailable), and the release's own
    bundle.
    """
    wanted = _parse_prefix(digest)
    with show_progress("Reading the release"):
        release = _select(await _read(settings), wanted, creator)
        async with Bundles.open(settings) as bundles:
            return release, *await _bundles(release, bundles)


def _compare_remotely(
    agent: RemoteAgent, digest: str, creator: str | None
) -> tuple[ReleaseReport, Bundle | None, Bundle]:
    wanted = _parse_prefix(digest)
    release = _select(agent.releases(), wanted, creator)
    return release, agent.bundle_if_available(release.previous), agent.bundle(release.announcement)


def _parse_prefix(digest: str) -> str:
    is_prefix = re.fullmatch(r"0x[0-9a-fA-F]{8,63}", digest) is not None
    return digest[2:].lower() if is_prefix else parse_digest(digest).hex()


def _select[Report: ReleaseReport](known: Sequence[Report], prefix: str, creator: str | None) -> Report:
    """Return the only release whose digest begins with these hex digits. Raises ConfigError."""
    address = None if creator is None else parse_address_argument(creator)
    matching = [
        release
        for release in known
        if release.announcement.digest.hex().startswith(prefix)
        and address in (None, release.announcement.creator)
    ]
    if not matching:
        raise invalid_config_error(
            f"No accepted creator has announced 0x{prefix}. `hourglass agent releases` lists the releases."
        )
    if len({release.announcement.digest for release in matching}) > 1:
        raise invalid_config_error(f"Several releases begin with 0x{prefix}: write the whole digest.")
    if len(matching) > 1:
        names = " and ".join(str(release.announcement.creator) for release in matching)
        raise invalid_config_error(f"{names} have announced this digest: choose one with --creator.")
    return matching[0]


async def _bundles(release: KnownRelease, bundles: Bundles) -> tuple[Bundle | None, Bundle]:
    new = await bundles.get(release, release.announcement)
    try:
        async with asyncio.timeout(PREVIOUS_TIMEOUT_S):
            return None if release.previous is None else await bundles.get(release, release.previous), new
    except HourglassError, TimeoutError:
        return None, new  # everything is then shown as new


def _verdict(release: ReleaseReport, old: Bundle | None, new: Bundle) -> str:
    added = new_permissions(old, new)
    cause = release.state.detail if release.state.status in WAITING else ""
    return "\n".join(
        (
            f"Release 0x{new.digest.hex()}",
            f"Project {escaped(release.announcement.project)} of {release.announcement.creator}",
            f"Compared with 0x{old.digest.hex()}"
            if old
            else "No earlier accepted release is available, so everything is shown as new.",
            f"NEW PERMISSIONS: {', '.join(added)}" if added else "No new hosts, secrets or dependencies.",
            *([f"Waiting: {escaped(cause)}"] if cause else []),
            *(_missing_settings(release, new) if isinstance(release, KnownRelease) else []),
        )
    )


def _missing_settings(release: KnownRelease, bundle: Bundle) -> list[str]:
    return [
        *(
            f"Host {host} is not in `egress.allowed_hosts`, so requests to it will fail."
            for host in release.creator.egress.excluded_hosts(bundle.manifest.hosts)
        ),
        *(f"Secret {name} is missing. {cause}" for name, cause in release.secret_problems.items()),
        *(f"Chain {chain_id} has no endpoint. Add it to `chains`." for chain_id in release.missing_chains),
    ]


def _decide(folder: CreatorFolder, digest: bytes, decision: Decision) -> None:
    if not is_folder(folder.directory):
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


def _local_row(release: KnownRelease) -> dict[str, Any]:
    """Return the row for a release. Only local files are read, so that a slow download cannot delay the list."""
    return _row(release, lambda announcement: release.folder.read_bundle(announcement.digest))


def _remote_rows(agent: RemoteAgent) -> list[dict[str, Any]]:
    return [_row(release, agent.bundle_if_available) for release in agent.releases()]


def _row(release: ReleaseReport, read: Callable[[Announcement], Bundle | None]) -> dict[str, Any]:
    row: dict[str, Any] = {**release_row(release), "new_permissions": None}
    del row["compared_with"]
    if release.state.status in WAITING:
        if (new := read(release.announcement)) is None:
            row["detail"] = row["detail"] or "The agent has not downloaded the bundle yet."
        else:
            old = None if release.previous is None else read(release.previous)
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
