"""Prepares a test network whose nodes are started separately: on other hosts, in containers or on this machine.

The contracts are deployed to a development chain. Each node gets a folder to install as /etc/hourglass on its host.

    user/                  network.yaml for the `hourglass` command
    operator-1/            agent.yaml, keys, bus credentials, and state/ for the journal and releases
    aggregator-1/          aggregator.yaml, key and bus credentials
    bus/servers/<name>/    a NATS server's settings, certificate and users
"""

import os
import shutil
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import yaml

from hourglass.bus.permissions import Access
from hourglass.bus.secured_bus import SETTINGS, BusMember, write_bus_config
from hourglass.bus.server_files import SEED
from hourglass.bus.server_settings import AUTHORITY
from hourglass.bus.topology import Leaf, Server, Topology
from hourglass.chain.transactions.account import Account
from hourglass.localnet.deployment import Deployment, OperatorSetRef, deploy_local, local_operator_set_id
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.node_files import NodeFolder, OperatorSecrets, new_account
from hourglass.workflow.identifiers import Address
from messages.node_permissions import StreamRights, agent_access, aggregator_access, observer_access
from messages.subjects import agent_consumer_name, aggregator_consumer_name

NODE_CONFIG_DIR = Path("/etc/hourglass")
NATS_CONFIG_DIR = Path("/etc/nats")
NODE_STATE_DIR = Path("/var/lib/hourglass")
BUS = "bus"
API_PORT = 9000
"""The API port of the container images. On a single machine, aggregators use consecutive ports starting here."""
AGENTS_PORT = 9100
"""The port of the first agent's API on one machine."""
OBSERVER = "observer-console"
ANNOUNCEMENT_INTERVAL_S = 3
"""How often agents look for a new release. The default of two minutes saves RPC requests, which cost nothing here."""


@dataclass(frozen=True, slots=True)
class RemoteNetworkPlan:
    """The configuration from which `write_network` generates a network's files."""

    stakes: tuple[int, ...]
    """The stakes of operator-1, operator-2, …, the same in every operator set."""
    aggregators: int
    workflows: tuple[str, ...]
    operator_sets: tuple[OperatorSetRef, ...]
    rpc_url: str
    """The chain's RPC URL as seen from the nodes."""
    bus: tuple[Server, ...]
    environment: Mapping[str, str] = field(default_factory=dict)
    """The environment variables of the handlers. In each value, `{name}` is replaced with the operator's name."""
    leaves: Mapping[Server, tuple[str, ...]] = field(default_factory=dict)
    """NATS leaf servers, each with the names of the operators that connect through it."""
    console_token: str | None = None
    """The access token of the aggregators' web consoles. Without a token, other hosts cannot open the consoles."""
    on_one_machine: bool = False
    """True if all nodes run on this machine and read their files from the output folder."""
    accept_releases: bool = False
    """True if the agents immediately accept every release that the test network's user account publishes."""
    index: str | None = None
    """The source of those releases' dependencies, as seen from the agents."""


@dataclass(frozen=True, slots=True)
class RemoteNetwork:
    """The folder, contracts and node accounts that `write_network` created."""

    folder: Path
    deployment: Deployment
    operators: Mapping[str, Address]
    """The operators' addresses, by node name."""
    aggregators: Mapping[str, Address]
    """The aggregators' addresses, by node name."""


async def write_network(plan: RemoteNetworkPlan, chain: DevelopmentChain, folder: Path) -> RemoteNetwork:
    """Create keys, deploy the contracts, and write every node's files.

    Raises ChainError(TRANSACTION_REVERTED) with the failed step.
    """
    operators = {
        f"operator-{number}": OperatorSecrets.generate(dict.fromkeys(plan.operator_sets, stake))
        for number, stake in enumerate(plan.stakes, start=1)
    }
    aggregators = {f"aggregator-{number}": new_account() for number in range(1, plan.aggregators + 1)}
    network = RemoteNetwork(
        folder,
        await deploy_local(
            chain,
            [keys.registration for keys in operators.values()],
            [account.address for account in aggregators.values()],
        ),
        {name: keys.account.address for name, keys in operators.items()},
        {name: account.address for name, account in aggregators.items()},
    )
    _write_bus(plan, network)
    writer = _Writer(plan, network, network.deployment.settings(plan.rpc_url, chain.chain_id))
    for name, keys in operators.items():
        writer.write_operator(name, keys)
    for name, account in aggregators.items():
        writer.write_aggregator(name, account)
    writer.write_user(operators)
    return network


