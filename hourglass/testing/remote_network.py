"""A network for nodes that are started one by one, on other hosts, in containers or on this machine: its contracts on a
development chain, and each node's files in a folder of its own, as they belong into the /etc/hourglass of its host.

    user/ …                network.yaml: what the `hourglass` command needs
    operator-1/ …          agent.yaml, its keys, and its way onto the bus; state/ is for its journal
    aggregator-1/ …        aggregator.yaml, the same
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
from hourglass.bus.secured_bus import SETTINGS, BusMember, write_bus
from hourglass.bus.server_files import SEED
from hourglass.bus.server_settings import AUTHORITY
from hourglass.bus.topology import Leaf, Server, Topology
from hourglass.chain.calls import Account
from hourglass.testing.deployment import Deployment, SetName, deploy_local, identified
from hourglass.testing.development_chain import DevelopmentChain
from hourglass.testing.node_files import NodeFolder, OperatorSecrets, new_account
from hourglass.workflow.identifiers import Address
from messages.node_permissions import agent_access, aggregator_access, observer_access
from messages.subjects import agent_consumer, aggregator_consumer

INSTALLED_IN = Path("/etc/hourglass")
SERVERS_IN = Path("/etc/nats")
STATE_IN = Path("/var/lib/hourglass")
BUS = "bus"
API_PORT = 9000
"""The port on which the images listen. On one machine aggregators have this and the next ones."""
AGENTS_PORT = 9100
"""The port of the first agent's API on one machine."""
OBSERVER = "observer-console"


@dataclass(frozen=True, slots=True)
class WrittenPlan:
    """The network to write."""

    stakes: tuple[int, ...]
    """The stakes of operator-1, operator-2, …, the same in every operator set."""
    aggregators: int
    workflows: tuple[str, ...]
    """The workflows, as the agents find them."""
    operator_sets: tuple[SetName, ...]
    rpc_url: str
    """The chain's URL, as the nodes reach it."""
    bus: tuple[Server, ...]
    environment: Mapping[str, str] = field(default_factory=dict)
    """The handlers' environment; {name} becomes the operator's name."""
    leaves: Mapping[Server, tuple[str, ...]] = field(default_factory=dict)
    """Sites with their own server, and the names of their operators."""
    console_token: str | None = None
    """The access token of the aggregators' web consoles. Without one other hosts can't open them."""
    on_one_machine: bool = False
    """All nodes run on this machine, and find their files where they are written."""


@dataclass(frozen=True, slots=True)
class WrittenNetwork:
    """The written network."""

    folder: Path
    deployment: Deployment
    operators: Mapping[str, Address]
    """The nodes' accounts, by the nodes' names."""
    aggregators: Mapping[str, Address]
    """The nodes' accounts, by the nodes' names."""


async def write_network(plan: WrittenPlan, chain: DevelopmentChain, folder: Path) -> WrittenNetwork:
    """Create keys, deploy the contracts, and write every node's files.

    Raises ChainError(TRANSACTION_REVERTED) with the failed step.
    """
    operators = {
        f"operator-{number}": OperatorSecrets.generate(dict.fromkeys(plan.operator_sets, stake))
        for number, stake in enumerate(plan.stakes, start=1)
    }
    aggregators = {f"aggregator-{number}": new_account() for number in range(1, plan.aggregators + 1)}
    network = WrittenNetwork(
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
    writer.write_user()
    return network


def _write_bus(plan: WrittenPlan, network: WrittenNetwork) -> None:
    sets = tuple(map(identified, plan.operator_sets))
    plans: dict[str, Access] = {OBSERVER: observer_access(network.deployment.admin.address)}
    plans |= {agent_consumer(one): agent_access(one, sets) for one in network.operators.values()}
    plans |= {aggregator_consumer(one): aggregator_access(one, sets) for one in network.aggregators.values()}
    members = [BusMember(name, one) for name, one in plans.items()]
    leaves = tuple(
        Leaf(server, tuple(agent_consumer(network.operators[name]) for name in behind))
        for server, behind in plan.leaves.items()
    )
    elsewhere = {} if plan.on_one_machine else {"nodes_in": INSTALLED_IN, "servers_in": SERVERS_IN}
    place = Topology(plan.bus, leaves, **elsewhere)
    write_bus(network.folder / BUS, members, place, datetime.now(UTC))


@dataclass(frozen=True, slots=True)
class _Writer:
    """Writes the nodes' folders."""

    plan: WrittenPlan
    network: WrittenNetwork
    chain: Mapping[str, Any]
    """The `chain` settings of all."""

    def write_operator(self, name: str, keys: OperatorSecrets) -> None:
        """Write an agent's folder, with a writable folder for its journal."""
        node = self._folder(name)
        state = node.written_in / "state"
        state.mkdir(exist_ok=True)
        environment = {key: value.replace("{name}", name) for key, value in self.plan.environment.items()}
        settings = {
            "chain": self.chain,
            "bus": self._bus(node, agent_consumer(keys.account.address)),
            "journal": str((state if self.plan.on_one_machine else STATE_IN) / "journal.sqlite"),
            "workflows": list(self.plan.workflows),
            "environment": environment,
        }
        settings |= keys.write(node, self.network.deployment) | self._api(
            AGENTS_PORT, self.network.operators, name
        )
        node.write_settings("agent.yaml", settings)

    def write_aggregator(self, name: str, account: Account) -> None:
        """Write an aggregator's folder."""
        node = self._folder(name)
        settings = {
            "chain": self.chain,
            "bus": self._bus(node, aggregator_consumer(account.address)),
            "key": {"file": node.write_secret("account.key", account.secret.hex())},
        } | self._api(API_PORT, self.network.aggregators, name)
        if self.plan.console_token is not None:
            names = {str(address): name for name, address in self.network.operators.items()}
            token_file = node.write_secret("console.token", self.plan.console_token)
            settings["console"] = {"token_file": token_file, "names": names}
        node.write_settings("aggregator.yaml", settings)

    def write_user(self) -> None:
        """Write the files for the `hourglass` command."""
        node = self._folder("user")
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
            "bus": self._bus(node, OBSERVER),
            "names": {str(address): name for name, address in self.network.operators.items()},
        }
        if self.plan.console_token is not None:
            settings["token_file"] = node.write_secret("console.token", self.plan.console_token)
        node.write_settings("network.yaml", settings)

    def _folder(self, name: str) -> NodeFolder:
        found_in = None if self.plan.on_one_machine else INSTALLED_IN
        return NodeFolder.make(self.network.folder, name, found_in)

    def _api(self, first_port: int, nodes: Iterable[str], name: str) -> dict[str, Any]:
        """A port of its own for each node of a machine."""
        return {"api": {"port": first_port + list(nodes).index(name)}} if self.plan.on_one_machine else {}

    def _bus(self, node: NodeFolder, name: str) -> dict[str, Any]:
        """Write the node's bus credentials into its folder, unless it finds them where they are; its `bus` settings."""
        written = self.network.folder / BUS / "nodes" / name
        for file in () if self.plan.on_one_machine else (SEED, AUTHORITY):
            shutil.move(written / file, node.written_in / file)
        settings: dict[str, Any] = yaml.safe_load((written / SETTINGS).read_text("utf-8"))["bus"]
        return settings


def give_to(folder: Path, owner: int) -> None:
    """Make this user, who runs the nodes, the owner of the folder and its files."""
    for path in (folder, *folder.rglob("*")):
        os.chown(path, owner, owner)
