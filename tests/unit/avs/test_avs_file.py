"""The AVS file's validation, and the file that `hourglass avs init` writes."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from hourglass.avs.config import AvsConfig
from hourglass.avs.networks import BASE
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.eigenlayer import SEPOLIA
from hourglass.cli.app import app
from hourglass.cli.avs.files import describe_misread_numbers, load_avs
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.errors import ConfigError
from hourglass.workflow.identifiers import ZERO_ADDRESS

A = "0x" + "11" * 20
SET = {"id": 1, "strategies": [A], "min_stake": "1.5 ether"}
ETHEREUM, ON_BASE = ({"chain_id": number, "rpc_url": "https://example.org"} for number in (1, BASE))
DESTINATION = ON_BASE | {"operator_set": 1}
GOOD = {"name": "a", "owner": A, "guardian": A, "aggregators": [A], "chain": ETHEREUM, "operator_sets": [SET]}


def load(folder: Path, **settings: Any) -> AvsConfig:
    (folder / "avs.yaml").write_text(yaml.safe_dump(GOOD | settings))
    return load_avs(folder / "avs.yaml")[0]


def write_new_file(folder: Path, *options: str) -> Path:
    words = ["avs", "init", str(file := folder / "avs.yaml"), "--owner", A, "--guardian", A, *options]
    CliRunner().invoke(app, words, catch_exceptions=False)
    file.write_text(file.read_text().replace(str(ZERO_ADDRESS), A))
    return file


@pytest.mark.parametrize(("networks", "chain_ids"), [("mainnet", [1]), ("testnet", [11_155_111])])
def test_a_new_file_is_valid_once_its_placeholders_are_replaced(
    tmp_path: Path, networks: str, chain_ids: list[int]
) -> None:
    file = tmp_path / "avs.yaml"
    words = ["avs", "init", str(file), "--networks", networks]
    CliRunner().invoke(app, words, catch_exceptions=False)
    with pytest.raises(ConfigError, match="zero address is a placeholder"):
        load_avs(file)
    file.write_text(file.read_text().replace(str(ZERO_ADDRESS), A))
    with pytest.raises(ConfigError, match="File exists"):
        CliRunner().invoke(app, words, catch_exceptions=False)
    assert [chain.chain_id for chain in load_avs(file)[0].all_chains] == chain_ids
    assert yaml.safe_load(file.read_text())["fees"]["at_cost"] is True
    assert load_avs(file)[0].has_own_tables


@pytest.mark.parametrize(
    ("options", "min_stake", "delay_s", "fees", "slashes"),
    [
        ((), 10**16, 60, (2 * 10**11, 4 * 10**9, 2 * 10**7), False),
        (("--networks", "mainnet"), 10**20, 172_800, (2 * 10**13, 4 * 10**11, 2 * 10**9), True),
    ],
)
def test_a_new_file_has_the_stake_delay_and_fees_that_suit_its_network(
    tmp_path: Path,
    options: tuple[str, ...],
    min_stake: int,
    delay_s: int,
    fees: tuple[int, ...],
    slashes: bool,
) -> None:
    config, _ = load_avs(write_new_file(tmp_path, *options))
    assert (config.operator_sets[0].min_stake, config.timelock_delay_s) == (min_stake, delay_s)
    assert config.fees is not None
    assert (config.fees.phase_fee, config.fees.stream_fee_per_tick, config.fees.stream_fee_per_second) == fees
    assert (config.slashing is not None) == slashes


@pytest.mark.parametrize(
    ("networks", "chain_ids"), [("mainnet", [1, 8_453]), ("testnet", [11_155_111, 84_532])]
)
def test_a_new_file_gains_base_and_slashing_when_its_sections_are_uncommented(
    tmp_path: Path, networks: str, chain_ids: list[int]
) -> None:
    file = write_new_file(tmp_path, "--networks", networks)
    file.write_text(re.sub(r"(?m)^# (chains:|slashing:|  )", r"\1", file.read_text()))
    own, _ = load_avs(file)
    assert (own.has_own_tables, [chain.chain_id for chain in own.all_chains]) == (True, chain_ids)
    text = file.read_text().replace("tables: own", "tables: eigenlayer")
    file.write_text(text.replace("# max_staleness_s", "max_staleness_s"))
    config, _ = load_avs(file)
    assert [chain.chain_id for chain in config.all_chains] == chain_ids
    assert config.operator_sets[0].max_staleness_s == (12 * 24 + 13) * 3_600
    assert config.slashing is not None
    assert config.slashing.vetoer == A


@pytest.mark.parametrize(
    ("name", "bits"),
    [
        ("phase_fee", 64),
        ("stream_fee_per_tick", 56),
        ("stream_fee_per_second", 48),
        ("max_gas_price", 48),
        ("gas_deposit", 64),
        ("workflow_fee", 96),
    ],
)
def test_a_price_is_accepted_up_to_what_the_vault_can_store(tmp_path: Path, name: str, bits: int) -> None:
    fees = load(tmp_path, fees={"at_cost": True, name: 2**bits - 1}).fees
    assert fees is not None
    assert load_contract("AtCostVault").encode_call("setTerms", fees.terms(ZERO_ADDRESS).as_struct())
    with pytest.raises(ConfigError, match=name):
        load(tmp_path, fees={"at_cost": True, name: 2**bits})


def test_the_manuals_example_is_valid(tmp_path: Path) -> None:
    page = (Path(__file__).parents[3] / "docs/reference/avs-file.md").read_text("utf-8")
    example = yaml.safe_load(page.split('title="avs.yaml"')[1].split("```")[0])
    config = load(tmp_path, **example)
    assert (config.has_own_tables, config.slashing and config.slashing.penalty) == (True, 5_000)


def test_a_state_machine_on_base_uses_the_stake_on_ethereum(tmp_path: Path) -> None:
    for where in ({"stake_chain": ETHEREUM}, {"chains": [ETHEREUM | {"operator_set": 1}]}):
        config = load(tmp_path, chain=ON_BASE, **where)
        assert (config.core_chain.chain_id, config.operator_sets[0].min_stake) == (1, 15 * 10**17)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"chain": ON_BASE}, "add that chain as `stake_chain`"),
        ({"chain": ON_BASE, "stake_chain": ETHEREUM, "fees": {}}, "KeyRegistrar"),
        ({"chain": ETHEREUM | {"chain_id": 5}}, "no built-in address for bn254_verifier"),
        ({"chains": [ON_BASE | {"chain_id": 84_532, "operator_set": 1}]}, "do not mix"),
        ({"chains": [ON_BASE | {"operator_set": 2}]}, "accepts operator set 2"),
        ({"chains": [ON_BASE | {"operator_set": 1, "threshold": 67}]}, "with the percent sign"),
        ({"chains": [ETHEREUM | {"operator_set": 1}]}, "chain 1 is listed twice"),
        ({"operator_sets": [SET, SET]}, "operator set 1 is listed twice"),
        ({"operator_sets": [SET | {"min_stake": 1.5}]}, "amount with a unit"),
        ({"fees": {"phase_fee": 2**96}}, "phase_fee"),
        ({"fees": {"gas_deposit": 1}}, "`gas_deposit` applies only with"),
        ({"fees": {"at_cost": True, "max_gas_price": 0}}, "`max_gas_price` is 0"),
        *(
            ({"fees": {"at_cost": True, name: A if name == "token" else 1}}, f"remove `{name}`")
            for name in ("token", "submitter_bounty", "gas_rate", "stream_gas_allowance", "stream_period_s")
        ),
        ({"operator_sets": [SET | {"min_stake": 0}]}, "min_stake"),
        ({"aggregators": [A, A]}, "listed twice"),
        ({"timelock_delay_s": 0}, "timelock_delay_s"),
        ({"bus": {"url": "tls://user:hunter2@example.org"}}, "must not contain credentials"),
    ],
)
def test_mistakes_are_explained(tmp_path: Path, settings: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message) as raised:
        load(tmp_path, **settings)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        *(
            ({"chains": [DESTINATION | {"chain_id": chain_id}]}, message)
            for message, chain_ids in {
                "do not mix": (84_532, 11_155_420, SEPOLIA),
                "On Arbitrum, `block.number`": (42_161, 42_170, 421_614),
                "On Polygon, the minimum tip": (137, 80_002),
                "On Gnosis, amounts": (100, 10_200),
            }.items()
            for chain_id in chain_ids
        ),
        (
            {"chain": ETHEREUM | {"chain_id": SEPOLIA}, "chains": [DESTINATION | {"chain_id": 10}]},
            "do not mix",
        ),
        ({"chains": [DESTINATION], "timelock_delay_s": "6d1s"}, "at most 6 days"),
        ({"chains": [DESTINATION | {"max_table_age_s": "4d"}]}, "stop before each handover"),
        ({"chain": ON_BASE}, "make `chain` Ethereum or Sepolia"),
        ({"chain": ON_BASE, "stake_chain": ETHEREUM}, "remove `stake_chain`"),
        ({"open_registration": True}, "more members than one refresh can hold"),
        ({"operator_sets": [SET | {"table_calculator": A}]}, "remove the `table_calculator`"),
        ({"operator_sets": [SET | {"max_staleness_s": "12d"}]}, "always last 10 days, not 1,036,800 s"),
        ({"chain": ETHEREUM | {"chain_id": 5}}, "no built-in address for allocation_manager"),
        (
            {"slashing": {"vetoer": A, "penalty": "50%", "veto_window_s": "4d"}},
            "must leave 10 days for a table",
        ),
        (
            {"tables": "eigenlayer", "chain": ETHEREUM | {"contracts": {"ecdsa_verifier": A}}},
            "needs `tables: own`",
        ),
        ({"chain": ETHEREUM | {"max_table_age_s": "4d"}}, "work would stop before each refresh"),
        ({"tables": "mine"}, "tables"),
    ],
)
def test_what_own_tables_cannot_do_is_rejected(
    tmp_path: Path, settings: dict[str, Any], message: str
) -> None:
    with pytest.raises(ConfigError, match=message):
        load(tmp_path, **{"tables": "own"} | settings)


@pytest.mark.parametrize(
    ("source", "chain_ids"), [(1, [8_453, 10, 130]), (SEPOLIA, [84_532, 11_155_420, 1_301])]
)
def test_own_tables_reach_any_op_stack_chain_with_only_its_id_and_an_endpoint(
    tmp_path: Path, source: int, chain_ids: list[int]
) -> None:
    chains = [DESTINATION | {"chain_id": chain_id} for chain_id in chain_ids]
    chain = ETHEREUM | {"chain_id": source}
    config = load(tmp_path, tables="own", chain=chain, chains=chains, timelock_delay_s="6d")
    assert [entry.chain_id for entry in config.chains] == chain_ids


def test_a_file_without_the_setting_keeps_eigenlayers_tables(tmp_path: Path) -> None:
    unstated, own = load(tmp_path), load(tmp_path, tables="own")
    assert unstated == load(tmp_path, tables="eigenlayer")
    assert [bool(each.table_calculator(each.operator_sets[0])) for each in (unstated, own)] == [True, False]


def test_addresses_are_accepted_as_safe_copies_them(tmp_path: Path) -> None:
    config = load(tmp_path, owner=f"eth:{A}", guardian=f"basesep:{A}", creators=[f"arb1:{A}"])
    assert (config.owner, config.guardian, config.creators) == (A, A, (A,))
    with pytest.raises(ConfigError, match="listed twice"):
        load(tmp_path, aggregators=[A, f"eth:{A}"])


def test_elsewhere_a_chain_prefix_is_named_because_nothing_verifies_the_chain() -> None:
    with pytest.raises(ConfigError, match="has a chain prefix"):
        parse_address_argument(f"base:{A}")


@pytest.mark.parametrize(
    ("written", "read"),
    [("0500", 320), ("48:00", 2_880), ("1:00:00", 3_600), ("500", None), ("07", None), ("48h", None)],
)
def test_numbers_in_base_8_or_60_still_load_and_are_flagged(
    tmp_path: Path, written: str, read: int | None
) -> None:
    file = tmp_path / "avs.yaml"
    file.write_text(f"timelock_delay_s: {written}\n{yaml.safe_dump(GOOD)}")
    warnings = [text.partition(", because")[0] for text in describe_misread_numbers(file)]
    assert warnings == ([f"avs.yaml, line 1: YAML reads {written} as {read}"] if read else [])
    assert read in (None, load_avs(file)[0].timelock_delay_s)


@pytest.mark.parametrize(
    ("curve", "calculator"),
    [
        ("bn254", "0x797d076aB96a5d4104062C15c727447fD8b71eB0"),
        ("ecdsa", "0xbcff2Cb40eD4A80e3A9EB095840986F9c8395a38"),
    ],
)
def test_sepolia_has_the_calculators_that_salt_leaves(tmp_path: Path, curve: str, calculator: str) -> None:
    config = load(tmp_path, chain=ETHEREUM | {"chain_id": SEPOLIA}, operator_sets=[SET | {"curve": curve}])
    assert config.table_calculator(config.operator_sets[0]) == calculator
