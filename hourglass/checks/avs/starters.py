"""Checks that no trust policy lists a starter that passes on another workflow's unchecked results."""

from collections.abc import AsyncIterator
from itertools import product

from hourglass.chain.client import EvmChain
from hourglass.checks.results import CheckResult, fails, passes, warns
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.policies.causes import objection_to_starter, warning_about_starter
from hourglass.operations.policies.starters import find_workflow_policies
from hourglass.operations.progress import Progress
from hourglass.workflow.identifiers import Address


async def check_listed_schedules(
    source: EvmChain, network: NetworkConfig, progress: Progress
) -> AsyncIterator[CheckResult]:
    """Check each event schedule against the policies of its workflow's consumers, on every chain.

    A paused or unfunded schedule counts too: anyone can pay for a start, and the creator's key may own the schedule.
    Only listed schedules are examined, because anyone can create a schedule that names a broken contract.
    """
    schedules, is_safe = await open_schedules(source, network.chain), True
    by_workflow: dict[tuple[Address, str], list[Address]] = {}
    for overview in () if schedules is None else await schedules.list_event_overviews():
        by_workflow.setdefault((overview.creator, overview.workflow), []).append(overview.schedule)
    for (creator, name), starters in by_workflow.items():
        async with find_workflow_policies(source, network, creator, name, progress) as policies:
            for policy, starter in product(policies, starters):
                if result := await _check_starter(source, policy, starter, name):
                    is_safe = False
                    yield result
    if is_safe:
        yield passes("No consumer's policy lists a schedule that follows every version of another workflow.")


async def _check_starter(
    source: EvmChain, policy: TrustPolicy, starter: Address, workflow: str
) -> CheckResult | None:
    if not await policy.read_one("isStarter", starter):
        return None
    option = "" if policy.chain is source else f" --chain {policy.chain.chain_id}"
    command = f"hourglass policy allow-starter {policy.address} {starter} --remove{option}"
    if objection := await objection_to_starter(source, starter):
        seen = f"Policy {policy} lists a starter that bypasses it. {objection}"
        return fails(seen, advice=f"The policy's owner runs `{command}`.", about=workflow)
    if warning := await warning_about_starter(source, starter):
        return warns(
            warning, advice=f"Otherwise the owner of policy {policy} runs `{command}`.", about=workflow
        )
    return None
