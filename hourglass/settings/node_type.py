"""The types of node, each of which has its own settings."""

from enum import Enum


class NodeType(Enum):
    """The node types, whose settings come from a file and the environment."""

    agent = "agent"
    aggregator = "aggregator"
    signer = "signer"
