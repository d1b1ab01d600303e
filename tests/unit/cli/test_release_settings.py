"""A running agent re-reads its `releases` setting."""

from pathlib import Path

import pytest
import yaml

from agent.config import AgentConfig
from hourglass.cli.nodes.release_settings import SettingsFile
from hourglass.errors import ConfigError
from hourglass.settings.loading import load_node_settings

ADDRESS = "0x" + "11" * 20
SETTINGS = {
    "chain": {"rpc_url": "http://127.0.0.1:1", "chain_id": 1, "state_machine": ADDRESS, "releases": ADDRESS},
    "bus": {"url": "nats://127.0.0.1:1"},
    "operator_key": {"file": "key"},
    "bls_key": {"keystore": "bls"},
    "journal": "journal",
    "operator_sets": [{"avs": ADDRESS, "number": 1}],
}


def write(path: Path, delay: str) -> None:
    releases = {"directory": "releases", "creators": [{"address": ADDRESS, "delay_s": delay}]}
    path.write_text(yaml.safe_dump(SETTINGS | {"releases": releases}))


def test_only_a_stable_and_valid_file_is_applied(tmp_path: Path) -> None:
    path = tmp_path / "agent.yaml"
    write(path, "1h")
    file = SettingsFile(path, load_node_settings(path, AgentConfig).releases)
    write(path, "2")
    assert file.changed_releases() is None
    write(path, "24h")
    assert file.changed_releases() is None
    assert file.changed_releases().creators[0].delay_s == 86_400
    assert file.changed_releases() is None

    write(path, "soon")
    assert file.changed_releases() is None
    with pytest.raises(ConfigError, match="delay_s"):
        file.changed_releases()
    assert file.changed_releases() is None
