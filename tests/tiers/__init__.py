"""The tiers of the test suite. A test's tier follows from the resources that it uses, which its marks declare."""

from collections.abc import Collection
from enum import StrEnum


class Tier(StrEnum):
    QUICK = "quick"
    SLOW = "slow"
    INTEGRATION = "integration"
    NETWORK = "network"
    CONTAINERS = "containers"


TIER_OF_MARK = {
    "soak": None,
    "containers": Tier.CONTAINERS,
    "smoke": Tier.QUICK,
    "network": Tier.NETWORK,
    "processes": Tier.INTEGRATION,
    "slow": Tier.SLOW,
}
"""The first of these marks that a test has decides. `pyproject.toml` describes them."""


def tier_of(marks: Collection[str]) -> Tier | None:
    """Return the tier of a test with these marks, or None for a test that only `make soak` runs."""
    return next((tier for mark, tier in TIER_OF_MARK.items() if mark in marks), Tier.QUICK)
