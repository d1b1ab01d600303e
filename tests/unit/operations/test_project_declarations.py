"""The `feeds` and `funding` that hourglass.yaml accepts."""

from pathlib import Path

import pytest

from hourglass.errors import ConfigError
from hourglass.operations.declared.split import Needs, share_top_up, split_funding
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
        ("funding: {per_day: 1 ether}", "needs a `deposit`"),
        ("funding: {deposit: 1 ether, per_day: 0 ether}", "per_day"),
        ("funding: {schedules: {per_day: 1 ether}}", "has no deposit"),
        ("funding: {chains: {8453: {per_day: 1 ether}}}", "deposit"),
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


@pytest.mark.parametrize("has_budgets", [True, False])
@pytest.mark.parametrize("can_sponsor", [True, False])
@pytest.mark.parametrize("feeds", [True, False])
def test_a_split_uses_the_whole_deposit_and_budget(
    tmp_path: Path, has_budgets: bool, can_sponsor: bool, feeds: bool
) -> None:
    funding = load(tmp_path, "funding: {deposit: 1 ether, per_day: 0.5 ether, gas: {interval_s: 12}}").funding
    split = split_funding(funding, Needs(3, True, True, feeds, has_budgets, can_sponsor, can_sponsor), 1)
    accounts = [each for each in (split.balance, split.renewals, split.gas, *[split.schedules] * 3) if each]
    assert 0 <= 10**18 - sum(each.deposit for each in accounts) < 10
    assert 0 <= 10**18 // 2 - sum(each.per_day or 0 for each in accounts) < 10
    assert split.sponsors_schedules == (has_budgets and can_sponsor) == (split.schedules.deposit == 0)
    assert (split.gas and split.gas.interval_s) == (12 if feeds else None)


@pytest.mark.parametrize(
    ("amount", "balances", "parts"),
    [
        (8, [0, 0], [2, 6]),
        (8, [0, 100], [8, 0]),
        (8, [2, 2], [1, 7]),
        (0, [0, 0], [0, 0]),
        (1, [0, 0], [0, 1]),
    ],
)
def test_a_top_up_favours_the_emptier_account(amount: int, balances: list[int], parts: list[int]) -> None:
    assert share_top_up(amount, [1, 3], balances) == parts
