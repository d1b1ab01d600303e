"""Parses amounts of ether."""

from hourglass.chain.fees.tokens import ETHER
from hourglass.settings.usage_errors import invalid_config_error

MAX_AMOUNT_WEI = 2**96 - 1
"""The largest allowance that the fee vault can store: about 79 billion ether."""


def parse_ether_to_wei(text: str) -> int:
    """Parse an ether amount into wei. Raises ConfigError(INVALID_CONFIG) if the amount is invalid or too large."""
    amount = ETHER.parse_amount(text)
    if amount > MAX_AMOUNT_WEI:
        raise invalid_config_error(f"{text} ether is more than the total supply of ether.")
    return amount
