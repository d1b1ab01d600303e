"""Lists the checks of `hourglass doctor` and runs them concurrently."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from hourglass.chain.endpoints.pacing import limit_rate_limit_waits
from hourglass.checks.contracts import CHECK_NAME, check_contract_versions
from hourglass.checks.node.account import check_account_balance
from hourglass.checks.node.bus import check_bus_certificate, check_bus_permissions, check_bus_server
from hourglass.checks.node.chain import (
    check_aggregator_allowlisted,
    check_endpoint_limits,
    check_event_history,
    check_sending_endpoint,
    check_source_endpoints,
    check_state_machine,
)
from hourglass.checks.node.clock import check_clock
from hourglass.checks.node.destination_chains import check_destination_chains
from hourglass.checks.node.feeds import check_stream_feeds
from hourglass.checks.node.handlers import check_workflows
from hourglass.checks.node.journal import check_journal
from hourglass.checks.node.keys import (
    check_bls_backend,
    check_key_lock_folder,
    check_keys,
    check_secret_permissions,
    check_tls_certificates,
    check_tokens,
)
from hourglass.checks.node.missing_settings import check_missing_contract_settings
from hourglass.checks.node.operator_sets import check_operator_sets
from hourglass.checks.node.performer import check_performer
from hourglass.checks.node.releases import check_releases
from hourglass.checks.node.resources import (
    NodeResources,
    OpenedResource,
    ResourceUnavailableError,
    Settings,
    open_resources,
)
from hourglass.checks.node.running_node import check_running_node
from hourglass.checks.node.sandbox import check_sandbox
from hourglass.checks.node.tables import check_handovers, check_table_supply
from hourglass.checks.results import CheckResult, CheckStatus, unclear
from hourglass.errors import HourglassError
from hourglass.settings.node_type import NodeType

RATE_LIMIT_WAIT_S = 10.0
"""Short enough for a check to report a lasting rate limit before it times out."""
CHECK_TIMEOUT_S = 30.0
"""The timeout for each check, in seconds. It is long enough for a worker process to load the workflows."""

RUNNING_CHECK_NAME = "running"
OPERATOR_NODES = frozenset({NodeType.agent, NodeType.signer})
NETWORK_NODES = frozenset({NodeType.agent, NodeType.aggregator})
AGENT = frozenset({NodeType.agent})
AGGREGATOR = frozenset({NodeType.aggregator})
ALL_NODES = frozenset(NodeType)
FAILED_STATUSES = frozenset({CheckStatus.FAILS, CheckStatus.STOPS})


@dataclass(frozen=True, slots=True)
class Check:
    """A diagnostic check, and the node types to which it applies."""

    name: str
    nodes: frozenset[NodeType]
    """The node types to which the check applies."""
    run: Callable[[NodeResources], AsyncIterator[CheckResult]]
    """The read-only function that runs the check. Yields nothing if the checked feature is not configured."""
    status_on_error: CheckStatus
    """The status to report if the check raises a HourglassError or times out."""


CHECKS = (
    Check("keys", ALL_NODES, check_keys, CheckStatus.STOPS),
    Check("key locks", OPERATOR_NODES, check_key_lock_folder, CheckStatus.STOPS),
    Check("BLS library", ALL_NODES, check_bls_backend, CheckStatus.WARNS),
    Check("secrets", ALL_NODES, check_secret_permissions, CheckStatus.WARNS),
    Check("certificates", ALL_NODES, check_tls_certificates, CheckStatus.STOPS),
    Check("tokens", NETWORK_NODES, check_tokens, CheckStatus.STOPS),
    Check("journal", OPERATOR_NODES, check_journal, CheckStatus.STOPS),
    Check("endpoint", NETWORK_NODES, check_source_endpoints, CheckStatus.STOPS),
    Check("contract", NETWORK_NODES, check_state_machine, CheckStatus.STOPS),
    Check("history", AGGREGATOR, check_event_history, CheckStatus.STOPS),
    Check("endpoint limits", NETWORK_NODES, check_endpoint_limits, CheckStatus.UNKNOWN),
    Check("clock", NETWORK_NODES, check_clock, CheckStatus.WARNS),
    Check("operator set", NETWORK_NODES, check_operator_sets, CheckStatus.FAILS),
    Check("tables", NETWORK_NODES, check_table_supply, CheckStatus.UNKNOWN),
    Check("handovers", NETWORK_NODES, check_handovers, CheckStatus.UNKNOWN),
    Check("bus", NETWORK_NODES, check_bus_server, CheckStatus.STOPS),
    Check("bus certificate", NETWORK_NODES, check_bus_certificate, CheckStatus.WARNS),
    Check("bus permissions", NETWORK_NODES, check_bus_permissions, CheckStatus.FAILS),
    Check("sandbox", AGENT, check_sandbox, CheckStatus.FAILS),
    Check("workflows", AGENT, check_workflows, CheckStatus.STOPS),
    Check("releases", AGENT, check_releases, CheckStatus.STOPS),
    Check("performer", AGENT, check_performer, CheckStatus.FAILS),
    Check(RUNNING_CHECK_NAME, NETWORK_NODES, check_running_node, CheckStatus.FAILS),
    Check("sending", AGGREGATOR, check_sending_endpoint, CheckStatus.FAILS),
    Check("listed", AGGREGATOR, check_aggregator_allowlisted, CheckStatus.FAILS),
    Check("account", AGGREGATOR, check_account_balance, CheckStatus.FAILS),
    Check("other chains", NETWORK_NODES, check_destination_chains, CheckStatus.FAILS),
    Check("feeds", AGGREGATOR, check_stream_feeds, CheckStatus.UNKNOWN),
    Check("settings", AGENT, check_missing_contract_settings, CheckStatus.UNKNOWN),
    Check(CHECK_NAME, NETWORK_NODES, check_contract_versions, CheckStatus.UNKNOWN),
)


async def run_checks(node: NodeType, settings: Settings) -> list[CheckResult]:
    """Run all checks for this node type concurrently, and return the results in the order of `CHECKS`."""
    rows = [check for check in CHECKS if node in check.nodes]
    with limit_rate_limit_waits(RATE_LIMIT_WAIT_S):
        async with open_resources(settings) as resources:
            results_by_check = await asyncio.gather(*(_run_check(check, resources) for check in rows))
    results = [result for check_results in results_by_check for result in check_results]
    reported_reasons = {
        result.reason
        for result in results
        if result.check != RUNNING_CHECK_NAME and result.verdict in FAILED_STATUSES
    }
    results = [
        result
        for result in results
        if result.check != RUNNING_CHECK_NAME or result.reason not in reported_reasons
    ]
    return results + (
        [] if node is NodeType.signer else unreported_failures((resources.chain, resources.bus), results)
    )


def unreported_failures(
    used: Sequence[OpenedResource[Any]], results: Sequence[CheckResult]
) -> list[CheckResult]:
    """Return a failure for each resource that could not be opened, such as the chain connection.

    The list is empty if any check has already failed. The function covers cases in which no check noticed the problem.
    For example, an endpoint may pass its own check and then reject the next request.
    """
    if any(result.verdict in FAILED_STATUSES for result in results):
        return []
    return [
        replace(
            CheckResult.from_error(resource.outcome, CheckStatus.STOPS),
            check=resource.label.removeprefix("the "),
        )
        for resource in used
        if isinstance(resource.outcome, HourglassError)
    ]


async def _run_check(check: Check, resources: NodeResources) -> list[CheckResult]:
    results: list[CheckResult] = []
    try:
        async with asyncio.timeout(CHECK_TIMEOUT_S):
            async for result in check.run(resources):
                results.append(result)  # noqa: PERF401  # keep the results yielded before an error
    except ResourceUnavailableError as error:
        results.append(unclear(f"This check needs {error}, which could not be reached."))
    except HourglassError as error:
        results.append(CheckResult.from_error(error, check.status_on_error))
    except TimeoutError:
        results.append(
            CheckResult(check.status_on_error, f"The check did not finish within {CHECK_TIMEOUT_S:g} s.")
        )
    return [replace(result, check=check.name) for result in results]
