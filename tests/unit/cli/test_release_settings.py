"""A running agent re-reads its `releases` setting."""

import shutil
from pathlib import Path

import pytest
import yaml

from agent.config import AgentConfig
from hourglass.checks.node.releases import _check_operator_sets
from hourglass.cli.nodes.agent import SettingsFile
from hourglass.errors import ConfigError
from hourglass.settings.loading import load_node_settings

ADDRESS = "0x" + "11" * 20
DIGEST = "0x" + "ab" * 32
SETTINGS = {
    "chain": {"rpc_url": "http://127.0.0.1:1", "chain_id": 1, "state_machine": ADDRESS, "releases": ADDRESS},
    "bus": {"url": "nats://127.0.0.1:1"},
    "operator_key": {"file": "key"},
    "bls_key": {"keystore": "bls"},
    "journal": "journal",
    "operator_sets": [{"avs": ADDRESS, "number": 1}],
}


def write(path: Path, delay: str, **entry: object) -> None:
    releases = {"directory": "releases", "creators": [{"address": ADDRESS, "delay_s": delay, **entry}]}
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


def test_decisions_are_read_again_after_each_update_of_a_mounted_config_map(tmp_path: Path) -> None:
    def project_volume(version: int, decisions: dict[str, str]) -> None:
        """Update the files as the kubelet does: write a new folder, swap one link, and delete the old folder."""
        (folder := tmp_path / f"..{version}").mkdir()
        write(folder / "agent.yaml", "1h", decisions=decisions)
        (tmp_path / "..data_tmp").symlink_to(folder.name)
        (tmp_path / "..data_tmp").replace(tmp_path / "..data")
        shutil.rmtree(tmp_path / f"..{version - 1}", ignore_errors=True)

    project_volume(0, {})
    (path := tmp_path / "agent.yaml").symlink_to("..data/agent.yaml")
    file = SettingsFile(path, load_node_settings(path, AgentConfig).releases)
    for version, decision in enumerate(("approved", "rejected"), 1):
        project_volume(version, {DIGEST: decision})
        assert file.changed_releases() is None
        assert file.changed_releases().creators[0].decisions == {DIGEST: decision}


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ({"decisions": {int(DIGEST, 16): "approved"}}, "in quotes"),
        ({"decisions": {DIGEST[:-1]: "rejected"}}, "64 hex digits"),
        ({"decisions": {DIGEST: "approved", "0x" + "AB" * 32: "rejected"}}, "twice"),
        ({"decisions": {DIGEST: "reject"}}, "rejected"),
        ({"operator_sets": ["1"]}, "AVS's address"),
    ],
)
def test_ambiguous_policy_is_invalid(tmp_path: Path, entry: dict[str, object], message: str) -> None:
    write(path := tmp_path / "agent.yaml", "1h", **entry)
    with pytest.raises(ConfigError, match=message):
        load_node_settings(path, AgentConfig)


def test_doctor_names_a_bound_operator_set_that_the_agent_does_not_serve(tmp_path: Path) -> None:
    write(path := tmp_path / "agent.yaml", "1h", operator_sets=[f"{ADDRESS}/01", f"{ADDRESS}/2"])
    settings = load_node_settings(path, AgentConfig)
    (warning,) = _check_operator_sets(settings, settings.releases)
    assert f"bound to {ADDRESS}/2," in str(warning)


def test_proxy_from_a_file_stays_with_its_creator_when_another_is_removed(tmp_path: Path) -> None:
    def write_creators(*numbers: int) -> None:
        creators = [{"address": "0x" + f"{n}" * 40, "egress": {"proxy": f"{tmp_path}/{n}"}} for n in numbers]
        path.write_text(yaml.safe_dump(SETTINGS | {"releases": {"directory": "r", "creators": creators}}))

    path = tmp_path / "agent.yaml"
    write_creators(1, 2)
    with pytest.raises(ConfigError, match=f"the proxy's URL from {tmp_path}/1: No such file"):
        load_node_settings(path, AgentConfig)
    for number in (1, 2):
        (tmp_path / f"{number}").write_text(f"\ufeffhttp://user-{number}:password@127.0.0.1:1\r\n")
    file = SettingsFile(path, load_node_settings(path, AgentConfig).releases)
    write_creators(2)
    assert file.changed_releases() is None
    (kept,) = file.changed_releases().creators
    assert kept.egress.proxy == "http://user-2:password@127.0.0.1:1"
