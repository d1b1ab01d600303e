"""The `feeds` and `funding` that hourglass.yaml accepts."""

from pathlib import Path

import pytest

from hourglass.errors import ConfigError
from hourglass.operations.project.settings import ProjectConfig, load_project


def load(folder: Path, text: str) -> ProjectConfig:
    (folder / "hourglass.yaml").write_text(f"policies: {{P: {{workflow: w, operator_sets: [1]}}}}\n{text}")
    return load_project(folder)


def test_amounts_are_converted_exactly(tmp_path: Path) -> None:
    gas = load(
        tmp_path, "funding: {gas: {deposit: 2.01 ether, max_gas_price: 0.1 gwei, interval_s: 5m}}"
    ).funding.gas
    assert gas is not None
    assert (gas.deposit, gas.max_gas_price, gas.interval_s) == (201 * 10**16, 10**8, 300)


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("funding: {gas: {deposit: 1}}", "unit"),
        ("funding: {gas: {deposit: 0.5}}", "unit"),
        ("funding: {schedules: {deposit: 0.5 wei}}", "unit"),
        ("funding: {renewals: {deposit: 1 ether, max_gas_price: 20 ether}}", "max_gas_price"),
        ("feeds: {F: {policy: Q, decimals: 2}}", "policies"),
        ("feeds: {F: {policy: P, decimals: 256}}", "decimals"),
        ("feeds: {F: {policy: P, decimals: 2, payload: '0xzz'}}", "payload"),
        ("feeds: {F: {policy: P, decimals: 010}}", "reads 010 as 8"),
        ("feeds: {F: {policy: P, decimals: 2, stale_after: 48:00}}", "reads 48:00 as 2880"),
        ("funding: {gas: {deposit: 1 ether, max_gas: 0500000}}", "octal"),
    ],
)
def test_an_ambiguous_or_incomplete_declaration_is_rejected(tmp_path: Path, text: str, named: str) -> None:
    with pytest.raises(ConfigError, match=named):
        load(tmp_path, text)
