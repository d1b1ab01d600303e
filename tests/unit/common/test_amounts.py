"""Amounts are shown and converted exactly, and never with an exponent."""

import re
from pathlib import Path

import pytest

from hourglass.avs.values import format_shares
from hourglass.common.amounts import ETHER_DECIMALS, GWEI_DECIMALS, format_gwei, format_units, to_wei

ROOT = Path(__file__).parents[3]
AMOUNT_AS_GENERAL_FLOAT = re.compile(r"\{[^{}]*(?:wei|WEI|ether|10\*\*(?:9|18))[^{}]*:[,.\d]*g\}")


@pytest.mark.parametrize(
    ("wei", "digits", "shown"),
    [
        (10_000 * 10**18, None, "10000"),
        (10_000 * 10**18, 4, "10000"),
        (123_456_789 * 10**15, 4, "123456"),
        (1_234_567 * 10**12, 4, "1.234"),
        (1_234_567, 2, "0.0000000000012"),
        (10**24 + 1, None, "1000000.000000000000000001"),
        (-(10**17), None, "-0.1"),
        (0, 4, "0"),
    ],
)
def test_ether_is_a_plain_decimal_number(wei: int, digits: int | None, shown: str) -> None:
    assert format_units(wei, ETHER_DECIMALS, digits) == shown


def test_gas_prices_and_shares_are_plain_decimal_numbers() -> None:
    assert (format_gwei(7), format_gwei(10**15)) == ("0.000000007 gwei", "1000000 gwei")
    assert format_shares(10**29) == "100,000,000,000 ether of shares"
    assert format_shares(1) == "0.000000000000000001 ether of shares"


@pytest.mark.parametrize(
    ("gwei", "wei"), [(2.01, 2_010_000_000), (1e-9, 1), (50, 50 * 10**9), (1e16, 10**25)]
)
def test_a_typed_number_is_converted_exactly(gwei: float, wei: int) -> None:
    assert to_wei(gwei, GWEI_DECIMALS) == wei


def test_no_source_formats_an_amount_as_a_general_float() -> None:
    sources = (
        path for package in ("agent", "aggregator", "hourglass") for path in (ROOT / package).rglob("*.py")
    )
    assert [
        found for path in sources for found in AMOUNT_AS_GENERAL_FLOAT.findall(path.read_text("utf-8"))
    ] == []
