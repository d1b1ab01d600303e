"""The immutable terms of a declared feed and its policy: as a plan shows them, and as a deployed contract has them."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.trust_policy import PolicyRules
from hourglass.operations.feeds.bounds import Bounds, recovery_time_s
from hourglass.project.contract_addresses import PROJECT
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Term:
    """An immutable value of a feed, and the view that returns it."""

    setting: str
    view: str
    value: Any
    shown: str = ""
    """The value for a plan, or "" if the plan does not list it."""


def bound_terms(bounds: Bounds) -> list[Term]:
    """Return the terms of a feed's bounds."""
    max_age_s, stale_s, change, period_s, allows_non_positive = bounds
    drift = f"{change / 100:g}%/{exact_duration(period_s)}" if change else "unlimited"
    return [
        Term("max_change", "maxChange", change, drift),
        Term("max_change", "changePeriod", period_s),
        Term("stale_after", "staleAfter", stale_s, exact_duration(stale_s) if stale_s else "never"),
        Term("max_age", "maxAge", max_age_s, exact_duration(max_age_s) if max_age_s else ""),
        Term("allow_non_positive", "allowNonPositive", allows_non_positive, str(allows_non_positive).lower()),
    ]


def describe_halts(terms: Sequence[Term]) -> str:
    """Return a sentence on what a feed's bound on change costs its readers, or "" if it has none."""
    values = {term.view: term.value for term in terms}
    if not values.get("maxChange"):
        return ""
    recovery = exact_duration(recovery_time_s(values["maxChange"], values["changePeriod"]))
    return f"A move beyond max_change halts the feed and blocks liquidations for up to {recovery} after a fall by half."


def describe_terms(terms: Sequence[Term]) -> str:
    """Return the terms for a plan."""
    return ", ".join(f"{term.setting} {term.shown}" for term in terms if term.shown)


def describe_rules(rules: PolicyRules) -> dict[str, str]:
    """Return a policy's rules by the names of their settings."""
    return {
        "operator_sets": " and ".join(sorted(map(str, rules.operator_sets))),
        "threshold": f"{rules.min_threshold / 100:g}%",
        "min_stake": format_stake(rules.min_stake),
        "delay": exact_duration(rules.delay_s) if rules.delay_s else "none (pinned)",
        "allow_trigger_sources": str(rules.allows_trigger_sources).lower(),
    }


def format_stake(stake: int) -> str:
    """Format a stake exactly, and also in units of 10^18, so that a missing factor stands out."""
    return f"{stake:,} ({format_units(stake, ETHER_DECIMALS, 4)} ether of shares)"


def require_stake(stake: int | None, policy: str, needed: int) -> None:
    """Raise ConfigError if a feed's `min_stake` is below its policy's."""
    if stake is not None and stake < needed:
        raise invalid_config_error(
            f"`min_stake` is {format_stake(stake)}, and the policy {policy} needs at least {format_stake(needed)}. "
            "Raise the feed's `min_stake`."
        )


async def find_differences(chain: EvmChain, contract: str, feed: Address, terms: Sequence[Term]) -> list[str]:
    """Return a phrase for each term that a deployed feed does not have. Raises ChainError."""
    found = [(term, await chain.view_or_none(load_contract(contract), feed, term.view)) for term in terms]
    return [
        f"{term.setting} needs {term.view}() to be {_show(term.value)}, and it is {_show(value)}"
        for term, value in found
        if _show(value) != _show(term.value)
    ]


def _show(value: object) -> str:
    if value is None:
        return "missing"
    if isinstance(value, bytes):
        return "0x" + value.hex()
    # A string comes from a contract, and may contain control characters.
    return str(value).lower() if isinstance(value, str) and value.startswith("0x") else repr(value)


@contextmanager
def naming_settings(entry: str) -> Iterator[None]:
    """Make the errors of the `deploy` commands' operations name an entry's settings instead of options."""
    try:
        yield
    except ConfigError as error:
        detail = error.detail.replace("--operator-set", "--operator-sets").replace(
            "the option", "the setting"
        )
        detail = re.sub(r"--([a-z-]+)", lambda found: f"`{found[1].replace('-', '_')}`", detail)
        error.detail = f"`{entry}` in {PROJECT}: {detail}"
        raise
