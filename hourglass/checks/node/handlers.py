"""Checks that an agent's Python workflows load, match the running code and are registered."""

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

from agent.config import AgentConfig
from agent.host.supervisor import probe_host
from agent.performers.opening import open_workflows
from agent.sandbox.confinement import protected_paths
from agent.signer.key_lock import get_lock_time
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.checks.node.resources import NodeKeys, NodeResources, OpenedResource
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, unclear, warns
from hourglass.monitoring.status_client import fetch_status
from hourglass.project.contract_addresses import PROJECT
from hourglass.reasons import Reason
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
            chains = {
                chain
                for performer in performers
                for own in performer.workflow_chains.values()
                for chain in own
            }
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
    hashes: set[bytes] = set()
    oldest = head
    try:
        async with asyncio.timeout(SCAN_TIMEOUT_S):
            async for start, logs in read_in_ranges(read, first, head, newest_first=True):
                events = (chain.machine.event(list(log.topics), log.data) for log in logs)
                hashes |= {fields["definitionHash"] for _, fields in filter(None, events)}
                oldest = start
                if wanted <= hashes:
                    break
    except TimeoutError:
        return frozenset(hashes), oldest
    return frozenset(hashes), None
