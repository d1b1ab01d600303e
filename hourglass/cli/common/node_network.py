"""Derives a network's settings from an agent's or an aggregator's, so that a node's operator needs no second file.

The node's bus key is left out, because other nodes would take a second connection with that key for a duplicate node.
"""

from pathlib import Path
from typing import ClassVar

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.common.file_presence import is_present
from hourglass.operations.network_config import NetworkConfig
from hourglass.settings.loading import load_node_settings, load_settings
from hourglass.settings.types import ChecksummedAddress

ACCOUNT_FILE = "account.yaml"
"""The file beside an agent's settings in which `avs join` notes where the operator's key is. No node reads it."""


class NodeNetwork(NetworkConfig):
    """The network of a node, without the node's bus."""

    no_bus_cause: ClassVar[str] = (
        "Commands do not use a node's `bus` setting, because a second connection with its key would look like a "
        "duplicate node. To read the bus, pass a network file with an observer's key"
    )


class AgentNetwork(NodeNetwork):
    """The network of an agent."""

    operator: ChecksummedAddress | None = None
    """The operator's address, or None if only `key` reveals it."""


def load_node_network(path: Path, names: set[str]) -> NetworkConfig | None:
    """Return the network if the file's top-level `names` are those of a node, otherwise None. Raises ConfigError."""
    if "operator_sets" in names:
        return network_of_agent(load_node_settings(path, AgentConfig), path)
    if "key" in names and names <= AggregatorConfig.model_fields.keys():
        config = load_node_settings(path, AggregatorConfig)
        return NodeNetwork(chain=config.chain, key=config.key, chains=config.chains, judge=config.judge)
    return None


def network_of_agent(config: AgentConfig, path: Path) -> AgentNetwork:
    """Return the network of the agent whose settings are at `path`. Raises ConfigError."""
    return AgentNetwork(
        chain=config.chain,
        key=find_account_key(config, path),
        operator=config.signer.operator if config.signer else config.operator,
    )


def find_account_key(config: AgentConfig, path: Path) -> KeyConfig | None:
    """Return the key of the operator's account, if this machine has it. Raises ConfigError."""
    if config.operator_key or not is_present(noted := path.with_name(ACCOUNT_FILE)):
        return config.operator_key
    key = load_settings(noted, KeyConfig)
    return key if key.file is None or key.file.exists() else None
