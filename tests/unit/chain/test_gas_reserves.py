"""A keyed feed's reserve pays for one key's crash after repeated halts have spent its first half, or is reported."""

from dataclasses import replace

import pytest

from hourglass.chain.fees.gas_reserves import (
    GasReserve,
    default_reserve_wei,
    describe_low_reserve,
    halt_cost_wei,
    plausible_cap_wei,
)
from hourglass.common.amounts import WEI_PER_ETHER, WEI_PER_GWEI
from hourglass.operations.gas_deposits import DEFAULT_GAS_PRICE_GWEI

CAP_WEI = 250 * WEI_PER_GWEI


def half_spent(key_count: int, spare_ether: int) -> GasReserve:
    size = default_reserve_wei(spare_ether * WEI_PER_ETHER, key_count)
    return GasReserve(size, size // 2, size, frozenset(key.to_bytes(5) for key in range(key_count)), True)


@pytest.mark.parametrize("key_count", [0, 1, 10, 30, 100])
def test_the_last_half_of_a_default_reserve_halts_any_one_key_in_a_spike(key_count: int) -> None:
    reserve = half_spent(key_count, spare_ether=100)
    assert reserve.allowance(1) >= halt_cost_wei(1, CAP_WEI)
    assert not reserve.is_low(reserve.keys, CAP_WEI)


def test_a_reserve_that_could_halt_all_keys_but_not_one_alone_is_low() -> None:
    reserve = half_spent(10, spare_ether=2)
    assert reserve.allowance(10) >= halt_cost_wei(10, CAP_WEI)
    assert reserve.is_low(reserve.keys, CAP_WEI)
    assert "0.1 ETH" in describe_low_reserve("Feed", reserve, reserve.keys, CAP_WEI)
    assert not replace(reserve, left=reserve.size).is_low(reserve.keys, CAP_WEI)


def test_the_default_cap_raises_no_alert_about_a_small_reserve_on_a_rollup() -> None:
    cap_wei, size = DEFAULT_GAS_PRICE_GWEI * 10**9, 10**17
    reserve = GasReserve(size, size, size, is_set=True)
    assert reserve.is_low(frozenset(), plausible_cap_wei(1, cap_wei))
    assert not reserve.is_low(frozenset(), plausible_cap_wei(8_453, cap_wei))
