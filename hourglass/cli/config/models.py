"""The kinds of settings files, and their models."""

from enum import Enum
from importlib import import_module

from pydantic import BaseModel


class NodeType(Enum):
    """Nodes with settings from a file and the environment."""

    agent = "agent"
    aggregator = "aggregator"
    signer = "signer"


class SettingsKind(Enum):
    """Settings files: of a node, of a network for the commands, or of a project."""

    agent = "agent"
    aggregator = "aggregator"
    signer = "signer"
    network = "network"
    project = "project"


MODELS = {
    "agent": ("agent.config", "AgentConfig"),
    "aggregator": ("aggregator.config", "AggregatorConfig"),
    "signer": ("agent.config", "SignerConfig"),
    "network": ("hourglass.cli.common.network_config", "NetworkConfig"),
    "project": ("hourglass.cli.project.settings", "ProjectConfig"),
}
"""Each kind's module and model. They are imported when needed, since they import half of the program."""


def model_of(kind: SettingsKind | NodeType) -> type[BaseModel]:
    """The model of this kind of file."""
    module, name = MODELS[kind.value]
    model: type[BaseModel] = getattr(import_module(module), name)
    return model
