"""Lists all checks, and runs them."""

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
"""The longest time for a check, as for a worker that loads workflows."""

RUNNING = "running"
OPERATORS = frozenset({NodeType.agent, NodeType.signer})
ON_NETWORK = frozenset({NodeType.agent, NodeType.aggregator})
AGENT, AGGREGATOR, EVERY = frozenset({NodeType.agent}), frozenset({NodeType.aggregator}), frozenset(NodeType)
UNFIT = frozenset({CheckStatus.FAILS, CheckStatus.STOPS})


@dataclass(frozen=True, slots=True)
class Check:
    """One check."""

    name: str
    nodes: frozenset[NodeType]
    """The nodes to which it applies."""
    look: Callable[[NodeResources], AsyncIterator[CheckResult]]
    """Runs the check, and changes nothing. Yields nothing if the settings name nothing to check."""
    without: CheckStatus
    """The status if the function raises a HourglassError or takes too long."""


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
    """Run every check for this type of node, in the table's order."""
    rows = [check for check in CHECKS if node in check.nodes]
    async with opened(settings) as examined:
        found = [one for some in await asyncio.gather(*(_run(row, examined) for row in rows)) for one in some]
    known = {one.reason for one in found if one.check != RUNNING and one.verdict in UNFIT}
    found = [one for one in found if one.check != RUNNING or one.reason not in known]
    return found + ([] if node is NodeType.signer else unreported((examined.chain, examined.bus), found))


def unreported(used: Sequence[OpenedResource[Any]], found: Sequence[CheckResult]) -> list[CheckResult]:
    """Why checks are unknown although none fails: an endpoint may answer its own check, and refuse the next request."""
    if any(one.verdict in UNFIT for one in found):
        return []
    return [
        replace(CheckResult.from_error(one.outcome, CheckStatus.STOPS), check=one.what.removeprefix("the "))
        for one in used
        if isinstance(one.outcome, HourglassError)
    ]


async def _run(row: Check, examined: NodeResources) -> list[CheckResult]:
    found: list[CheckResult] = []
    try:
        async with asyncio.timeout(CHECK_S):
            async for one in row.look(examined):
                found.append(one)  # noqa: PERF401 - what was found before an error counts
    except OutOfReachError as error:
        found.append(unclear(f"This check needs {error}, which can't be reached."))
    except HourglassError as error:
        found.append(CheckResult.from_error(error, row.without))
    except TimeoutError:
        found.append(CheckResult(row.without, f"The check did not finish within {CHECK_S:g} s."))
    return [replace(one, check=row.name) for one in found]
