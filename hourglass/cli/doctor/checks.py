"""Lists the checks of `hourglass doctor` and runs them concurrently."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from hourglass.cli.config.models import NodeType
from hourglass.cli.doctor.account import account_can_pay
from hourglass.cli.doctor.bus import bus_answers, bus_certificate_lasts, bus_permits
from hourglass.cli.doctor.chain import (
    aggregator_is_listed,
    contract_is_there,
    endpoints_answer,
    history_is_there,
)
from hourglass.cli.doctor.clock import clock_is_right
from hourglass.cli.doctor.contracts import CHECK_NAME, contracts_are_current
from hourglass.cli.doctor.feeds import feeds_take_values
from hourglass.cli.doctor.handlers import workflows_fit
from hourglass.cli.doctor.journal import journal_is_usable
from hourglass.cli.doctor.keys import (
    bls_backend_is_native,
    certificates_last,
    key_locks_have_a_folder,
    keys_open,
    secrets_closed,
    tokens_are_usable,
)
from hourglass.cli.doctor.missing_settings import network_contracts_are_named
from hourglass.cli.doctor.operator_sets import operator_sets_are_fit
from hourglass.cli.doctor.other_chains import other_chains_take_results
from hourglass.cli.doctor.performer import performer_serves
from hourglass.cli.doctor.resources import NodeResources, OpenedResource, OutOfReachError, Settings, opened
from hourglass.cli.doctor.results import CheckResult, CheckStatus, unclear
from hourglass.cli.doctor.running_node import running_node_is_ready
from hourglass.errors import HourglassError

CHECK_S = 30.0
"""The timeout for each check. Matches the time that a worker process gets to load workflows."""

RUNNING = "running"
OPERATORS = frozenset({NodeType.agent, NodeType.signer})
ON_NETWORK = frozenset({NodeType.agent, NodeType.aggregator})
AGENT, AGGREGATOR, EVERY = frozenset({NodeType.agent}), frozenset({NodeType.aggregator}), frozenset(NodeType)
UNFIT = frozenset({CheckStatus.FAILS, CheckStatus.STOPS})


@dataclass(frozen=True, slots=True)
class Check:
    """A diagnostic check, and the node types to which it applies."""

    name: str
    nodes: frozenset[NodeType]
    """The node types to which the check applies."""
    look: Callable[[NodeResources], AsyncIterator[CheckResult]]
    """The read-only function that runs the check. Yields nothing if the checked feature is not configured."""
    without: CheckStatus
    """The status to report if the check raises a HourglassError or times out."""


CHECKS = (
    Check("keys", EVERY, keys_open, CheckStatus.STOPS),
    Check("key locks", OPERATORS, key_locks_have_a_folder, CheckStatus.STOPS),
    Check("BLS library", EVERY, bls_backend_is_native, CheckStatus.WARNS),
    Check("secrets", EVERY, secrets_closed, CheckStatus.WARNS),
    Check("certificates", EVERY, certificates_last, CheckStatus.STOPS),
    Check("tokens", ON_NETWORK, tokens_are_usable, CheckStatus.STOPS),
    Check("journal", OPERATORS, journal_is_usable, CheckStatus.STOPS),
    Check("endpoint", ON_NETWORK, endpoints_answer, CheckStatus.STOPS),
    Check("contract", ON_NETWORK, contract_is_there, CheckStatus.STOPS),
    Check("history", AGGREGATOR, history_is_there, CheckStatus.STOPS),
    Check("clock", ON_NETWORK, clock_is_right, CheckStatus.WARNS),
    Check("operator set", ON_NETWORK, operator_sets_are_fit, CheckStatus.FAILS),
    Check("bus", ON_NETWORK, bus_answers, CheckStatus.STOPS),
    Check("bus certificate", ON_NETWORK, bus_certificate_lasts, CheckStatus.WARNS),
    Check("bus permissions", ON_NETWORK, bus_permits, CheckStatus.FAILS),
    Check("workflows", AGENT, workflows_fit, CheckStatus.STOPS),
    Check("performer", AGENT, performer_serves, CheckStatus.FAILS),
    Check(RUNNING, ON_NETWORK, running_node_is_ready, CheckStatus.FAILS),
    Check("listed", AGGREGATOR, aggregator_is_listed, CheckStatus.FAILS),
    Check("account", AGGREGATOR, account_can_pay, CheckStatus.FAILS),
    Check("other chains", ON_NETWORK, other_chains_take_results, CheckStatus.FAILS),
    Check("feeds", AGGREGATOR, feeds_take_values, CheckStatus.UNKNOWN),
    Check("settings", AGENT, network_contracts_are_named, CheckStatus.UNKNOWN),
    Check(CHECK_NAME, ON_NETWORK, contracts_are_current, CheckStatus.UNKNOWN),
)


async def examine(node: NodeType, settings: Settings) -> list[CheckResult]:
    """Run all checks for this node type concurrently, and return the results in the order of `CHECKS`."""
    rows = [check for check in CHECKS if node in check.nodes]
    async with opened(settings) as resources:
        results = [
            result
            for check_results in await asyncio.gather(*(_run(check, resources) for check in rows))
            for result in check_results
        ]
    reported_reasons = {
        result.reason for result in results if result.check != RUNNING and result.verdict in UNFIT
    }
    results = [
        result for result in results if result.check != RUNNING or result.reason not in reported_reasons
    ]
    return results + (
        [] if node is NodeType.signer else unreported((resources.chain, resources.bus), results)
    )


def unreported(used: Sequence[OpenedResource[Any]], results: Sequence[CheckResult]) -> list[CheckResult]:
    """Return failures for resources that could not be opened, unless another check has already failed.

    For example, an endpoint may pass its own check and then reject the next request. Without this function, the
    dependent checks would only be reported as unknown.
    """
    if any(result.verdict in UNFIT for result in results):
        return []
    return [
        replace(
            CheckResult.from_error(resource.outcome, CheckStatus.STOPS),
            check=resource.what.removeprefix("the "),
        )
        for resource in used
        if isinstance(resource.outcome, HourglassError)
    ]


async def _run(check: Check, resources: NodeResources) -> list[CheckResult]:
    results: list[CheckResult] = []
    try:
        async with asyncio.timeout(CHECK_S):
            async for result in check.look(resources):
                results.append(result)  # noqa: PERF401  # keep the results yielded before an error
    except OutOfReachError as error:
        results.append(unclear(f"This check needs {error}, which could not be reached."))
    except HourglassError as error:
        results.append(CheckResult.from_error(error, check.without))
    except TimeoutError:
        results.append(CheckResult(check.without, f"The check did not finish within {CHECK_S:g} s."))
    return [replace(result, check=check.name) for result in results]
