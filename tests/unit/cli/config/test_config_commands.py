"""`hourglass config`, as it is typed."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from fuzzing.operator_inputs import AGENT, AGGREGATOR, NETWORK, SIGNER
from jsonschema import Draft202012Validator
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.cli.common.settings_models import SettingsKind, load_settings_model
from hourglass.errors import ConfigError
from hourglass.settings.node_type import NodeType

PROJECT = {
    "workflows": ["prices.py:prices"],
    "contracts": {"Feed": ["PriceFeed", "$deliveries", "$creator", "prices", 2, ""]},
}
AVS = {
    "name": "oracle",
    "owner": "0x" + "11" * 20,
    "guardian": "0x" + "22" * 20,
    "aggregators": ["0x" + "33" * 20],
    "chain": {"chain_id": 1, "rpc_url": "https://example.org"},
    "fees": {"phase_fee": "0.01 ether"},
}
SAMPLES = {
    SettingsKind.agent: AGENT,
    SettingsKind.aggregator: AGGREGATOR,
    SettingsKind.signer: SIGNER,
    SettingsKind.network: NETWORK,
    SettingsKind.project: PROJECT,
    SettingsKind.avs: AVS,
}


def ran(*arguments: str, **environment: str) -> str:
    done = CliRunner(env=environment).invoke(app, ["config", *arguments], catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return done.stdout


def explained(file: Path, node: str = "agent", **environment: str) -> dict[str, tuple[Any, str]]:
    rows = json.loads(ran("explain", node, "--config", str(file), "-o", "json", **environment))
    return {row["setting"]: (row["value"], row["origin"]) for row in rows}


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "agent.yaml"
    path.write_text(yaml.safe_dump(AGENT, sort_keys=False))
    return path


def line_of(file: Path, words: str) -> str:
    (line,) = (number for number, text in enumerate(file.read_text().splitlines(), start=1) if words in text)
    return f"{file}:{line}"


def test_every_setting_is_shown_with_its_value_and_where_that_comes_from(file: Path) -> None:
    shown = explained(
        file, HOURGLASS_BUS__PUBLISH_TIMEOUT_S="7", HOURGLASS_WORKFLOWS='["a.py:one", "b.py:two"]'
    )
    assert shown["chain.quorum"] == (2, line_of(file, "quorum:"))
    assert shown["operator_sets[2].number"] == (3, line_of(file, "number: 3"))
    assert shown["bus.publish_timeout_s"] == (7.0, "HOURGLASS_BUS__PUBLISH_TIMEOUT_S")
    assert shown["workflows[1]"] == ("b.py:two", "HOURGLASS_WORKFLOWS")
    assert shown["bus.connect_timeout_s"] == (10.0, "default")
    assert shown["performer"] == (None, "default")


def test_possible_secrets_are_not_shown(file: Path) -> None:
    shown = explained(
        file, HOURGLASS_ENVIRONMENT__API_KEY="s3cr3t", HOURGLASS_BUS__URL="nats://me:s3cr3t@a:1,tls://b"
    )
    assert shown["chain.rpc_url"][0] == "https://rpc.example.org"
    assert shown["bus.url"][0] == "nats://a:1,tls://b"
    assert shown["environment.API_KEY"] == ("(not shown)", "HOURGLASS_ENVIRONMENT__API_KEY")
    assert "s3cr3t" not in json.dumps(shown)


@pytest.mark.parametrize(
    ("given", "shown"),
    [("me:s3cr3t@a:4222", "a:4222"), ("nats://a:1,me:s3cr3t@b:2", "nats://a:1,b:2"), ("a/s3cr3t", "a")],
)
def test_a_url_without_its_scheme_shows_no_secret_either(file: Path, given: str, shown: str) -> None:
    """NATS takes such a one."""
    assert explained(file, HOURGLASS_BUS__URL=given)["bus.url"][0] == shown


def test_settings_that_are_wrong_are_rejected_as_the_node_would(file: Path) -> None:
    file.write_text(file.read_text().replace("rpc_url", "rcp_url"))
    with pytest.raises(ConfigError, match=r"unknown setting `chain.rcp_url`; did you mean `chain.rpc_url`\?"):
        ran("explain", "agent", "--config", str(file))


@pytest.mark.parametrize("kind", SettingsKind)
def test_schema_accepts_the_nodes_settings_and_describes_each(kind: SettingsKind) -> None:
    schema = json.loads(ran("schema", kind.value))
    Draft202012Validator.check_schema(schema)
    check = Draft202012Validator(schema)
    assert list(check.iter_errors(SAMPLES[kind])) == []
    assert list(check.iter_errors({**SAMPLES[kind], "chian": 1}))
    if kind is SettingsKind.project:
        return
    assert schema["$defs"]["KeyConfig"]["properties"]["password_env"]["description"].startswith(
        "Name of an environment variable"
    )


def test_every_node_is_a_kind_of_settings_file() -> None:
    assert {load_settings_model(node) for node in NodeType} < {
        load_settings_model(kind) for kind in SettingsKind
    }
