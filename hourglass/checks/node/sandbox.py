"""Checks that the host can confine handlers, and warns about unconfined handlers that can read the signing keys."""

import os
import platform
from collections.abc import AsyncIterator

from agent.config import AgentConfig
from agent.host.messages import HostSettings
from agent.host.supervisor import probe_host
from agent.performers.probe import probe_sandbox
from agent.releases.local_waiver import find_local_waiver
from agent.sandbox.confinement import protected_paths, require_not_exposed, runtime_paths
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, passes, warns
from hourglass.errors import ConfigError
from hourglass.reasons import Reason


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
