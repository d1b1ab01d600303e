"""The check of `hourglass avs check` that compares stream feeds' limits with the AVS's operator tables."""

from collections.abc import AsyncIterator
from dataclasses import replace

from hourglass.avs.deployment import AvsDeployment
from hourglass.avs.values import format_shares
from hourglass.certificate.table_rule import TableLimits, table_lifetime
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.quorum_limits import DAY_S, MAX_TABLE_AGE_S
from hourglass.checks.avs.stake import read_latest_workflows
from hourglass.checks.contracts import find_consumers
from hourglass.checks.results import CheckResult, warns
from hourglass.checks.verifier_tables import grade_table, read_feed_trust
from hourglass.workflow.identifiers import OperatorSetId

STRICTER_ADVICE = (
    "A feed's limits are immutable. Unless they are intended, its author should deploy a successor. Until then, "
    "`hourglass schedule renewals` moves the stream to a table that the feed accepts."
)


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
        problem = grade_table(await trusted.read_latest(), trusted.limits) or grade_feed_limits(
            trusted.limits, lifetime_s, max([entry.min_stake, *required])
        )
        if problem is not None:
            yield replace(problem, seen=f"Feed {feed} on chain {chain_id}: {problem.seen}")


def grade_feed_limits(limits: TableLimits, lifetime_s: int, min_stake: int) -> CheckResult | None:
    """Warn if a feed rejects tables under which its stream would still run, and be paid for."""
    lifetime_s, stricter = min(lifetime_s, MAX_TABLE_AGE_S), []
    if 0 < limits.max_age_s < lifetime_s:
        stricter.append(f"is older than {limits.max_age_s / DAY_S:g} days")
    if limits.overlap_s is not None and limits.overlap_s < min(lifetime_s, limits.max_age_s or lifetime_s):
        stricter.append(f"precedes the latest by more than {limits.overlap_s / DAY_S:g} days")
    if limits.min_stake > min_stake:
        stricter.append(f"has less than {format_shares(limits.min_stake)}")
    if not stricter:
        return None
    return warns(f"Unlike the AVS, it rejects a table that {', or '.join(stricter)}.", advice=STRICTER_ADVICE)
