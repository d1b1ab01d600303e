"""Amounts, durations, shares and variables, which every settings file reads alike."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from fractions import Fraction
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml
from fuzzing.operator_inputs import AGENT, AGGREGATOR, NETWORK
from jsonschema import Draft202012Validator
from pydantic import BaseModel

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from hourglass.avs.config import AvsConfig
from hourglass.cli.common.settings_models import SettingsKind
from hourglass.cli.config.json_schema import build_schema
from hourglass.errors import ConfigError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.project.settings import ProjectConfig
from hourglass.settings.abi_values import parse_value
from hourglass.settings.loading import check_settings, load_settings, parse_raw_settings
from hourglass.settings.model_fields import SettingPath
from hourglass.settings.variables import with_override
from hourglass.workflow.encoding.abi import parse_type

ADDRESS = "0x" + "11" * 20
AVS = {
    "name": "a",
    "owner": ADDRESS,
    "guardian": ADDRESS,
    "aggregators": [ADDRESS],
    "chain": {"chain_id": 1, "rpc_url": "https://example.org"},
    "operator_sets": [{"id": 1, "strategies": [ADDRESS], "min_stake": "1 wei"}],
    "slashing": {"vetoer": "0x" + "22" * 20},
}
PROJECT = {
    "policies": {"P": {"workflow": "w", "operator_sets": [1]}},
    "feeds": {"F": {"policy": "P"}},
    "funding": {"deposit": "1 ether"},
}
FILES: dict[str, tuple[type[BaseModel], Any]] = {
    "avs": (AvsConfig, AVS),
    "project": (ProjectConfig, PROJECT),
    "agent": (AgentConfig, AGENT),
    "aggregator": (AggregatorConfig, AGGREGATOR),
    "network": (NetworkConfig, NETWORK),
}


@dataclass(frozen=True)
class Setting:
    """A setting of one file, and the size of its own unit in wei, seconds or basis points."""

    name: str
    unit: int = 1

    @property
    def file(self) -> str:
        return self.name.partition(":")[0]

    @property
    def path(self) -> SettingPath:
        return tuple(int(part) if part.isdigit() else part for part in self.name.partition(":")[2].split("."))

    def text(self, written: str) -> str:
        values = with_override(json.loads(json.dumps(FILES[self.file][1])), self.path, "PLACE")
        return yaml.safe_dump(values).replace("PLACE", written)

    def read(self, written: str, warnings: list[str] | None = None) -> Any:
        model = FILES[self.file][0]
        given = parse_raw_settings(self.text(written), Path(f"{self.file}.yaml"))
        if self.file in ("agent", "aggregator"):
            given = given.with_overrides({}, model)
        value: Any = check_settings(given, model, ([] if warnings is None else warnings).append)
        for part in self.path:
            value = getattr(value, str(part)) if isinstance(value, BaseModel) else value[part]
        return value

    def refusal(self, written: str) -> str:
        with pytest.raises(ConfigError) as raised:
            self.read(written)
        return raised.value.detail


AMOUNTS = (
    Setting("avs:operator_sets.0.min_stake"),
    Setting("avs:fees.phase_fee"),
    Setting("avs:chain.max_fee_gwei", 10**9),
    Setting("project:policies.P.min_stake"),
    Setting("project:feeds.F.min_stake"),
    Setting("project:funding.deposit"),
    Setting("project:funding.per_day"),
    Setting("agent:chain.max_fee_gwei", 10**9),
    Setting("aggregator:chain.budget_ether_per_day", 10**18),
    Setting("aggregator:strangers_ether_per_day", 10**18),
    Setting("network:chain.max_fee_gwei", 10**9),
)
DURATIONS = (
    Setting("avs:slashing.veto_window_s"),
    Setting("project:policies.P.delay"),
    Setting("project:feeds.F.stale_after"),
    Setting("project:feeds.F.max_table_age"),
    Setting("project:funding.gas.interval_s"),
    Setting("agent:bus.connect_timeout_s"),
    Setting("aggregator:chain.transaction_timeout_s"),
    Setting("network:chain.request_timeout_s"),
)
SHARES = (
    Setting("avs:slashing.penalty"),
    Setting("avs:fees.protocol_bps"),
    Setting("project:policies.P.threshold"),
    Setting("agent:egress.cpu_share", 10_000),
)
AMOUNT_SPELLINGS = {"100 ether": 10**20, "0.5ether": 5 * 10**17, "2.01 gwei": 2_010_000_000, "1e9 wei": 10**9}
MEANINGS = (
    (AMOUNTS, AMOUNT_SPELLINGS),
    (DURATIONS, {"2d": 172_800, "1h30m": 5_400, "1.5 hours": 5_400, '"90"': 90}),
    (SHARES, {"50%": 5_000, "33.33 %": 3_333, "0.5%": 50}),
)


@cache
def schema_of(file: str) -> Draft202012Validator:
    return Draft202012Validator(build_schema(SettingsKind[file]))


def each_setting() -> Iterator[Any]:
    for settings, spellings in MEANINGS:
        yield from (pytest.param(setting, spellings, id=setting.name) for setting in settings)


@pytest.mark.parametrize(("setting", "spellings"), list(each_setting()))
def test_a_spelling_has_the_same_meaning_in_every_file_and_its_schema_accepts_it(
    setting: Setting, spellings: dict[str, int]
) -> None:
    schema = schema_of(setting.file)
    for written, meaning in spellings.items():
        assert Fraction(str(setting.read(written))) * setting.unit == meaning, written
        errors = schema.iter_errors(yaml.safe_load(setting.text(written)))
        assert [error.message for error in errors] == []


def test_a_constructor_argument_reads_amounts_like_the_files() -> None:
    assert {text: parse_value(parse_type("uint256"), text) for text in AMOUNT_SPELLINGS} == AMOUNT_SPELLINGS


@pytest.mark.parametrize(
    ("name", "written", "value"),
    [
        ("avs:operator_sets.0.min_stake", "1000000", 1_000_000),
        ("avs:fees.protocol_bps", "50", 50),
        ("avs:slashing.penalty", "6667", 6_667),
        ("avs:fees.phase_fee", "0.1000000000000000000 ether", 10**17),
        ("project:policies.P.min_stake", "100_000_000_000_000_000_000", 10**20),
        ("project:policies.P.min_stake", '"100000000000000000000"', 10**20),
        ("project:policies.P.min_stake", "0", 0),
        ("project:feeds.F.stale_after", "4200", 4_200),
        ("agent:chain.max_fee_gwei", "2.5", 2.5),
        ("agent:chain.max_fee_gwei", "1e3", 1_000),
        ("agent:egress.cpu_share", "0.25", 0.25),
        ("aggregator:chain.budget_ether_per_day", '"0.1"', 0.1),
        ("aggregator:strangers_ether_per_day", "null", None),
    ],
)
def test_a_value_of_an_earlier_release_keeps_its_meaning(name: str, written: str, value: object) -> None:
    warnings: list[str] = []
    assert (Setting(name).read(written, warnings), warnings) == (value, [])


@pytest.mark.parametrize(
    ("settings", "spellings", "advice"),
    [
        (AMOUNTS, ("100 ETH", "1,000 ether", "0.5 wei", "-1 ether", "2d"), "0.5 ether"),
        ((AMOUNTS[0], AMOUNTS[3], AMOUNTS[5]), ("0.5",), "0.5 ether"),
        ((AMOUNTS[5],), ("1",), "with a unit"),
        (DURATIONS, ("2 months", "1M", "5 gwei"), '"7d"'),
        ((DURATIONS[1], DURATIONS[3]), ("2", "0.5"), "with its unit"),
        (SHARES, ("two thirds", "66,67%"), "%"),
        ((SHARES[0], SHARES[2], SHARES[3]), ("67", "101%", "0%"), "100%"),
    ],
)
def test_a_wrong_value_gets_advice_with_a_unit(
    settings: tuple[Setting, ...], spellings: tuple[str, ...], advice: str
) -> None:
    for setting in settings:
        for written in spellings:
            message = setting.refusal(written)
            assert advice in message, (setting, written)
            assert "quotes" not in message
            assert "whole number" not in message


@pytest.mark.parametrize(
    ("name", "written", "value", "advice", "explicit"),
    [
        ("project:policies.P.min_stake", "100", 100, "`100 ether`", "100 wei"),
        ("project:feeds.F.min_stake", '"32"', 32, "`32 ether`", "32 wei"),
        ("project:policies.P.delay", '"2"', 2, "counts seconds", "2s"),
        ("project:feeds.F.max_table_age", '"10"', 10, "counts seconds", "10s"),
    ],
)
def test_a_doubtful_bare_number_gets_a_warning_that_its_unit_ends(
    name: str, written: str, value: int, advice: str, explicit: str
) -> None:
    warnings: list[str] = []
    assert Setting(name).read(written, warnings) == Setting(name).read(explicit, warnings) == value
    assert [advice in warning for warning in warnings] == [True]


@pytest.mark.parametrize("reference", ["${API_KEY}", "${API_KEY:-s3cr3t}", "$(API_KEY)", "$API_KEY"])
@pytest.mark.parametrize(
    ("name", "remedy"),
    [
        ("agent:chain.rpc_url", "HOURGLASS_CHAIN__RPC_URL"),
        ("aggregator:bus.url", "HOURGLASS_BUS__URL"),
        ("network:chain.rpc_url", "`rpc_headers.env`"),
        ("avs:chain.rpc_url", "`rpc_headers.env`"),
        ("project:feeds.F.description", "write the value itself"),
    ],
)
def test_a_variable_stays_as_written_with_a_warning_that_hides_the_value(
    monkeypatch: pytest.MonkeyPatch, name: str, remedy: str, reference: str
) -> None:
    monkeypatch.setenv("API_KEY", "s3cr3t")
    url, warnings = f"https://example.org/s3cr3t/{reference}", list[str]()
    assert Setting(name).read(f'"{url}"', warnings) == url
    assert [(remedy in warning, "s3cr3t" in warning) for warning in warnings] == [(True, False)]


def test_an_invalid_value_with_a_variable_names_the_variable_as_the_cause() -> None:
    for setting in (*AMOUNTS, *DURATIONS, *SHARES, Setting("agent:chain.state_machine")):
        assert "not expanded" in setting.refusal("${VALUE}"), setting


def test_a_contracts_name_is_no_variable() -> None:
    warnings: list[str] = []
    Setting("project:contracts.C").read("[Consumer, $WETH, $Policy, $no_payload]", warnings)
    assert warnings == []


def test_a_command_prints_a_warning_once(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (file := tmp_path / "hourglass.yaml").write_text(Setting("project:policies.P.min_stake").text("100"))
    assert load_settings(file, ProjectConfig) == load_settings(file, ProjectConfig)
    printed = capsys.readouterr()
    assert (printed.out, printed.err.count("only 100 wei")) == ("", 1)


CHAIN = f'chain:\n  rpc_url: https://a.example\n  state_machine: "{ADDRESS}"\n  releases: "{ADDRESS}"\n  chain_id: 1\n'


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (CHAIN.replace("rpc_url: ", "rpc_url:\u00a0"), "line 2, column 11.* no-break space"),
        (CHAIN.replace("chain_id: ", "chain_id:\u202f"), "line 5, column 12.* narrow no-break space"),
        (CHAIN.replace("  releases", "\u00a0\u00a0releases"), "line 4, column 1.* no-break space"),
        (CHAIN.replace("rpc_url", "rpc_url\u200b"), "line 2, column 10.* zero width space"),
        (CHAIN.replace('"\n  releases: "', "\n  releases: "), "line 3.* closes only in line 4"),
        (
            CHAIN.replace('"\n  releases: "', "\n  releases: ").replace('"', "'"),
            "line 3.* closes only in line 4",
        ),
        (CHAIN.replace('"\n  chain_id', "\n  chain_id"), "line 4, column 13.* never closed"),
        (CHAIN.replace('1"', '"', 1), "line 3.* 40 hexadecimal digits.* 39 characters"),
        (CHAIN.replace('1"', 'l"', 1), "line 3.* 40 hexadecimal digits.* another character"),
    ],
)
def test_a_typing_mistake_is_named_in_its_own_line(text: str, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        check_settings(parse_raw_settings(text, Path("network.yaml")), NetworkConfig)


def test_a_no_break_space_in_a_comment_or_a_text_is_accepted() -> None:
    text = f'# a\u00a0comment\n{CHAIN}names:\n  "{ADDRESS}": A\u00a0B\n'
    settings = check_settings(parse_raw_settings(text, Path("network.yaml")), NetworkConfig)
    assert list(settings.names.values()) == ["A\u00a0B"]


@pytest.mark.parametrize(
    ("written", "value", "count"), [("100", 100, 1), ("100 wei", 100, 0), ("1 ether", 10**18, 0)]
)
def test_a_tiny_bare_stake_in_the_avs_file_gets_a_warning(written: str, value: int, count: int) -> None:
    warnings: list[str] = []
    assert Setting("avs:operator_sets.0.min_stake").read(written, warnings) == value
    assert ["100 wei" in warning for warning in warnings] == [True] * count
