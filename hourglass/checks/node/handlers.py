"""Checks an agent's handlers: that the host can confine them, that its Python workflows load, match the running code
and are registered, and that its gRPC performer is healthy or can be started.

For its `releases`, the checks cover the folder, the contract, the bundle store and each release's state.
"""

import asyncio
import os
import platform
import shutil
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from agent.config import AgentConfig
from agent.egress.config import EgressConfig
from agent.host.messages import HostSettings
from agent.host.supervisor import probe_host
from agent.performers.config import PerformerConfig
from agent.performers.opening import open_workflows
from agent.performers.probe import probe_sandbox
from agent.releases.config import ReleasesConfig
from agent.releases.local_waiver import find_local_waiver
from agent.releases.policy import WAITING
from agent.releases.review import KnownRelease, read_releases
from agent.releases.seal import BYTES_PER_INODE
from agent.sandbox.confinement import protected_paths, require_not_exposed, runtime_paths
from agent.signer.key_lock import get_lock_time
from hourglass.bus.nats_store import NatsStore
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.checks.node.resources import NodeKeys, NodeResources, OpenedResource
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, stops, unclear, warns
from hourglass.errors import ConfigError, HourglassError
from hourglass.monitoring.status_client import fetch_status
from hourglass.project.contract_addresses import PROJECT
from hourglass.reasons import Reason, reason_by_code
from hourglass.releases.limits import MIB
from hourglass.releases.text import escaped
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import BlockNumber
from messages.releases import ReleaseStatus

RESTART_ADVICE = (
    "Restart the agent in coordination with the other operators. Until then, it signs with the old code."
)
SCAN_TIMEOUT_S = 10.0
"""The time limit for searching for workflow registrations. A full scan can take hours on endpoints that limit log
ranges.
"""


STORE_ADVICE = (
    "Ask the bus's administrator to admit the creator (`hourglass bus init --author`). Until then, the agent can fetch "
    "this creator's releases only from mirrors."
)


