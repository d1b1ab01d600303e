"""Variables of the environment in place of the file's settings."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from fuzzing.operator_inputs import AGENT, AGENT_WITHOUT_KEYS, AGGREGATOR, SIGNER
from hypothesis import assume, given
from hypothesis import strategies as st
from pydantic import BaseModel
from structlog.testing import capture_logs

from agent.config import AgentConfig
from agent.signer.config import SignerConfig
from aggregator.config import AggregatorConfig
from hourglass.cli.common.settings_models import load_settings_model
from hourglass.errors import ConfigError
from hourglass.settings.loading import (
    check_settings,
    load_node_settings,
    parse_raw_settings,
    read_raw_node_settings,
)
from hourglass.settings.model_fields import SettingPath, iter_setting_paths
from hourglass.settings.node_type import NodeType
from hourglass.settings.variables import NULL_VALUE, variable_name, with_override

FILE = Path("node.yaml")
LIST = "`hourglass config schema` lists all settings."
OF_OTHERS = (
    "HOURGLASS_ANVIL",
    "HOURGLASS_PROJECT_CHAIN",
    "HOURGLASS_NATS_SERVER",
    "HOURGLASS_NETWORK",
    "HOURGLASS_TRACEBACK",
)
"""What these variables mean stands elsewhere."""


def file_with(tmp_path: Path, settings: Any) -> Path:
    file = tmp_path / "node.yaml"
    file.write_text(yaml.safe_dump(settings))
    return file


def aggregator(tmp_path: Path, **environment: str) -> AggregatorConfig:
    file = file_with(tmp_path, AGGREGATOR)
    return check_settings(read_raw_node_settings(file, AggregatorConfig, environment), AggregatorConfig)


def refusal(file: Path | None, model: type[BaseModel], **environment: str) -> str:
    with pytest.raises(ConfigError) as refused:
        check_settings(read_raw_node_settings(file, model, environment), model)
    return refused.value.detail


# ── One rule ──────────────────────────────────────────────────────────────────────────────────────────


def leaves(settings: Any, path: SettingPath = ()) -> list[tuple[SettingPath, Any]]:
    match settings:
        case dict():
            return [leaf for name, value in settings.items() for leaf in leaves(value, (*path, name))]
        case list():
            return [leaf for at, value in enumerate(settings) for leaf in leaves(value, (*path, at))]
        case _:
            return [(path, settings)]


LEAVES = [
    (model, sample, path, isinstance(value, str))
    for model, sample in (
        (AgentConfig, AGENT),
        (AgentConfig, AGENT_WITHOUT_KEYS),
        (AggregatorConfig, AGGREGATOR),
        (SignerConfig, SIGNER),
    )
    for path, value in leaves(sample)
]


def outcome(given: Any, model: type[BaseModel]) -> BaseModel | None:
    """The settings, or None if they are refused."""
    try:
        return check_settings(given(), model)
    except ConfigError:
        return None


@given(
    st.sampled_from(LEAVES),
    st.text(min_size=1) | st.sampled_from(["0x" + "ab" * 20, "0x1", "5", "yes", "a:1", "https://a"]),
    st.integers() | st.floats() | st.booleans() | st.none() | st.integers(1, 10),
)
def test_a_variable_does_what_the_same_value_in_the_file_would(
    leaf: tuple[type[BaseModel], Any, SettingPath, bool], text: str, other: Any
) -> None:
    model, sample, path, is_text = leaf
    assume(text != NULL_VALUE)
    in_file = yaml.safe_dump(with_override(sample, path, text if is_text else other))
    environment = {variable_name(model, path): text if is_text else yaml.safe_dump(other)}
    file = parse_raw_settings(yaml.safe_dump(sample), FILE)
    assert outcome(lambda: file.with_overrides(environment, model), model) == outcome(
        lambda: parse_raw_settings(in_file, FILE), model
    )


@pytest.mark.parametrize(
    ("model", "sample"), [(AgentConfig, AGENT), (AggregatorConfig, AGGREGATOR), (SignerConfig, SIGNER)]
)
def test_a_node_needs_no_file(model: type[BaseModel], sample: Any) -> None:
    environment = {variable_name(model, path): str(value) for path, value in leaves(sample)}
    # In whatever order the environment has them.
    for variables in (environment, dict(reversed(environment.items()))):
        given = read_raw_node_settings(None, model, variables)
        assert check_settings(given, model) == model.model_validate(sample)


def test_a_block_or_a_list_is_given_whole_as_yaml_and_its_parts_come_after(tmp_path: Path) -> None:
    config = aggregator(
        tmp_path,
        HOURGLASS_BUS__URL="nats://second:4222",
        HOURGLASS_BUS="{url: 'nats://first:4222', connect_timeout_s: 3}",
        HOURGLASS_CHAIN__FALLBACK_RPC_URLS='["https://b", "https://c"]',
    )
    assert config.bus.url == "nats://second:4222"
    assert config.bus.connect_timeout_s == 3
    assert config.bus.credentials_file is None, "the file's block is gone"
    assert config.chain.fallback_rpc_urls == ("https://b", "https://c")


def test_null_takes_an_optional_setting_away_and_nothing_does_not(tmp_path: Path) -> None:
    config = aggregator(tmp_path, HOURGLASS_API="null", HOURGLASS_BUS__CREDENTIALS_FILE="null")
    assert config.api is None
    assert config.bus.credentials_file is None
    said = refusal(
        file_with(tmp_path, AGGREGATOR), AggregatorConfig, HOURGLASS_CHAIN__BUDGET_ETHER_PER_DAY=""
    )
    assert said == (
        "HOURGLASS_CHAIN__BUDGET_ETHER_PER_DAY: it is empty: give `chain.budget_ether_per_day` a value, "
        "or unset the variable."
    )


def test_names_in_what_handlers_see_are_taken_as_they_stand(tmp_path: Path) -> None:
    environment = {
        "HOURGLASS_ENVIRONMENT__Feed__Url": "https://a",
        "HOURGLASS_ENVIRONMENT__LIMIT": "5",
        "HOURGLASS_ENVIRONMENT__GATE": "",
    }
    given = read_raw_node_settings(file_with(tmp_path, AGENT), AgentConfig, environment)
    seen = check_settings(given, AgentConfig).environment
    assert seen.pop("PRICE_FEED_URL") == "https://prices.example.org", "what the file has stays"
    assert seen == {"Feed__Url": "https://a", "LIMIT": "5", "GATE": ""}


# ── What is wrong ─────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("variable", "text", "told"),
    [
        ("HOURGLASS_CHAIN__QUORUM", "s3cr3t", "`chain.quorum` should be a whole number."),
        (
            "HOURGLASS_CHAIN__QUORUM",
            "4",
            "`chain`: a quorum of 4 needs at least that many endpoints; found 3.",
        ),
        (
            "HOURGLASS_CHAIN__QUORUM",
            "[s3cr3t",
            "the value of `chain.quorum` is not valid YAML: expected ',' or ']', but got '<stream end>'.",
        ),
        ("HOURGLASS_BUS", "{ulr: s3cr3t}", "unknown setting `bus.ulr`; did you mean `bus.url`?"),
        ("HOURGLASS_BUS__ULR", "x", "unknown setting `bus.ulr`; did you mean HOURGLASS_BUS__URL?"),
        (
            "HOURGLASS_CHIAN__RPC_URL",
            "s3cr3t",
            "unknown setting `chian`; did you mean HOURGLASS_CHAIN__RPC_URL?",
        ),
        ("HOURGLASS_BUS__url", "x", "unknown setting `bus.url`; did you mean HOURGLASS_BUS__URL?"),
        ("HOURGLASS_BUS__URL__X", "x", f"unknown setting `bus.url.x`; {LIST}"),
        ("HOURGLASS_ZZZ__ZZZ", "x", f"unknown setting `zzz`; {LIST}"),
        ("HOURGLASS_TASKS__AVSS__Z", "x", f"unknown setting `tasks.avss.z`; {LIST}"),
        ("HOURGLASS_TASKS__AVSS__7", "x", "`tasks.avss[7]` does not fit the other settings."),
    ],
)
def test_a_variable_that_is_wrong_is_named_and_not_its_value(
    tmp_path: Path, variable: str, text: str, told: str
) -> None:
    file = file_with(tmp_path, AGGREGATOR)
    assert refusal(file, AggregatorConfig, **{variable: text}).endswith(f"{variable}: {told}")


def test_a_rule_about_several_settings_names_the_variables_that_have_a_part_in_it(tmp_path: Path) -> None:
    file = file_with(tmp_path, AGGREGATOR)
    changed = {"HOURGLASS_CHAIN__TASK_MAILBOX": "null", "HOURGLASS_API__PORT": "1"}
    rule = "`tasks` requires `chain.task_mailbox`: set it to the TaskMailbox address."
    said = refusal(file, AggregatorConfig, **changed)
    assert said == f"{file} with HOURGLASS_CHAIN__TASK_MAILBOX, HOURGLASS_API__PORT: {rule}"
    alone = {
        variable_name(AggregatorConfig, (name,)): yaml.safe_dump(AGGREGATOR[name]) for name in AGGREGATOR
    }
    assert refusal(None, AggregatorConfig, **alone, **changed) == f"the environment: {rule}"


def test_setting_missing_without_a_file_is_named_by_its_variable() -> None:
    said = refusal(
        None, AggregatorConfig, HOURGLASS_CHAIN__CHAIN_ID="1", HOURGLASS_BUS="{}", HOURGLASS_KEY__FILE="a"
    )
    assert "`chain.rpc_url` is missing: set HOURGLASS_CHAIN__RPC_URL." in said
    assert "--config" in refusal(None, AggregatorConfig, PATH="/bin")


def test_variables_of_others_are_left_alone_and_a_likely_mistake_is_mentioned(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # As Kubernetes sets them for services named hourglass-agent and hourglass-api.
    for name in (*OF_OTHERS, "HOURGLASS_AGENT_PORT_9000_TCP", "HOURGLASS_AGENT_SERVICE_HOST", "HOURGLASS"):
        monkeypatch.setenv(name, "tcp://10.0.0.1:9000")
    monkeypatch.setenv("HOURGLASS_API_PORT", "tcp://10.0.0.1:9000")
    with capture_logs() as logs:
        load_node_settings(file_with(tmp_path, AGGREGATOR), AggregatorConfig)
    assert [(entry["variable"], entry["advice"]) for entry in logs] == [
        ("HOURGLASS_API_PORT", "unknown setting; did you mean HOURGLASS_API__PORT?")
    ]


@pytest.mark.parametrize("variable", ["HOURGLASS_KEY_PASSWORD", "HOURGLASS_KEY__PASSWORD"])
def test_the_variable_that_has_a_password_is_no_setting(tmp_path: Path, variable: str) -> None:
    environment = {"HOURGLASS_KEY": f"{{file: a, password_env: {variable}}}", variable: "s3cr3t"}
    given = read_raw_node_settings(file_with(tmp_path, AGGREGATOR), AggregatorConfig, environment)
    assert given.ignored_variables == ()
    assert check_settings(given, AggregatorConfig).key.password_env == variable


@pytest.mark.parametrize("node", NodeType)
def test_no_setting_takes_the_name_of_a_variable_with_another_meaning(node: NodeType) -> None:
    model = load_settings_model(node)
    variables = {variable_name(model, path) for path in iter_setting_paths(model)}
    assert len(variables) > 20
    assert variables.isdisjoint(OF_OTHERS)
