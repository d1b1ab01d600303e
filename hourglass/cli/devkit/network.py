"""Writes `.hourglass/network.yaml`, which other commands read to connect to a DevKit project's network."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from hourglass.cli.common.network import NEAR_BY
from hourglass.cli.devkit.context import DELIVERIES, SCHEDULES, TASK_MAILBOX, DevkitContext, ProjectSettings
from hourglass.cli.devkit.wallet import secret_of
from hourglass.errors import ConfigError
from hourglass.project.trusted_files import trust
from hourglass.secrets.files import write_secret
from hourglass.workflow.identifiers import Address

RUN = Path(".hourglass/run")
"""The folder for running nodes' settings, keys, journals and logs. Never included in a release."""
DEVNET_POLL_S = 0.2
BESIDE = {"task_mailbox": TASK_MAILBOX, "deliveries": DELIVERIES, "schedules": SCHEDULES}
"""Maps each `chain` setting for an extension contract to that contract's name in DevKit's context."""
CORE = ("key_registrar", "cross_chain_registry")
"""EigenLayer's contracts from which nodes read operator tables. The settings and the context use the same names."""


def write_network(context: DevkitContext, project: ProjectSettings) -> Path:
    """Write the network file and the application's key file, and return the network file's path.

    Raises ConfigError if the context is incomplete.
    """
    secret = secret_of(context.app_private_key, "app_private_key")
    key_file = write_secret(RUN / "app.key", secret.hex())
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
    NEAR_BY.parent.mkdir(parents=True, exist_ok=True)
    NEAR_BY.write_text(yaml.safe_dump(settings, sort_keys=False), "utf-8")
    with suppress(ConfigError, OSError):  # without a home folder, only tab completion of executions is lost
        trust(NEAR_BY)
    return NEAR_BY


def chain_settings(context: DevkitContext, project: ProjectSettings) -> dict[str, Any]:
    """Build a node's `chain` settings. Raises ConfigError(INVALID_CONFIG) if the contracts are not deployed."""
    settings: dict[str, Any] = {
        "rpc_url": context.chains.l2.rpc_url,
        "chain_id": context.chains.l2.chain_id,
        "state_machine": str(context.state_machine),
        "poll_interval_s": DEVNET_POLL_S,
    }
    for setting, contract in BESIDE.items():
        if (address := context.deployed(contract)) is not None:
            settings[setting] = str(address)
    if project.workflow.verifier == "eigenlayer":
        core = {name: str(context.eigenlayer_address("l1", name)) for name in CORE}
        settings["eigenlayer"] = {"rpc_url": context.chains.l1.rpc_url, **core}
    return settings
