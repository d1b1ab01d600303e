"""The checks of `hourglass avs check` that grade the registered workflows, their consumers and their starters."""

from collections.abc import AsyncIterator
from itertools import product

from hourglass.avs.deployment import AvsDeployment
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.checks.avs.stake import read_latest_workflows
from hourglass.checks.contracts import find_consumers
from hourglass.checks.results import CheckResult, fails, passes, unclear, warns
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy, policy_of
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.operations.feeds.unguarded import REMEDY, RISK
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.policies.causes import objection_to_starter, warning_about_starter
from hourglass.operations.policies.starters import find_workflow_policies
from hourglass.operations.progress import Progress
from hourglass.operations.review.timing_checks import check_timeouts
from hourglass.workflow.identifiers import Address


async def check_consumers(
    deployment: AvsDeployment, source: EvmChain, config: ChainConfig
) -> AsyncIterator[CheckResult]:
    """Check that each consumer of a workflow's latest version has a trust policy."""
    consumers, guarded = dict.fromkeys(await find_consumers(source, config)), 0
    for chain_id, consumer in consumers:
        about, site = f"{consumer} on chain {chain_id}", deployment.sites.get(chain_id)
        if site is None:
            yield unclear("The file has no endpoint for this consumer's chain.", about=about)
        elif await policy_of(site.chain, consumer) is None:
            yield warns(f"The consumer has no trust policy, so {RISK}.", advice=REMEDY, about=about)
        else:
            guarded += 1
    if guarded == len(consumers):
        yield passes("No workflow delivers to a consumer without a trust policy.")


async def check_confirmations(deployment: AvsDeployment, source: EvmChain) -> AsyncIterator[CheckResult]:
    """Check that agents wait for confirmations, and that the workflows' timeouts leave time for them."""
    if confirmations := deployment.config.chain.confirmations:
        yield passes(f"The invitation asks agents to wait for {confirmations} confirmations.")
    else:
        seen = "The invitation asks for no confirmations, so agents may sign for blocks that a reorg removes."
        yield warns(seen, advice="Set `chain.confirmations`, and tell the operators.")
    for workflow in await read_latest_workflows(source, deployment.source.history):
        definition = workflow.definition
        for finding in await check_timeouts(source, definition, confirmations):
            assert finding.phase is not None
            yield warns(
                finding.text, about=f"{definition.name}, phase {definition.phases[finding.phase].name!r}"
            )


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
