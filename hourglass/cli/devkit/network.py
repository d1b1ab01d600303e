"""Writes `.hourglass/network.yaml`, which other commands read to connect to a DevKit project's network."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from hourglass.cli.common.network import DEFAULT_NETWORK_FILE
from hourglass.cli.devkit.accounts import parse_private_key
from hourglass.cli.devkit.context import (
    DELIVERIES,
    GUARD,
    SCHEDULES,
    DevkitContext,
    ProjectSettings,
)
from hourglass.errors import ConfigError
from hourglass.project.trusted_files import trust
from hourglass.secrets.files import write_secret
from hourglass.workflow.identifiers import Address

RUN_FOLDER = Path(".hourglass/run")
"""The folder for running nodes' settings, keys, journals and logs. Never included in a release."""
DEVNET_POLL_S = 0.2
EXTENSION_CONTRACTS = {
    "deliveries": DELIVERIES,
    "schedules": SCHEDULES,
    "guard": GUARD,
}
"""Maps keys of the `chain` settings, such as `deliveries`, to the names of those contracts in DevKit's context."""
EIGENLAYER_CONTRACTS = ("key_registrar", "cross_chain_registry")
"""The names of the EigenLayer contracts from which nodes read operator tables.

Each name is used both in a node's settings and in DevKit's context.
"""


def write_network(context: DevkitContext, project: ProjectSettings) -> Path:
    """Write the network file and the application's key file, and return the network file's path.

    Raises ConfigError if the context is incomplete.
    """
    secret = parse_private_key(context.app_private_key, "app_private_key")
    key_file = write_secret(RUN_FOLDER / "app.key", secret.hex())
    settings = {
        "chain": chain_settings(context, project),
        "key": {"file": str(key_file.resolve())},
        "aggregators": [f"http://127.0.0.1:{project.workflow.api_port}"],
        "names": {
            str(Address.parse(operator.address)): f"executor-{number}"
            for number, operator in enumerate(project.executor.operators, start=1)
        },
    }
    if project.workflow.bus_url is not None:
        settings["bus"] = {"url": project.workflow.bus_url}
    DEFAULT_NETWORK_FILE.parent.mkdir(parents=True, exist_ok=True)
    DEFAULT_NETWORK_FILE.write_text(yaml.safe_dump(settings, sort_keys=False), "utf-8")
    with suppress(ConfigError, OSError):  # without a home folder, only tab completion of executions is lost
        trust(DEFAULT_NETWORK_FILE)
    return DEFAULT_NETWORK_FILE


def chain_settings(context: DevkitContext, project: ProjectSettings) -> dict[str, Any]:
    """Build a node's `chain` settings. Raises ConfigError(INVALID_CONFIG) if the contracts are not deployed."""
    chain = context.chain(context.workflow_layer)
    settings: dict[str, Any] = {
        "rpc_url": chain.rpc_url,
        "chain_id": chain.chain_id,
        "state_machine": str(context.state_machine),
        "poll_interval_s": DEVNET_POLL_S,
    }
    if context.task_mailbox is not None:
        settings["task_mailbox"] = str(context.task_mailbox)
    for setting, contract in EXTENSION_CONTRACTS.items():
        if (address := context.deployed_address(contract)) is not None:
            settings[setting] = str(address)
    if project.workflow.verifier == "eigenlayer":
        core = {name: str(context.eigenlayer_address("l1", name)) for name in EIGENLAYER_CONTRACTS}
        settings["eigenlayer"] = {"rpc_url": context.chains.l1.rpc_url, **core}
    return settings
