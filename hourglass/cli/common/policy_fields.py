"""Describes a trust policy, a guard and a feed's bounds as fields of a command's output."""

from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.timestamps import format_timestamp
from hourglass.extensions.delivery.contracts.guards import GuardState, read_guard
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.review.drawing.diagram import format_duration


async def describe_policy(policy: TrustPolicy) -> dict[str, Any]:
    """Return a policy's rules, accounts and definitions, and the state of its guard. Raises ChainError."""
    state = await policy.state()
    lists_starters = await policy.read_one("listsStarters")
    rules = state.rules
    upgrades = (
        f"after {format_duration(rules.delay_s)}, with an overlap of {format_duration(rules.overlap_s)}"
    )
    return {
        "policy": str(policy.address),
        "operator sets": ", ".join(map(str, rules.operator_sets)),
        "min threshold": f"{rules.min_threshold / 100:g} %",
        "min required stake": str(rules.min_stake),
        "required tolerances": _describe_tolerances(await policy.required_tolerances()),
        "new versions": upgrades if rules.delay_s else "never: the policy is pinned",
        "trigger sources": "allowed" if rules.allows_trigger_sources else "not allowed",
        "starters": "listed by the policy's owner" if lists_starters else "chosen by the creator",
        "policy owner": str(state.owner),
        "proposer": "" if state.proposer == ZERO_ADDRESS else str(state.proposer),
        "proposals": "blocked by a veto" if state.is_blocked else "allowed",
        "current definition": _hex(state.current),
        "pending definition": _hex(state.pending),
        "admitted at": format_timestamp(state.admitted_at) if state.pending else "",
    } | describe_guard(await read_guard(policy.chain, policy.address))


def describe_guard(guard: GuardState | None) -> dict[str, Any]:
    """Return a guard's address and state, or no fields if there is no guard."""
    if guard is None:
        return {}
    running = f"running, resumed at {format_timestamp(guard.resumed_at)}" if guard.resumed_at else "running"
    return {"guard": str(guard.address), "guard state": "stopped" if guard.is_stopped else running}


async def describe_bounds(chain: EvmChain, feed: Address) -> dict[str, Any]:
    """Return a feed's bounds, or no fields if it has none. Raises ChainError."""
    if await chain.view_or_none(load_contract("GuardedPriceFeed"), feed, "maxChange") is None:
        return {}
    views = "maxChange", "changePeriod", "maxAge", "staleAfter", "allowNonPositive"
    (change,), (period_s,), (age_s,), (stale_s,), (allows_any,) = [
        await chain.view(load_contract("GuardedPriceFeed"), feed, view) for view in views
    ]
    return {
        "max change": f"{change / 100:g} % per {format_duration(period_s)}" if change else "none",
        "max age": format_duration(age_s) if age_s else "none",
        "stale after": format_duration(stale_s) if stale_s else "never",
        "prices": "any sign" if allows_any else "positive only",
    }


def _describe_tolerances(required: str | None) -> str:
    if required is None:
        return "not enforced by a policy of 0.6.0"
    return ", ".join(f"phase {entry.replace('=', ': ', 1)}" for entry in required.split()) or "none"


def _hex(digest: bytes | None) -> str:
    return "" if digest is None else "0x" + digest.hex()
