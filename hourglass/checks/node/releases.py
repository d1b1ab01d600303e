"""Checks an agent's `releases`: the folder, the contract, the bundle store and each release's state."""

import os
import shutil
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import replace

from agent.config import AgentConfig
from agent.egress.config import EgressConfig
from agent.releases.config import ReleasesConfig
from agent.releases.policy import WAITING
from agent.releases.review import KnownRelease, read_releases
from agent.releases.seal import BYTES_PER_INODE
from hourglass.bus.nats_store import NatsStore
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, CheckStatus, passes, stops, warns
from hourglass.errors import HourglassError
from hourglass.reasons import Reason, reason_by_code
from hourglass.releases.limits import MIB
from hourglass.releases.text import escaped
from messages.releases import ReleaseStatus

STORE_ADVICE = (
    "Ask the bus's administrator to admit the creator (`hourglass bus init --author`). Until then, the agent can fetch "
    "this creator's releases only from mirrors."
)


async def check_releases(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the agent can receive, store and run the accepted creators' releases."""
    settings = resources.settings
    if not isinstance(settings, AgentConfig) or settings.releases is None:
        return
    yield _check_directory(settings.releases)
    for result in _check_egress(settings.egress, settings.releases):
        yield result
    known = await read_releases(settings, resources.chain.get())
    yield passes(
        f"Accepted creators: {len(settings.releases.creators)}. Announced releases: {len(known)}.",
        about="contract",
    )
    for result in (*_check_operator_sets(settings, settings.releases), *_check_states(known)):
        yield result
    store = NatsStore(resources.bus.get())
    for creator in settings.releases.creators:
        about = f"store of {creator.address}"
        try:
            await store.has(bytes.fromhex(creator.address[2:]), bytes(32))
        except HourglassError as error:
            yield replace(CheckResult.from_error(error, CheckStatus.WARNS, about), advice=STORE_ADVICE)
        else:
            yield passes("The agent may read the creator's bundles on the bus.", about=about)


def _check_directory(setting: ReleasesConfig) -> CheckResult:
    directory = setting.directory.absolute()
    existing = next(path for path in (directory, *directory.parents) if os.path.exists(path))
    if not existing.is_dir() or not os.access(existing, os.W_OK | os.X_OK):
        return stops(
            f"{existing} is not a writable folder.", Reason.RELEASE_STORAGE_FAILED, about="directory"
        )
    free_mib = shutil.disk_usage(existing).free // MIB
    allowed_mib = sum(creator.disk_mib for creator in setting.creators)
    if free_mib < allowed_mib:
        advice = (
            "Lower `disk_mib`, or use a larger disk. A full disk also stops the journal if they share it."
        )
        return warns(
            f"{directory} has {free_mib:,} MiB free, and creators may use {allowed_mib:,} MiB.",
            advice=advice,
            about="directory",
        )
    disk = os.statvfs(existing)
    allowed_inodes = allowed_mib * MIB // BYTES_PER_INODE
    # File systems that allocate inodes on demand report a total of 0.
    if disk.f_files and disk.f_favail < allowed_inodes:
        return warns(
            f"{directory} has {disk.f_favail:,} free inodes, and creators may use {allowed_inodes:,}.",
            advice="Lower `disk_mib`, or use a file system with more inodes.",
            about="directory",
        )
    return passes(f"{directory} is writable, with {free_mib:,} MiB free.", about="directory")


def _check_operator_sets(settings: AgentConfig, setting: ReleasesConfig) -> Iterator[CheckResult]:
    served = [f"{operator_set.avs}/{operator_set.number}" for operator_set in settings.operator_sets]
    for creator in setting.creators:
        if unknown := [name for name in creator.operator_sets or () if name not in served]:
            yield warns(
                f"The creator is bound to {', '.join(unknown)}, which this agent does not serve.",
                advice=f"Correct the creator's `operator_sets`. The agent serves {', '.join(served)}.",
                about=f"operator sets of {creator.address}",
            )


def _check_egress(local: EgressConfig, setting: ReleasesConfig) -> Iterator[CheckResult]:
    """Warn of restrictions that an operator could take for agent-wide ones."""
    for creator in setting.creators:
        for name in ("proxy", "allowed_hosts"):
            if getattr(local, name) is not None and name not in creator.egress.model_fields_set:
                yield warns(
                    f"The top-level `egress.{name}` does not apply to this creator's releases.",
                    advice=f"Set `{name}` in the creator's `egress` too, or set it to null there.",
                    about=f"{name} of {creator.address}",
                )


def _check_states(known: Sequence[KnownRelease]) -> Iterator[CheckResult]:
    for release in known:
        announcement = release.announcement
        state = release.state
        about = f"{escaped(announcement.project)} 0x{announcement.digest.hex()[:12]}"
        if state.status is ReleaseStatus.FAILED:
            code, _, detail = state.detail.partition(": ")
            # Only a warning: a creator's broken release must not make the operator's node look unfit.
            yield warns(escaped(detail), reason_by_code(code), about=about)
        elif state.status in WAITING:
            advice = f"Run `hourglass agent review 0x{announcement.digest.hex()}`."
            yield warns(f"The release is {state.status.value.replace('_', ' ')}.", advice=advice, about=about)
        if state.status is not ReleaseStatus.REJECTED:
            verdict = CheckStatus.FAILS if state.status is ReleaseStatus.MISSING_SECRET else CheckStatus.WARNS
            for name, cause in release.secret_problems.items():
                yield CheckResult(verdict, f"Secret {name}: {cause}", Reason.SECRET_MISSING, about=about)
            verdict = CheckStatus.WARNS if state.status in WAITING else CheckStatus.FAILS
            for chain_id in release.missing_chains:
                seen = f"Chain {chain_id} has no endpoint."
                yield CheckResult(verdict, seen, Reason.ENDPOINT_MISSING, about=about)
