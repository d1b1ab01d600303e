"""The checks of `hourglass avs check` that grade the registered workflows, their consumers, feeds and starters."""

from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import product

from hourglass.avs.deployment import AvsDeployment
from hourglass.avs.values import format_shares
from hourglass.certificate.table_rule import TableLimits, table_lifetime
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.quorum_limits import DAY_S, MAX_TABLE_AGE_S
from hourglass.checks.avs.stake import read_latest_workflows
from hourglass.checks.contracts import find_consumers
from hourglass.checks.results import CheckResult, fails, passes, unclear, warns
from hourglass.checks.verifier_tables import read_feed_trust
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy, policy_of
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.operations.feeds.unguarded_consumers import REMEDY, RISK
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import NetworkReader
from hourglass.operations.policies.causes import objection_to_starter, warning_about_starter
from hourglass.operations.policies.starters import find_workflow_policies
from hourglass.operations.progress import Progress
from hourglass.operations.review.timing_checks import check_timeouts
from hourglass.workflow.identifiers import Address, OperatorSetId

STRICTER_ADVICE = (
    "A feed's limits are immutable. Unless they are intended, its author should deploy a successor. Until then, "
    "`hourglass schedule renewals` moves the stream to a table that the feed accepts."
)


async def check_consumers(
    deployment: AvsDeployment, source: EvmChain, config: ChainConfig
) -> AsyncIterator[CheckResult]:
    """Check that each consumer of a workflow's latest version has a trust policy."""
    consumers = dict.fromkeys(await find_consumers(source, config))
    guarded = 0
    for chain_id, consumer in consumers:
        about = f"{consumer} on chain {chain_id}"
        site = deployment.sites.get(chain_id)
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
    schedules = await open_schedules(source, network.chain)
    is_safe = True
    by_workflow: dict[tuple[Address, str], list[Address]] = {}
    for overview in () if schedules is None else await schedules.list_event_overviews():
        by_workflow.setdefault((overview.creator, overview.workflow), []).append(overview.schedule)
    for (creator, name), starters in by_workflow.items():
        async with find_workflow_policies(
            NetworkReader(network, source, progress), creator, name
        ) as policies:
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


async def check_feed_tables(
    deployment: AvsDeployment, source: EvmChain, config: ChainConfig
) -> AsyncIterator[CheckResult]:
    """Report each connected feed that rejects the latest table, or would stop while its stream still runs."""
    entries = {OperatorSetId(deployment.avs, entry.id): entry for entry in deployment.config.operator_sets}
    workflows = await read_latest_workflows(source, deployment.source.history)
    for (chain_id, feed), creator in (await find_consumers(source, config)).items():
        site = deployment.sites.get(chain_id)
        trusted = None if site is None else await read_feed_trust(site.chain, feed)
        if trusted is None or (entry := entries.get(trusted.operator_set)) is None:
            continue
        required = (
            phase.required_stake
            for workflow in workflows
            for phase in workflow.definition.phases
            if workflow.creator == creator and phase.is_stream
        )
        lifetime_s = entry.max_staleness_s and table_lifetime(
            entry.max_staleness_s, deployment.config.chain.max_table_age_s
        )
        problem = await trusted.grade(await trusted.read_latest()) or grade_feed_limits(
            trusted.limits, lifetime_s, max([entry.min_stake, *required])
        )
        if problem is not None:
            yield replace(problem, seen=f"Feed {feed} on chain {chain_id}: {problem.seen}")


def grade_feed_limits(limits: TableLimits, lifetime_s: int, min_stake: int) -> CheckResult | None:
    """Warn if a feed rejects tables under which its stream would still run, and be paid for."""
    lifetime_s = min(lifetime_s, MAX_TABLE_AGE_S)
    stricter = []
    if 0 < limits.max_age_s < lifetime_s:
        stricter.append(f"is older than {limits.max_age_s / DAY_S:g} days")
    if limits.overlap_s is not None and limits.overlap_s < min(lifetime_s, limits.max_age_s or lifetime_s):
        stricter.append(f"precedes the latest by more than {limits.overlap_s / DAY_S:g} days")
    if limits.min_stake > min_stake:
        stricter.append(f"has less than {format_shares(limits.min_stake)}")
    if not stricter:
        return None
    return warns(f"Unlike the AVS, it rejects a table that {', or '.join(stricter)}.", advice=STRICTER_ADVICE)
