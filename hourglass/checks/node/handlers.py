"""Checks an agent's handlers: that the host can confine them, that its Python workflows load, match the running code
and are registered, and that its gRPC performer is healthy or can be started.
"""

import asyncio
import os
import platform
import shutil
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

from agent.config import AgentConfig
from agent.host.messages import HostSettings
from agent.host.supervisor import probe_host
from agent.performers.config import PerformerConfig
from agent.performers.opening import open_workflows
from agent.performers.probe import probe_sandbox
from agent.releases.local_waiver import find_local_waiver
from agent.sandbox.confinement import protected_paths, require_not_exposed, runtime_paths
from agent.signer.key_lock import get_lock_time
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.checks.node.resources import NodeKeys, NodeResources, OpenedResource
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, unclear, warns
from hourglass.errors import ConfigError
from hourglass.monitoring.status_client import fetch_status
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import BlockNumber

RESTART_ADVICE = (
    "Restart the agent in coordination with the other operators. Until then, it signs with the old code."
)
SCAN_TIMEOUT_S = 10.0
"""The time limit for searching for workflow registrations. A full scan can take hours on endpoints that limit log
ranges.
"""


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
    modified after the agent locked its key at startup.
    """
    if settings.api is not None and settings.api.port:
        status = fetch_status(f"http://{settings.api.host}:{settings.api.port}")
        if status is not None and status.get("agent") == str(keys.get().address):
            return list(status.get("changed_files", ()))
    if settings.reload or settings.signer is not None:
        return []
    since = get_lock_time((keys.get().public_keys or {}).values(), settings.key_locks)
    return [] if since is None else [path for path in files if Path(path).stat().st_mtime > since]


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
    first, head = await chain.start_block(), (await chain.head()).number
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
