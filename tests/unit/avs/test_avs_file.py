"""The AVS file's validation, and the file that `hourglass avs init` writes."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from hourglass.avs.config import AvsConfig
from hourglass.avs.networks import BASE
from hourglass.cli.app import app
from hourglass.cli.avs.files import load_avs
from hourglass.errors import ConfigError
from hourglass.workflow.identifiers import ZERO_ADDRESS

A = "0x" + "11" * 20
SET = {"id": 1, "strategies": [A], "min_stake": "1.5 ether"}
ETHEREUM, ON_BASE = ({"chain_id": number, "rpc_url": "https://example.org"} for number in (1, BASE))
GOOD = {"name": "a", "owner": A, "guardian": A, "aggregators": [A], "chain": ETHEREUM, "operator_sets": [SET]}


def load(folder: Path, **settings: Any) -> AvsConfig:
    (folder / "avs.yaml").write_text(yaml.safe_dump(GOOD | settings))
    return load_avs(folder / "avs.yaml")[0]


@pytest.mark.parametrize(
    ("networks", "chain_ids"), [("mainnet", [1, 8_453]), ("testnet", [11_155_111, 84_532])]
)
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


def test_the_manuals_example_is_valid(tmp_path: Path) -> None:
    page = (Path(__file__).parents[3] / "docs/reference/avs-file.md").read_text("utf-8")
    example = yaml.safe_load(page.split('title="avs.yaml"')[1].split("```")[0])
    assert load(tmp_path, **example).chains[0].threshold == 6_667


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
        ({"chains": [ON_BASE | {"operator_set": 1, "threshold": 67}]}, "expected a percentage"),
        ({"chains": [ETHEREUM | {"operator_set": 1}]}, "chain 1 is listed twice"),
        ({"operator_sets": [SET, SET]}, "operator set 1 is listed twice"),
        ({"operator_sets": [SET | {"min_stake": 1.5}]}, "expected a whole number"),
        ({"fees": {"phase_fee": 2**96}}, "phase_fee"),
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
