"""Implements `devkit avs run`: starts the agents, the aggregators and, unless one is configured, a message bus."""

import asyncio
import os
import platform
import re
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, Literal

import yaml

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.accounts import find_keystore, parse_private_key
from hourglass.cli.devkit.context import (
    DevkitContext,
    DevkitOperator,
    ProjectSettings,
)
from hourglass.cli.devkit.deployment import CONTEXT_ENTRIES, RUN_FOLDER, chain_settings, write_network
from hourglass.cli.devkit.operator_sets import executors_by_set
from hourglass.cli.devkit.releasing import run_docker
from hourglass.localnet.nats_server import NatsServer
from hourglass.localnet.node_processes import NodeProcess
from hourglass.secrets.files import write_secret
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

HASH_DIGITS = 8
WATERMARK_WAIT_S = 2.0
"""A new journal signs no attempt that began in the second of the agent's start. The chain may mine only on demand, so
the nodes count as running once that second has surely passed.
"""
LOOPBACK_HOST = re.compile(r"(?<=://)(localhost|127\.0\.0\.1)(?=[:/]|$)")
WORD_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")
"""Splits `taskAVSRegistrar` into the three words of TASK_AVS_REGISTRAR."""


async def run(context: DevkitContext, project: ProjectSettings) -> None:
    """Start all nodes and run until cancelled. Raises ConfigError or ChainError if startup fails."""
    network_file = write_network(context, project)
    folder = await _state_folder(network_file)
    if context.workflow_layer == "l1":
        print_note("The state machine is on L1, so these nodes serve no tasks from the mailbox on L2.")
    async with AsyncExitStack() as stack:
        bus_url = project.workflow.bus_url
        if bus_url is None:
            nats = await stack.enter_async_context(NatsServer.start(_ensure_folder(folder / "nats")))
            bus_url = nats.url
            print_note(f"bus {bus_url}")
        nodes = [
            *prepare_aggregators(context, project, folder, bus_url),
            *prepare_agents(context, project, folder, bus_url),
        ]
        stack.push_async_callback(_stop_nodes, nodes)
        async with asyncio.TaskGroup() as group:
            for node in nodes:
                group.create_task(_start_nodes(node))
        await asyncio.sleep(WATERMARK_WAIT_S)
        print_note("All nodes are running. Press Ctrl-C to stop.")
        await asyncio.Event().wait()


async def _state_folder(network_file: Path) -> Path:
    """Return the folder for the nodes' state. Its name comes from the hash of the block that deployed the contracts.

    Each new devnet needs its own folder, because it reuses the previous devnet's contract addresses. With the old
    journal, an operator would appear to have signed already, and would refuse to sign.
    """
    async with EvmChain.connect(load_network(network_file).chain) as chain:
        block = await chain.block(await chain.start_block())
    if block is None:
        raise invalid_config_error(
            "The block that deployed the contracts was reorged out. Run the command again."
        )
    return _ensure_folder(RUN_FOLDER / block.hash.hex()[:HASH_DIGITS])


async def _start_nodes(node: NodeProcess) -> None:
    await node.start()
    print_note(f"{node.name} is ready (process {node.pid}, log {node.log})")


async def _stop_nodes(nodes: list[NodeProcess]) -> None:
    async with asyncio.TaskGroup() as group:
        for node in nodes:
            group.create_task(node.stop(at_once=True))


def prepare_aggregators(
    context: DevkitContext, project: ProjectSettings, folder: Path, bus_url: str
) -> list[NodeProcess]:
    """Write the aggregators' settings and keys, and return their processes, not yet started. Raises ConfigError."""
    nodes = []
    for number, aggregator in enumerate(project.aggregator.operators, start=1):
        node_folder = _ensure_folder(folder / f"aggregator-{number}")
        settings: dict[str, Any] = {
            "chain": chain_settings(context, project),
            "bus": {"url": bus_url},
            "key": _account_settings(
                context, aggregator.address, project.aggregator.operatorSetId, node_folder
            ),
            "api": {"port": project.workflow.api_port if number == 1 else 0},
        }
        if context.task_mailbox is not None:
            settings["tasks"] = {"avss": [context.avs.address]}
        nodes.append(_prepare_node(node_folder, "aggregator", settings))
    return nodes


def prepare_agents(
    context: DevkitContext, project: ProjectSettings, folder: Path, bus_url: str
) -> list[NodeProcess]:
    """Write the agents' settings and keys, and return their processes, not yet started. Raises ConfigError."""
    nodes = []
    executors = executors_by_set(context, project)
    performer = performer_settings(context, project)
    for number, executor in enumerate(project.executor.operators, start=1):
        node_folder = _ensure_folder(folder / f"executor-{number}")
        operator = context.operator(executor.address)
        settings: dict[str, Any] = {
            "chain": chain_settings(context, project),
            "bus": {"url": bus_url},
            "operator": str(Address.parse(executor.address)),
            "journal": str((node_folder / "journal.sqlite").resolve()),
            # Keep key locks per node, because all DevKit networks share the same few keys.
            "key_locks": str(node_folder.resolve()),
            "operator_sets": [
                _operator_set_settings(context, project, operator, set_number, node_folder)
                for set_number, members in executors.items()
                if executor in members
            ],
            "workflows": [_absolute_spec(module) for module in project.workflow.modules],
            "environment": project.workflow.environment,
        }
        if performer is not None:
            settings["performer"] = performer
        nodes.append(_prepare_node(node_folder, "agent", settings))
    return nodes


def _absolute_spec(spec: str) -> str:
    """Make the path in a `FILE.py:NAME` spec absolute. Module names are returned unchanged."""
    return str(Path(spec).resolve()) if ".py:" in spec else spec


def _operator_set_settings(
    context: DevkitContext, project: ProjectSettings, operator: DevkitOperator, number: int, node_folder: Path
) -> dict[str, Any]:
    """Build an entry of an agent's `operator_sets`: the set and the operator's key for it."""
    kind = project.key_kind(number)
    key = _keystore_settings(operator, number, kind, node_folder)
    return {"avs": context.avs.address, "number": number, f"{kind}_key": key}


def _account_settings(
    context: DevkitContext, address: str, operator_set: int, node_folder: Path
) -> dict[str, str]:
    """Build the key settings for an operator's account, from the context's `ecdsa_key` or else its keystore."""
    operator = context.operator(address)
    if operator.ecdsa_key is None or not operator.ecdsa_key.get_secret_value():
        return _keystore_settings(operator, operator_set, "ecdsa", node_folder)
    secret = parse_private_key(operator.ecdsa_key, f"ecdsa_key of operator {address}")
    return {"file": str(write_secret(node_folder / "operator.key", secret.hex()).resolve())}


def _keystore_settings(
    operator: DevkitOperator, operator_set: int, kind: Literal["bls", "ecdsa"], node_folder: Path
) -> dict[str, str]:
    """Write a keystore's password file, and return the settings that refer to both files."""
    path, password = find_keystore(operator, operator_set, kind)
    password_file = write_secret(node_folder / f"{kind}-{operator_set}.password", password).resolve()
    return {"keystore" if kind == "bls" else "file": str(path.resolve()), "password_file": str(password_file)}


def _prepare_node(node_folder: Path, node_type: str, settings: dict[str, Any]) -> NodeProcess:
    config = node_folder / "config.yaml"
    config.write_text(yaml.safe_dump(settings, sort_keys=False), "utf-8")
    return NodeProcess(
        node_folder.name, (node_type, "run", "--config", str(config)), node_folder / "log.jsonl"
    )


def _ensure_folder(folder: Path) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    return folder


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
