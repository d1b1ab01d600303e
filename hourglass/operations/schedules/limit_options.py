"""Parses the deposit and the spending limits that a user gives a schedule."""

from dataclasses import replace

from hourglass.chain.fees.tokens import ETHER
from hourglass.common.amounts import GWEI_DECIMALS, to_wei
from hourglass.extensions.schedules.contracts.budget import (
    DEFAULT_DEPOSIT_DAYS,
)
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.schedules.sponsoring import (
    NO_DAILY_LIMIT,
)


def parse_limits(
    network: NetworkConfig, deposit: str, per_day: str | None, max_gas_price_gwei: float | None
) -> tuple[SpendingLimits, int, bool]:
    """Return the spending limits, the deposit in wei, and whether the daily limit is the default.

    Raises ConfigError(INVALID_CONFIG).
    """
    deposit_wei = ETHER.parse_amount(deposit, "--deposit")
    price = network.chain.max_fee_gwei if max_gas_price_gwei is None else max_gas_price_gwei
    per_day_wei = (
        deposit_wei // DEFAULT_DEPOSIT_DAYS if per_day is None else ETHER.parse_amount(per_day, "--per-day")
    )
    return SpendingLimits(per_day_wei, to_wei(price, GWEI_DECIMALS)), deposit_wei, per_day is None


def parse_sponsored_limits(
    network: NetworkConfig, per_day: str | None = None, max_gas_price_gwei: float | None = None
) -> SpendingLimits:
    """Return the limits of an account without a deposit. Raises ConfigError(INVALID_CONFIG)."""
    limits, _, is_default = parse_limits(network, "0", per_day, max_gas_price_gwei)
    return replace(limits, per_day_wei=NO_DAILY_LIMIT) if is_default else limits
