"""The checks of `hourglass avs check` that grade the registered workflows and their consumers."""

from collections.abc import AsyncIterator

from hourglass.avs.deployment import AvsDeployment
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.checks.avs.stake import read_latest_workflows
from hourglass.checks.contracts import find_consumers
from hourglass.checks.results import CheckResult, passes, unclear, warns
from hourglass.extensions.delivery.contracts.trust_policy import policy_of
from hourglass.operations.feeds.unguarded import REMEDY, RISK
from hourglass.operations.review.timing_checks import check_timeouts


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
