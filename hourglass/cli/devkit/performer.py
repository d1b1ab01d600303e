"""Completes a DevKit project's `performer` setting, so that its image runs as it does under Hourglass's executor."""

import os
import platform
import re
from typing import Any

from hourglass.cli.devkit.context import DevkitContext, ProjectSettings
from hourglass.cli.devkit.deployment import CONTEXT_ENTRIES
from hourglass.cli.devkit.releasing import run_docker
from hourglass.settings.usage_errors import invalid_config_error

LOOPBACK_HOST = re.compile(r"(?<=://)(localhost|127\.0\.0\.1)(?=[:/]|$)")
WORD_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")
"""Splits `taskAVSRegistrar` into the three words of TASK_AVS_REGISTRAR."""


def performer_settings(context: DevkitContext, project: ProjectSettings) -> dict[str, Any] | None:
    """Return an agent's `performer` setting. Raises ConfigError.

    A setting without an address or an image stands for the image from `devkit avs build`. That image gets the
    variables that Hourglass passes: each chain's RPC URL, and each deployed contract's address.
    """
    settings = project.workflow.performer
    if settings is None or "address" in settings or "image" in (container := settings.get("container") or {}):
        return settings
    if not context.artifact.component:
        raise invalid_config_error("The context names no performer image: run `devkit avs build` first.")
    # Ours come first, so that a project's own `Guard` keeps the variable GUARD.
    ours = {name for name, _ in CONTEXT_ENTRIES.values()}
    deployed = (*context.deployed_l1_contracts, *context.deployed_l2_contracts)
    contracts = sorted(deployed, key=lambda contract: contract.name not in ours)
    environment = {
        "L1_RPC_URL": _url_in_container(context.chains.l1.rpc_url),
        "L2_RPC_URL": _url_in_container(context.chains.l2.rpc_url),
        **{WORD_BOUNDARY.sub("_", contract.name).upper(): contract.address for contract in contracts},
        **(container.get("environment") or {}),
    }
    return settings | {"container": container | {"image": context.artifact.image, "environment": environment}}


def _url_in_container(url: str) -> str:
    return LOOPBACK_HOST.sub(lambda _: _docker_host(), url)


def _docker_host() -> str:
    """Return the address at which a container reaches this machine. DevKit's own variable overrides it."""
    if host := os.environ.get("DOCKERS_HOST"):
        return host
    if platform.system() == "Linux":
        return run_docker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", "bridge")
    return "host.docker.internal"
