"""Moves the keys and journal of a local network's operator to a separate signer process."""

from pathlib import Path
from typing import Any

import yaml

from hourglass.localnet.node_processes import NodeProcess

MOVED = ("operator", "journal")
SECRETS = ("file", "keystore", "password_file")


def secrets_of(settings: Any) -> list[Path]:
    """Return every secret file that these settings name."""
    match settings:
        case dict():
            named = [Path(value) for name, value in settings.items() if name in SECRETS]
            return named + [path for value in settings.values() for path in secrets_of(value)]
        case list():
            return [path for value in settings for path in secrets_of(value)]
        case _:
            return []


def move_keys_out(process: NodeProcess, operator: str) -> NodeProcess:
    """Move an agent's keys and journal to a signer, point the agent at it, and return the signer's process."""
    path = process.log.parent / "config.yaml"
    found: dict[str, Any] = yaml.safe_load(path.read_text())
    folder = process.log.parent / "signer"
    folder.mkdir(mode=0o700)
    sets = found["operator_sets"]
    settings = {
        "listen": {"socket": str(folder / "signer.sock")},
        "chain_id": found["chain"]["chain_id"],
        "state_machine": found["chain"]["state_machine"],
        "operator_sets": sets,
        **{name: found.pop(name) for name in MOVED},
    }
    for file in {*secrets_of(settings)}:
        file.rename(folder / file.name)
    text = yaml.safe_dump(settings)
    for file in {*secrets_of(settings)}:
        text = text.replace(str(file), str(folder / file.name))
    (folder / "config.yaml").write_text(text)
    found["operator_sets"] = [
        {"avs": operator_set["avs"], "number": operator_set["number"]} for operator_set in sets
    ]
    found["signer"] = {"operator": operator, "socket": str(folder / "signer.sock")}
    path.write_text(yaml.safe_dump(found))
    assert secrets_of(found["operator_sets"]) == []
    return NodeProcess(
        "signer", ("signer", "serve", "--config", str(folder / "config.yaml")), folder / "signer.log"
    )
