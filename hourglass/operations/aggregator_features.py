"""Checks that the network's aggregators can run a workflow or serve a gas deposit, before either exists."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from hourglass.chain.fees.gas_deposits import (
    DEPOSITS_0_9_FEATURE,
    DEPOSITS_FEATURE,
    GAS_DEPOSITS,
    GAS_DEPOSITS_0_8,
    GAS_DEPOSITS_0_9,
)
from hourglass.errors import ConfigError
from hourglass.monitoring.status_client import fetch_status
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.streams.alarms import DEFAULT_MAX_BACKOFF_S, UNTIL_FEATURE
from hourglass.workflow.streams.series import (
    BACKOFF_FEATURE,
    CALLS_FEATURE,
    alarm_plan_of,
    decode_continuous_metadata,
    depth_of,
    sends_calls,
)
from hourglass.workflow.streams.tick_depth import DEPTH_FEATURE, read_delay_s
from hourglass.workflow.streams.update_rule_markers import RULES_FEATURE, details_marker

RULE = "unchecked_aggregators"
DEPOSIT_FEATURES = {
    GAS_DEPOSITS: DEPOSITS_FEATURE,
    GAS_DEPOSITS_0_9: DEPOSITS_0_9_FEATURE,
    GAS_DEPOSITS_0_8: CALLS_FEATURE,
}
"""The feature that shows that an aggregator serves each `GasDeposits`, latest first. Calls came with 0.8.0."""


@dataclass(frozen=True, slots=True)
class _Need:
    feature: str
    """The entry in an aggregator's `features`."""
    danger: str
    """A sentence, without its full stop, about the aggregators that lack the feature."""
    is_required: bool = False


async def check_aggregators(network: NetworkConfig, definition: WorkflowDefinition) -> list[Finding]:
    """Return a warning if the workflow needs a feature, and some aggregators could not be asked about it.

    An aggregator that ignores a `depth` or a part of `deliver_when` also gets a warning. Raises ConfigError if an
    aggregator would ignore alarms or calls.
    """
    return await _check(network, list(_find_needs(definition)))


async def check_new_deposit(network: NetworkConfig) -> list[str]:
    """Raise ConfigError if an aggregator lacks this release's `GasDeposits`. Return a warning if any was not asked."""
    danger = (
        "Aggregators of release 0.9.0 or earlier would ignore a gas deposit that this release opens or moves"
    )
    return [finding.text for finding in await _check(network, [_Need(DEPOSITS_FEATURE, danger, True)])]


async def check_existing_deposit(network: NetworkConfig, contract: Address, chain_id: int) -> list[str]:
    """Return a warning for each aggregator that answers, and does not know the `GasDeposits` that has the terms."""
    if (feature := DEPOSIT_FEATURES.get(contract)) is None:
        return []
    try:
        statuses = await _fetch_statuses(network)
    except ConfigError as error:
        # An unreadable access token must not stop a publication that changes no deposit.
        return [f"The aggregators could not be asked whether they serve the gas deposit. {error.detail}"]
    return [
        f"The aggregator {url} ignores the gas deposit on chain {chain_id}, because it runs an earlier release than "
        f"the contract {contract}: ask its operator to upgrade."
        for url, status in zip(network.aggregators, statuses, strict=True)
        if status is not None and feature not in _features_of(status)
    ]


async def all_serve_new_deposit(network: NetworkConfig) -> bool:
    """Return True if the network file has aggregators, and each of them reports this release's `GasDeposits`."""
    statuses = await _fetch_statuses(network)
    return bool(statuses) and all(DEPOSITS_FEATURE in _features_of(status or {}) for status in statuses)


async def find_served_deposits(network: NetworkConfig) -> Address:
    """Return the latest `GasDeposits` that every aggregator that answers knows.

    If one of them is older than release 0.8.0, return this release's, which `check_new_deposit` rejects.
    """
    known = [_features_of(status) for status in await _fetch_statuses(network) if status is not None]
    served = (
        address
        for address, feature in DEPOSIT_FEATURES.items()
        if all(feature in features for features in known)
    )
    return next(served, GAS_DEPOSITS)


async def _fetch_statuses(network: NetworkConfig) -> list[dict[str, Any] | None]:
    if not network.aggregators:
        return []
    token = read_access_token(network)
    return await asyncio.gather(*(asyncio.to_thread(fetch_status, url, token) for url in network.aggregators))


def _features_of(status: dict[str, Any]) -> list[object]:
    features = status.get("features")
    return features if isinstance(features, list) else []


async def _check(network: NetworkConfig, needs: list[_Need]) -> list[Finding]:
    if not needs:
        return []
    urls = network.aggregators
    statuses = await _fetch_statuses(network)
    findings = []
    for url, status in zip(urls, statuses, strict=True):
        for need in needs:
            if status is None or need.feature in _features_of(status):
                continue
            text = f"{need.danger}, and {url} is one of them: ask its operator to upgrade."
            if need.is_required:
                error = invalid_config_error(text)
                error.advice = "Run this command again once that aggregator has been upgraded."
                raise error
            findings.append(Finding(Severity.WARNING, "outdated_aggregator", text))
    silent = [url for url, status in zip(urls, statuses, strict=True) if status is None]
    if urls and not silent:
        return findings
    cause = f"{', '.join(silent)} returned no status" if urls else "the network file has no `aggregators`"
    text = f"{needs[0].danger}, and {cause}: ask the AVS which release they run."
    return [*findings, Finding(Severity.WARNING, RULE, text)]


def _find_needs(definition: WorkflowDefinition) -> Iterator[_Need]:
    """Yield the features that the workflow uses, starting with the most important."""
    if keeper := next(filter(sends_calls, definition.phases), None):
        danger = f"Aggregators of release 0.7.0 or earlier would ignore the calls of phase {keeper.name!r}"
        yield _Need(CALLS_FEATURE, danger, is_required=True)
    for phase in filter(sends_calls, definition.phases):
        if decode_continuous_metadata(phase.metadata).max_backoff_s != DEFAULT_MAX_BACKOFF_S:
            danger = (
                f"Aggregators of release 0.8.0 would ignore phase {phase.name!r}, which sets `max_backoff`"
            )
            yield _Need(BACKOFF_FEATURE, danger, is_required=True)
    if alarms := [phase for phase in definition.phases if alarm_plan_of(phase)]:
        danger = (
            f"Aggregators of release 0.6.0 or earlier would ignore the alarms of phase {alarms[0].name!r}"
        )
        yield _Need(UNTIL_FEATURE, danger, is_required=True)
    if depth := max(map(depth_of, alarms), default=0):
        yield _Need(
            DEPTH_FEATURE,
            f"Aggregators of release 0.7.0 ignore `depth`, which gives an action up to {read_delay_s(depth)} s less "
            "to take effect before the same alarm acts again",
        )
    for phase in definition.phases:
        rule = decode_continuous_metadata(phase.metadata).deliver_when if phase.is_stream else None
        if rule is not None and details_marker(rule):
            move = f"a move of {rule.deviation / 100:g}%" if rule.deviation else "any move"
            yield _Need(
                RULES_FEATURE,
                f"Aggregators of release 0.7.0 or earlier spend more gas than `deliver_when` asks for, because they "
                f"update every value of phase {phase.name!r} after {move} or {rule.heartbeat_s:,} s",
            )
