"""Compares a rig's nodes with those that `avs join` sets up on mainnet, and with the manual's list of differences."""

import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path
from typing import Any
from unittest.mock import patch

from agent import node as agent_node
from agent.config import AgentConfig
from aggregator import node as aggregator_node
from aggregator.config import AggregatorConfig
from hourglass.avs.config import SourceChain
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.membership.roles import Role
from hourglass.cli.avs.party_folder import Given, OperatorFolder, PartyFolder
from hourglass.settings.loading import load_settings
from hourglass.workflow.identifiers import Address

Config = AgentConfig | AggregatorConfig

ROOT = Path(__file__).parents[2]
HEADING = "## Where rigs differ from a joined node"
IDENTITY = re.compile(
    r"chain\.(rpc_url|chain_id|eigenlayer|state_machine|deliveries|schedules|reports|releases|task_mailbox|guard)"
    r"|bus\.(url|user|password_file|nkey_seed_file|tls)|operator|operator_sets|(bls_|ecdsa_)?key|journal|judge"
    r"|releases\.(directory|creators\.address)|api\.port|console\.(names|projects)|committed_to_judge"
)
"""Addresses, keys, paths and names. `avs join` sets `committed_to_judge` according to the AVS's slashing terms."""


@cache
def joined_nodes() -> dict[type, Config]:
    address, folder = str(Address(b"\x01" * 20)), Path("/nonexistent")
    source = SourceChain.model_validate({"chain_id": 1, "rpc_url": "http://127.0.0.1:1"})
    chain = {
        "chain_id": 1,
        "contracts": {"state_machine": address, "releases": address},
        "eigenlayer": source.eigenlayer_addresses,
    }
    invitation = Invitation.model_validate(
        {
            "name": "example",
            "avs": address,
            "chain": chain,
            "stake_chain": chain,
            "confirmations": source.confirmations,
            "operator_sets": [{"id": 1, "strategies": [address], "min_stake": 1}],
            "creators": [address],
        }
    )
    given = Given("http://127.0.0.1:1", None, folder / "key.json", None)
    _, agent = OperatorFolder(folder, invitation).draft(
        given, invitation.operator_sets, Address.parse(address)
    )
    aggregator = PartyFolder(folder, invitation, Role.aggregator).draft(given, {}, None)
    return {AgentConfig: agent, AggregatorConfig: AggregatorConfig.model_validate(aggregator)}


def _differing(own: Any, joined: Any, name: str = "") -> Iterator[str]:
    if own == joined or IDENTITY.fullmatch(name):
        return
    if isinstance(own, dict) and isinstance(joined, dict) and own.keys() == joined.keys():
        for key in own:
            yield from _differing(own[key], joined[key], f"{name}.{key}".lstrip("."))
    elif name == "releases.creators" and own:
        for creator in own:
            yield from _differing(creator, joined[0], name)
    else:
        yield name


def differences(configs: Iterable[Config]) -> set[str]:
    """Return the settings in which any of these nodes differs, such as `agent: chain.confirmations`."""
    return {
        f"{'agent' if isinstance(config, AgentConfig) else 'aggregator'}: {name}"
        for config in configs
        for name in _differing(config.model_dump(), joined_nodes()[type(config)].model_dump())
    }


def listed(*rigs: str) -> set[str]:
    """Return the differences that the manual lists for these rigs."""
    section = (ROOT / "docs/tested.md").read_text("utf-8").partition(HEADING)[2].partition("\n## ")[0]
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| ")][1:]
    assert all(len(row) == 4 and row[3] for row in rows), "each difference needs a reason"
    assert {*rigs} <= {row[0] for row in rows}
    return {
        f"{kind}: {name}"
        for rig, nodes, settings, _ in rows
        if rig in rigs
        for kind in (("agent", "aggregator") if nodes == "both" else (nodes,))
        for name in re.findall(r"`([\w.]+)`", settings)
    }


def read_nodes(folder: Path) -> list[Config]:
    """Return the settings of the nodes in the folder of a local network or a rehearsal."""
    files = {
        AgentConfig: [*folder.glob("operator-*/config.yaml"), *folder.glob("operator-*/agent.yaml")],
        AggregatorConfig: [*folder.glob("aggregator-*/config.yaml"), *folder.glob("*/aggregator.yaml")],
    }
    assert all(files.values()), f"{folder} lacks a kind of node"
    return [load_settings(file, kind) for kind, paths in files.items() for file in paths]


@contextmanager
def record_nodes() -> Iterator[list[Config]]:
    """Collect the settings of the nodes that run in this process."""
    configs: list[Config] = []

    def recording(run):
        def record(config, *arguments, **options):
            configs.append(config)
            return run(config, *arguments, **options)

        return record

    with ExitStack() as stack:
        for module in (agent_node, aggregator_node):
            stack.enter_context(patch.object(module, "run", recording(module.run)))
        yield configs
    assert configs, "no node ran"
