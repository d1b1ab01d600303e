"""Decides which tests run when, and keeps their cost within a fixed budget. `docs/tested.md` describes the rules."""

from collections.abc import Collection
from dataclasses import dataclass
from enum import StrEnum


class Tier(StrEnum):
    """Tests that use the same resources, and so run in one session."""

    QUICK = "quick"
    SLOW = "slow"
    """The tests that start no process, but that the plan keeps out of `make test`."""
    INTEGRATION = "integration"
    NETWORK = "network"
    CONTAINERS = "containers"


TIER_OF_MARK = {
    "soak": None,
    "containers": Tier.CONTAINERS,
    "smoke": Tier.QUICK,
    "network": Tier.NETWORK,
    "processes": Tier.INTEGRATION,
}
"""The first of these marks that a test has decides. `pyproject.toml` describes them."""

Unit = tuple[Tier, str]
"""Tests that the plan places together: a function's cases, or the tests that share a simulated run."""


@dataclass(frozen=True, slots=True)
class Case:
    """A collected test."""

    id: str
    tier: Tier
    """The tier of its marks: SLOW for every test that starts no process."""
    group: str
    is_pinned: bool = False
    """True if the test has the mark `gate`."""

    @property
    def unit(self) -> Unit:
        return self.tier, self.group


def tier_of(marks: Collection[str]) -> Tier | None:
    """Return the tier of a test with these marks, or None for a test that only `make soak` runs."""
    return next((tier for mark, tier in TIER_OF_MARK.items() if mark in marks), Tier.SLOW)


def file_of(name: str) -> str:
    """Return the file of a test's ID or of a group."""
    return name.partition("::")[0]