def _write_bus(plan: RemoteNetworkPlan, network: RemoteNetwork) -> None:
    sets = tuple(map(local_operator_set_id, plan.operator_sets))
    plans: dict[str, Access] = {OBSERVER: observer_access(network.deployment.admin.address)}
    plans |= {
        agent_consumer_name(operator): agent_access(operator, sets) for operator in network.operators.values()
    }
    plans |= {
        aggregator_consumer_name(aggregator): aggregator_access(aggregator, sets, StreamRights.ADMINISTER)
        for aggregator in network.aggregators.values()
    }
    members = [BusMember(name, access) for name, access in plans.items()]
    leaves = tuple(
        Leaf(server, tuple(agent_consumer_name(network.operators[name]) for name in operator_names))
        for server, operator_names in plan.leaves.items()
    )
    install_paths = (
        {} if plan.on_one_machine else {"nodes_in": NODE_CONFIG_DIR, "servers_in": NATS_CONFIG_DIR}
    )
    topology = Topology(plan.bus, leaves, **install_paths)
    write_bus_config(network.folder / BUS, members, topology, datetime.now(UTC))


@dataclass(frozen=True, slots=True)
class _Writer:
    """Writes the nodes' folders."""

    plan: RemoteNetworkPlan
    network: RemoteNetwork
    chain: Mapping[str, Any]

    def write_operator(self, name: str, keys: OperatorSecrets) -> None:
        """Write an agent's folder, with a writable folder for its journal."""
        node = self._node_folder(name)
        state = node.local_path / "state"
        state.mkdir(exist_ok=True)
        node_state = state if self.plan.on_one_machine else NODE_STATE_DIR
        environment = {key: value.replace("{name}", name) for key, value in self.plan.environment.items()}
        settings = {
            "chain": self.chain,
            "bus": self._bus_settings(node, agent_consumer_name(keys.account.address)),
            "journal": str(node_state / "journal.sqlite"),
            "workflows": list(self.plan.workflows),
            "environment": environment,
        }
        if self.plan.accept_releases:
            user = {"address": str(self.network.deployment.admin.address), "delay_s": 0}
            index = {} if self.plan.index is None else {"index": self.plan.index}
            settings["releases"] = {
                "directory": str(node_state / "releases"),
                "creators": [user],
                "poll_interval_s": ANNOUNCEMENT_INTERVAL_S,
                **index,
            }
        settings |= keys.write(node, self.network.deployment) | self._api_settings(
            AGENTS_PORT, self.network.operators, name
        )
        node.write_settings("agent.yaml", settings)

    def write_aggregator(self, name: str, account: Account) -> None:
        """Write an aggregator's folder."""
        node = self._node_folder(name)
        settings = {
            "chain": self.chain,
            "bus": self._bus_settings(node, aggregator_consumer_name(account.address)),
            "key": {"file": node.write_secret("account.key", account.secret.hex())},
        } | self._api_settings(API_PORT, self.network.aggregators, name)
        if self.plan.console_token is not None:
            names = {str(address): name for name, address in self.network.operators.items()}
            token_file = node.write_secret("console.token", self.plan.console_token)
            settings["console"] = {"token_file": token_file, "names": names}
        node.write_settings("aggregator.yaml", settings)

    def write_user(self, operators: Mapping[str, OperatorSecrets]) -> None:
        """Write the files for the `hourglass` command, including the operators' account keys, which no node gets."""
        node = self._node_folder("user")
        for name, keys in operators.items():
            node.write_secret(f"{name}.key", keys.account.secret.hex())
        admin = self.network.deployment.admin
        settings = {
            "chain": self.chain,
            "key": {"file": node.write_secret("user.key", admin.secret.hex())},
            "aggregators": [
                f"http://127.0.0.1:{API_PORT + number}"
                if self.plan.on_one_machine
                else f"http://{name}:{API_PORT}"
                for number, name in enumerate(self.network.aggregators)
            ],
            "bus": self._bus_settings(node, OBSERVER),
            "names": {str(address): name for name, address in self.network.operators.items()},
        }
        if self.plan.console_token is not None:
            settings["token_file"] = node.write_secret("console.token", self.plan.console_token)
        node.write_settings("network.yaml", settings)

    def _node_folder(self, name: str) -> NodeFolder:
        found_in = None if self.plan.on_one_machine else NODE_CONFIG_DIR
        return NodeFolder.make(self.network.folder, name, found_in)

    def _api_settings(self, first_port: int, nodes: Iterable[str], name: str) -> dict[str, Any]:
        """Return a node's API settings. If all nodes run on one machine, each gets its own port. Otherwise the settings
        are empty.
        """
        return {"api": {"port": first_port + list(nodes).index(name)}} if self.plan.on_one_machine else {}

    def _bus_settings(self, node: NodeFolder, name: str) -> dict[str, Any]:
        """Return a node's `bus` settings. For a node on another host, also move the bus credentials into the node's
        folder.
        """
        written = self.network.folder / BUS / "nodes" / name
        for file in () if self.plan.on_one_machine else (SEED, AUTHORITY):
            shutil.move(written / file, node.local_path / file)
        settings: dict[str, Any] = yaml.safe_load((written / SETTINGS).read_text("utf-8"))["bus"]
        return settings


def chown_recursively(folder: Path, owner: int) -> None:
    """Recursively change the folder's owner and group to the ID under which the nodes run."""
    for path in (folder, *folder.rglob("*")):
        os.chown(path, owner, owner)
