"""Settings with the operator's account key, which nodes of releases up to 0.6.0 need."""

from pathlib import Path
from typing import Any

import yaml

from hourglass.localnet.local_network import LocalNode


def with_account_key(settings: dict[str, Any], key: Path) -> dict[str, Any]:
    """Return the settings with `operator_key` in place of `operator`, if they have that."""
    if "operator" not in settings:
        return settings
    others = {name: value for name, value in settings.items() if name != "operator"}
    return others | {"operator_key": {"file": str(key)}}


def use_account_key(agent: LocalNode) -> None:
    """Make a local network's agent sign observations with its account key, from its next start."""
    file = agent.process.log.with_name("config.yaml")
    settings = with_account_key(yaml.safe_load(file.read_text()), file.with_name("operator.key"))
    file.write_text(yaml.safe_dump(settings))