async def check_workflows(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Load each workflow in its own process, as the agent does, and compare it with the registered version."""
    settings = resources.settings
    if not isinstance(settings, AgentConfig) or not settings.workflows:
        return
    loaded, files, secret_problems, chains, hosts = await _load_workflows(settings)
    yield passes(f"{', '.join(settings.workflows)}: loaded.")
    for name, problem in secret_problems.items():
        yield fails(f"The secret {name} is missing. {problem}", Reason.SECRET_MISSING, about=name)
    for host in settings.egress.excluded_hosts(sorted(hosts)):
        yield warns(f"Requests to {host} will fail.", Reason.HOST_NOT_ALLOWED, about=host)
    for chain_id in sorted(chains - settings.chain_ids):
        yield fails(f"Chain {chain_id} has no endpoint.", Reason.ENDPOINT_MISSING, about=f"chain {chain_id}")
    changed = await asyncio.to_thread(_changed_files, settings, resources.keys, files)
    if changed:
        message = f"The running agent has older code than {', '.join(changed)}."
        yield warns(message, advice=RESTART_ADVICE, about="running")
    if not loaded:
        return  # only TaskMailbox tasks, which need no registration
    registered, oldest = await _find_registered_hashes(resources.chain.get(), loaded)
    if oldest is not None and loaded - registered:
        message = (
            f"Some workflows were not registered since block {oldest}. The endpoint is too slow to search "
            "earlier blocks."
        )
        yield unclear(message, about="registered")
    elif not registered:
        yield passes("No workflow is registered yet.", about="registered")
    elif loaded - registered:
        unregistered = ", ".join(
            f"0x{definition_hash.hex()}" for definition_hash in sorted(loaded - registered)
        )
        message = (
            f"{len(loaded - registered)} of {len(loaded)} are not registered in this version: {unregistered}."
        )
        verdict = CheckStatus.WARNS if loaded & registered else CheckStatus.FAILS
        yield CheckResult(verdict, message, Reason.UNKNOWN_WORKFLOW, about="registered")
    else:
        yield passes("Each workflow is registered in this version.", about="registered")


async def _load_workflows(
    settings: AgentConfig,
) -> tuple[frozenset[bytes], tuple[str, ...], dict[str, str], set[int], set[str]]:
    """Return the workflows' definition hashes, files, missing secrets, chains and hosts. Raises ConfigError."""
    try:
        async with open_workflows(
            settings.workflows,
            settings.handler_environment,
            settings.egress,
            settings.sandbox,
            protected_paths(settings),
        ) as performers:
            definitions = frozenset[bytes]().union(*(performer.definition_hashes for performer in performers))
            egresses = [egress for performer in performers for egress in performer.workflow_egress.values()]
            problems = {
                name: cause for egress in egresses for name, cause in egress.secret_problems().items()
            }
            hosts = {host for egress in egresses for host in egress.permissions.hosts}
            if hosts:
                await probe_host()
            files = tuple(path for performer in performers for path in performer.files)
            chains = {chain for each in performers for own in each.workflow_chains.values() for chain in own}
            return definitions, files, problems, chains, hosts
    except ExceptionGroup as group:
        # Raise only the group's first error, which is the one that cancelled the other tasks.
        raise _first_error(group) from None


def _changed_files(
    settings: AgentConfig, keys: OpenedResource[NodeKeys], files: tuple[str, ...]
) -> list[str]:
    """Return the source files that changed after the running agent loaded them.

    The agent's status API provides this information, if it is available. Otherwise a file counts as changed if it was
    modified after the agent locked its key at startup. That does not apply to a project's file, most of whose edits
    change no code.
    """
    if settings.api is not None and settings.api.port:
        status = fetch_status(f"http://{settings.api.host}:{settings.api.port}")
        if status is not None and status.get("agent") == str(keys.get().address):
            return list(status.get("changed_files", ()))
    if settings.reload or settings.signer is not None:
        return []
    since = get_lock_time((keys.get().public_keys or {}).values(), settings.key_locks)
    code = (path for path in map(Path, files) if path.name != PROJECT)
    return [] if since is None else [str(path) for path in code if path.stat().st_mtime > since]


def _first_error(error: Exception) -> Exception:
    return _first_error(error.exceptions[0]) if isinstance(error, ExceptionGroup) else error


async def _find_registered_hashes(
    chain: EvmChain, wanted: frozenset[bytes]
) -> tuple[frozenset[bytes], BlockNumber | None]:
    """Search the `WorkflowRegistered` events, newest first, until all `wanted` definition hashes are found.

    Returns a pair. The first item is the set of hashes found. The second is the oldest block searched if the search
    timed out, and otherwise None. Raises ChainError.
    """
    topics = (chain.machine.event_topic("WorkflowRegistered"),)
    first = await chain.start_block()
    head = (await chain.head()).number
    read = partial(chain.logs_matching, chain.state_machine, topics)
    found: set[bytes] = set()
    oldest = head
    try:
        async with asyncio.timeout(SCAN_TIMEOUT_S):
            async for start, logs in read_in_ranges(read, first, head, newest_first=True):
                events = (chain.machine.event(list(log.topics), log.data) for log in logs)
                found |= {fields["definitionHash"] for _, fields in filter(None, events)}
                oldest = start
                if wanted <= found:
                    break
    except TimeoutError:
        return frozenset(found), oldest
    return frozenset(found), None


async def check_performer(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Run the performer's health check. A performer that the agent starts itself does not have to be running yet."""
    settings = resources.settings
    if not isinstance(settings, AgentConfig) or settings.performer is None:
        return
    performer = settings.performer
    if performer.container is not None:
        yield await _check_image(performer.container.image)
        return
    address = str(performer.address)
    problem = await _health_problem(performer)
    if problem is None:
        yield passes("It serves.", about=address)
    elif not performer.command:
        yield fails(problem, Reason.PERFORMER_UNREACHABLE, about=address)
    elif shutil.which(performer.command[0]) is None:
        message = f"The command {performer.command[0]} does not exist."
        yield fails(message, Reason.PERFORMER_UNREACHABLE, about=address)
    else:
        yield passes("It is not running yet: the agent starts it.", about=address)


async def _health_problem(config: PerformerConfig) -> str | None:
    # gRPC is an optional extra.
    try:
        from agent.performers.grpc import GrpcPerformer
    except ImportError as error:
        raise invalid_config_error(
            f"`performer` needs {error.name}: install hourglass-workflow[grpc]."
        ) from error
    async with GrpcPerformer.open(config) as performer:
        return await performer.check_health()


async def _check_image(image: str) -> CheckResult:
    from agent.performers.container import has_image

    message = (
        "The image exists." if await has_image(image) else "The image will be pulled when the agent starts."
    )
    return passes(message, about=image)


async def check_sandbox(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Confine a test process, and report what the kernel supports. Releases also need a host process."""
    settings = resources.settings
    if not isinstance(settings, AgentConfig):
        return
    if settings.workflows and settings.sandbox is None and (keys := _readable_keys(settings)):
        message = f"The handlers in `workflows` are not confined, and can read {', '.join(keys)}."
        yield warns(message, Reason.HANDLERS_READ_KEYS, about="keys")
    is_needed = settings.sandbox is not None or settings.releases is not None
    try:
        abi = await probe_sandbox()
    except ConfigError as error:
        if settings.sandbox is None and await find_local_waiver(settings) is not None:
            message = f"This local agent runs the releases that you publish here unconfined. {error.detail}"
            yield warns(message, Reason.SANDBOX_UNAVAILABLE)
            return
        if is_needed:
            raise
        yield passes(f"This host has no sandbox, and these settings need none. {error.detail}")
        return
    if is_needed:
        require_not_exposed(protected_paths(settings), runtime_paths())
    if settings.releases is not None:
        await probe_host(HostSettings(chain=settings.chain))
    yield passes(f"Linux {platform.release()} confines handlers with seccomp and Landlock ABI {abi}.")


def _readable_keys(settings: AgentConfig) -> list[str]:
    """Return the files of the signing keys and their passwords that this user can read."""
    set_keys = [key for member in settings.operator_sets for key in (member.bls_key, member.ecdsa_key)]
    keys = [key for key in (settings.operator_key, settings.bls_key, *set_keys) if key is not None]
    return sorted({str(path) for key in keys for path in protected_paths(key) if os.access(path, os.R_OK)})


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
