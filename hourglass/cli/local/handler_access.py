"""Configures what handlers on a local network can access: secrets, mock servers and files."""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from hourglass.errors import ConfigError
from hourglass.settings.usage_errors import invalid_config_error, value_errors
from hourglass.workflow.handler.declarations import is_secret_name
from hourglass.workflow.handler.permissions import Permissions, overlap

if TYPE_CHECKING:
    from hourglass.localnet.local_network import NetworkPlan
    from hourglass.operations.project.settings import DevConfig

PRICE_FEED_URL = "PRICE_FEED_URL"
"""The name of the environment variable that holds the URL of the mock price source. Sandboxed handlers do not get it.
"""


def parse_secrets(options: Iterable[str]) -> dict[str, str]:
    """Parse `--secret NAME=VALUE` options. A bare NAME reads the environment variable. Raises ConfigError."""
    secrets = {}
    for option in options:
        name, has_value, value = option.partition("=")
        # Do not quote the option: it may be a bare value.
        if not is_secret_name(name):
            raise invalid_config_error(
                "--secret: expected NAME=VALUE, or the NAME of an environment variable."
            )
        secrets[name] = value if has_value else os.environ.get(name, "")
        if not secrets[name]:
            raise invalid_config_error(
                "--secret: the value is empty, or the environment variable is not set."
            )
    return secrets


def with_access(
    plan: NetworkPlan,
    declared: Sequence[Permissions],
    settings: DevConfig,
    secrets: Mapping[str, str],
    mocks: Mapping[str, str],
) -> NetworkPlan:
    """Give every operator these secrets and mock servers. In a URL, {name} is replaced by the operator's name.

    Raises ConfigError for a secret or host that no workflow declares, or a mock server that is not on this machine.
    """
    from agent.egress.config import check_mock_hosts

    bindings = {name: _binding(name, declared, settings) for name in secrets}
    for host in mocks:
        if not any(overlap(permissions.hosts, [host.lower()]) for permissions in declared):
            raise invalid_config_error(f"Cannot mock {host!r}: no workflow lists it in `hosts`.")
    operators = []
    for operator in plan.operators:
        with value_errors("--mock"):
            own = check_mock_hosts(
                {host: url.replace("{name}", operator.name) for host, url in mocks.items()}
            )
        mock_hosts = {**operator.access.mock_hosts, **own}
        access = replace(operator.access, secrets=secrets, bindings=bindings, mock_hosts=mock_hosts)
        operators.append(replace(operator, access=access))
    chains = sorted({chain_id for permissions in declared for chain_id in permissions.chains})
    return replace(plan, operators=tuple(operators), declared_chains=tuple(chains))


def _binding(name: str, declared: Sequence[Permissions], settings: DevConfig) -> dict[str, Any]:
    hosts = sorted({host for own in declared if name in own.secrets for host in own.hosts})
    if not hosts:
        raise invalid_config_error(
            f"No workflow lists {name} in `secrets`, together with `hosts` to send it to."
        )
    placement = settings.secrets[name].model_dump(mode="json") if name in settings.secrets else {}
    return placement | {"hosts": placement.get("hosts") or hosts}


async def with_sandbox(plan: NetworkPlan, folder: Path | None, warn: Callable[[str], None]) -> NetworkPlan:
    """Return the network plan with the handlers in a sandbox that lets them read the project's folder.

    If this system does not support the sandbox, call `warn` and return the plan unchanged.
    """
    from agent.performers.probe import probe_sandbox

    try:
        await probe_sandbox()
    except ConfigError as error:
        warn(
            "This system cannot confine handlers, so they run with your permissions, and code that works here may "
            f"fail on operators. {error.detail}"
        )
        return plan
    # A release gets no environment variables, so do not let code depend on the preset one.
    operators = tuple(
        replace(
            operator,
            environment={
                name: value for name, value in operator.environment.items() if name != PRICE_FEED_URL
            },
        )
        for operator in plan.operators
    )
    sandbox = {} if folder is None else {"readable": [str(folder)], "hidden": list(_key_files(folder))}
    return replace(plan, operators=operators, sandbox=sandbox)


def _key_files(folder: Path) -> Iterator[str]:
    """Yield the paths of the key files in the project's folder, which must be hidden from sandboxed handlers."""
    from agent.performers.source_files import SKIPPED_FOLDERS
    from hourglass.releases.key_detection import KEY_FILES
    from hourglass.releases.patterns import Patterns

    patterns = Patterns(KEY_FILES)
    for parent, children, names in os.walk(folder.absolute()):
        children[:] = [name for name in children if name[0] != "." and name not in SKIPPED_FOLDERS]
        yield from (os.path.join(parent, name) for name in names if patterns.matches(name.lower(), False))
