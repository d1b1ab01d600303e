"""Settings that cannot be used: what is wrong is told, and where, and what to do, and not what else stands there."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from fuzzing.operator_inputs import AGENT, AGGREGATOR, SIGNER
from hypothesis import assume, given
from hypothesis import strategies as st
from pydantic import BaseModel

from agent.config import AgentConfig
from agent.signer.config import SignerConfig
from aggregator.config import AggregatorConfig
from hourglass.errors import ConfigError
from hourglass.operations.network_config import NetworkConfig
from hourglass.reasons import Reason
from hourglass.settings.loading import check_settings, load_settings, parse_raw_settings
from hourglass.settings.model_fields import SettingPath, format_setting_path
from hourglass.settings.variables import with_override

FILE = Path("node.yaml")
CHAIN = f"""\
chain:
  rpc_url: https://rpc.example.org/s3cr3t
  chain_id: 1
  state_machine: "0x{"5a" * 20}"
"""
OF_CONNECTION = "rpc_url, rpc_headers, fallback_rpc_urls, fallback_rpc_headers, quorum"
OF_EIGENLAYER = f"{OF_CONNECTION}, key_registrar, cross_chain_registry"
NODES: tuple[tuple[type[BaseModel], Any], ...] = (
    (AgentConfig, AGENT),
    (AggregatorConfig, AGGREGATOR),
    (SignerConfig, SIGNER),
)


def refusal(tmp_path: Path, text: str, model: type[BaseModel] = NetworkConfig) -> str:
    file = tmp_path / "settings.yaml"
    file.write_text(text)
    with pytest.raises(ConfigError) as refused:
        load_settings(file, model)
    assert refused.value.reason is Reason.INVALID_CONFIG
    assert str(file) in refused.value.detail
    assert "s3cr3t" not in str(refused.value)
    assert refused.value.__cause__ is None
    return refused.value.detail.replace(f"{file}, ", "").replace(str(file), "the file")


@pytest.mark.parametrize(
    ("text", "told"),
    [
        # A setting that there is not
        (CHAIN + "bus:\n  ulr: x\n", "line 6, column 3: unknown setting `bus.ulr`; did you mean `bus.url`?"),
        (
            CHAIN + "rpc_url: x\n",
            "line 5, column 1: unknown setting `rpc_url`; did you mean `chain.rpc_url`?",
        ),
        (
            CHAIN + "  eigenlayer: {zzz: 1}\n",
            f"line 5, column 16: unknown setting `chain.eigenlayer.zzz`; there are {OF_EIGENLAYER}.",
        ),
        (
            CHAIN + "  eigenlayer: {https://s3cr3t: x}\n",
            f"line 5, column 16: unknown setting `chain.eigenlayer.…`; there are {OF_EIGENLAYER}.",
        ),
        # One that lacks
        ("aggregators: []\n", "the file: `chain` is missing: add it there."),
        (
            "aggregators: []\n" + CHAIN.replace("chain_id: 1", ""),
            "line 2, column 1: `chain.chain_id` is missing: add it there.",
        ),
        # One of the wrong kind
        (
            CHAIN.replace('"', ""),
            "line 4, column 3: `chain.state_machine` should be text: put it into quotes.",
        ),
        (CHAIN + "  quorum: s3cr3t\n", "line 5, column 3: `chain.quorum` should be a whole number."),
        (CHAIN + "  quorum: 0\n", "line 5, column 3: `chain.quorum` should be greater than or equal to 1."),
        (CHAIN + "bus: s3cr3t\n", "line 5, column 1: `bus` should be a block of settings."),
        (CHAIN + "names: [s3cr3t]\n", "line 5, column 1: `names` should be a block of names and values."),
        (CHAIN + "aggregators: s3cr3t\n", "line 5, column 1: `aggregators` should be a list."),
        (
            CHAIN + "aggregators:\n- a\n- 5\n",
            "line 7, column 3: `aggregators[1]` should be text: put it into quotes.",
        ),
        (CHAIN + "key:\n  file: 7\n", "line 6, column 3: `key.file` should be a path."),
        ("- s3cr3t\n", "the file: this should be a block of settings."),
        ("", "the file: this should be a block of settings."),
        # Rules of this project's own
        (
            CHAIN.replace("0x", "s3cr3t"),
            "line 4, column 3: `chain.state_machine`: an address must start with 0x, got ….",
        ),
        (
            CHAIN + "  quorum: 2\n",
            "line 1, column 1: `chain`: a quorum of 2 needs at least that many endpoints; found 1.",
        ),
        # No YAML
        (
            "chain:\n  rpc_url: s3cr3t: ]\n",
            "line 2, column 18 is not valid YAML: mapping values are not allowed here.",
        ),
        ("chain: *s3cr3t\n", "line 1, column 8 is not valid YAML: found undefined alias …."),
        ("chain: 2024-02-31\n", "the file is not valid YAML: ValueError."),
        (CHAIN + CHAIN, "line 5, column 1 is not valid YAML: this name appears twice in its block."),
    ],
)
def test_invalid_setting_is_reported_with_its_location_and_remedy(
    tmp_path: Path, text: str, told: str
) -> None:
    assert refusal(tmp_path, text) == told


def test_files_as_editors_and_chats_leave_them(tmp_path: Path) -> None:
    """They are read, or the line and the cause are named."""
    file = tmp_path / "settings.yaml"
    for encoding in ("utf-8-sig", "utf-16"):
        file.write_bytes(CHAIN.replace("\n", "\r\n").encode(encoding))
        assert load_settings(file, NetworkConfig).chain.chain_id == 1
    for text, told in (
        (b"chain:\n  # Z\xfcrich\n", ": line 2 is not UTF-8: save the file with that encoding."),
        (
            b"chain:\n\tchain_id: 1\n",
            ", line 2, column 1 is not valid YAML: a tab is used for indentation, and YAML allows only spaces.",
        ),
        (
            "chain:\n  rpc_url: “https://s3cr3t”\n".encode(),
            ", line 2, column 12 is not valid YAML: these are typographic quotes; use straight ones.",
        ),
    ):
        file.write_bytes(text)
        with pytest.raises(ConfigError) as refused:
            load_settings(file, NetworkConfig)
        assert refused.value.detail == f"{file}{told}"


def test_a_path_may_begin_at_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/home/operator")
    file = tmp_path / "settings.yaml"
    file.write_text(
        CHAIN.replace("https://rpc.example.org/s3cr3t", "~/geth.ipc") + "key: {file: ~/key.json}\n"
    )
    read = load_settings(file, NetworkConfig)
    assert read.chain.rpc_url == "/home/operator/geth.ipc"
    assert read.key is not None
    assert read.key.file == Path("/home/operator/key.json")


def test_an_address_that_its_capitals_belie_is_rejected(tmp_path: Path) -> None:
    right = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
    for written in (right, right.lower()):
        (tmp_path / "settings.yaml").write_text(CHAIN.replace("0x" + "5a" * 20, written))
        assert load_settings(tmp_path / "settings.yaml", NetworkConfig).chain.state_machine == right
    said = refusal(tmp_path, CHAIN.replace("0x" + "5a" * 20, right.replace("E94C9", "E94C8")))
    assert (
        said == "line 4, column 3: `chain.state_machine`: invalid checksum (EIP-55); copy the address again."
    )


def test_all_that_is_wrong_is_told_line_by_line(tmp_path: Path) -> None:
    said = refusal(tmp_path, CHAIN + "buz: 1\njugde: 2\n")
    assert said == (
        "Several settings are wrong:"
        "\n- line 5, column 1: unknown setting `buz`; did you mean `bus`?"
        "\n- line 6, column 1: unknown setting `jugde`; did you mean `judge`?"
    )


def test_a_thousand_wrong_settings_are_not_told_at_once(tmp_path: Path) -> None:
    said = refusal(tmp_path, CHAIN + "".join(f"wrong_{number}: 1\n" for number in range(1_000)))
    assert "wrong_0" in said
    assert "wrong_999" not in said
    assert "990 more settings are wrong" in said


def test_settings_may_share_a_block_and_change_a_part_of_it(tmp_path: Path) -> None:
    file = tmp_path / "settings.yaml"
    shared = 'key: &key {web3signer: &signer {url: "https://a", address: "0x%s"}}\n' % ("5a" * 20)
    file.write_text(CHAIN + shared)
    assert load_settings(file, NetworkConfig).key is not None
    merged = "bus:\n  tls: &tls {ca_file: a}\nkey:\n  <<: *tls\n  ca_file: 5\n"
    assert refusal(tmp_path, CHAIN + merged).startswith("line 9, column 3: unknown setting `key.ca_file`")


def test_a_block_within_itself_or_a_billion_of_them_end_no_node(tmp_path: Path) -> None:
    said = refusal(tmp_path, CHAIN + "aggregators: &all [*all]\n")
    assert said == "line 5, column 14: `aggregators[0]` should be text."
    laughs = "".join(f"- &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]\n" for n in range(1, 30))
    said = refusal(tmp_path, CHAIN + "aggregators:\n- &a0 []\n" + laughs)
    assert "expands to more than 100,000 values" in said


# ── Every setting of every node ───────────────────────────────────────────────────────────────────────


def places(settings: Any, path: SettingPath = ()) -> Iterator[SettingPath]:
    """Of everything in these settings, blocks and lists too."""
    entries = settings.items() if isinstance(settings, dict) else enumerate(settings)
    for name, value in entries:
        yield (*path, name)
        if isinstance(value, dict | list):
            yield from places(value, (*path, name))


def value_at(settings: Any, path: Iterable[str | int]) -> Any:
    for part in path:
        settings = settings[part]
    return settings


PLACES = [(model, sample, path) for model, sample in NODES for path in places(sample)]


def written(settings: Any) -> str:
    return yaml.safe_dump(settings, sort_keys=False, default_flow_style=False)


@given(
    st.sampled_from(
        [(model, sample, path) for model, sample, path in PLACES if "environment" not in path[:-1]]
    )
)
def test_a_setting_that_there_is_not_is_found_wherever_it_stands(
    one: tuple[type[BaseModel], Any, SettingPath],
) -> None:
    model, sample, (*block, name) = one
    if isinstance(name, int):
        block.append(name)
    assume(isinstance(value_at(sample, block), dict))
    text = written(with_override(sample, (*block, "no_setting"), 1))
    line = 1 + next(number for number, words in enumerate(text.splitlines()) if "no_setting" in words)
    with pytest.raises(ConfigError, match=f"{FILE}, line {line}, column"):
        check_settings(parse_raw_settings(text, FILE), model)


@given(st.sampled_from(PLACES), st.sampled_from(["s3cr3t/", ["s3cr3t/"], {"s3cr3t/": 1}, {"x": ["s3cr3t/"]}]))
def test_no_value_is_ever_told(one: tuple[type[BaseModel], Any, SettingPath], value: Any) -> None:
    model, sample, path = one
    try:
        check_settings(parse_raw_settings(written(with_override(sample, path, value)), FILE), model)
    except ConfigError as error:
        assert "s3cr3t" not in str(error), format_setting_path(path)


@pytest.mark.parametrize("opening", ["[", "{a: ", "- "])
def test_a_text_of_nothing_but_blocks_in_blocks_is_rejected_before_it_costs_anything(opening: str) -> None:
    with pytest.raises(ConfigError, match="blocks are nested"):
        parse_raw_settings(opening * 10_000, Path("agent.yaml"))


@pytest.mark.parametrize(("first", "next_"), [("{x: 1}", "{{<<: [{}]}}"), ("[1]", "[{}]")])
def test_a_few_lines_that_stand_for_billions_are_rejected_at_once(first: str, next_: str) -> None:
    lines = [f"a0: &a0 {first}"]
    lines += [f"a{n}: &a{n} {next_.format(', '.join([f'*a{n - 1}'] * 9))}" for n in range(1, 12)]
    with pytest.raises(ConfigError, match="expands to more than 100,000 values"):
        parse_raw_settings("\n".join(lines), Path("agent.yaml"))
