"""The roles in which a party takes part in an AVS."""

from enum import Enum


class Role(Enum):
    """A party other than the owner. Each derives its own settings from the invitation."""

    operator = "operator"
    aggregator = "aggregator"
    author = "author"
    guardian = "guardian"
    payer = "payer"
