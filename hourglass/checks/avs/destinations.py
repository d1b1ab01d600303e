"""The checks of `hourglass avs check` for a destination chain to which an AVS hands its own tables over."""

from collections.abc import AsyncIterator, Iterator
from dataclasses import replace

from hourglass.avs.config import DestinationChain
from hourglass.avs.deployment import AvsDeployment
from hourglass.avs.planning.resets import audit_deployment
from hourglass.avs.values import format_shares
from hourglass.certificate.takeover_rule import Takeover
from hourglass.chain.tables.stored import HandoverTerms
from hourglass.checks.handovers import TERMS_ADVICE, DestinationTables, grade_false_table
from hourglass.checks.results import CheckResult, fails, passes, warns
from hourglass.operations.admin.table_audit import FORGERS_ADVICE, LEAVERS_ADVICE, describe_takeover
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import OperatorSetId


async def check_handovers(
    deployment: AvsDeployment, entry: DestinationChain, number: int
) -> AsyncIterator[CheckResult]:
    """Check one operator set's tables on a chain. `StakeChecks.check_tables` reports a missing or expired table."""
    site = deployment.sites[entry.chain_id]
    operator_set = deployment.config.operator_set(number)
    tables = await DestinationTables.read(
        deployment.source.chain,
        site.chain,
        site.verifier(operator_set.curve),
        deployment.operator_set_id(operator_set),
    )
    if tables is None:
        return
    yield await tables.check_contents()
    if late := await tables.check_progress(entry.max_table_age_s if entry.operator_set == number else 0):
        yield late
    if mismatch := tables.check_reports(deployment.source.addresses["reports"]):
        yield mismatch
    for result in grade_terms(tables.terms, entry.threshold, operator_set.min_stake):
        yield result
    yield await tables.check_balance()


async def check_takeovers(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    """Report each chain that `guardian resume` would refuse, unless `check_handovers` reports its false table."""
    config = deployment.config
    if not (config.has_own_tables and config.chains):
        return
    listed = set(map(deployment.operator_set_id, config.operator_sets))
    for key, audit in (await audit_deployment(deployment)).sets.items():
        for chain_id, chain in audit.all_chains.items():
            if chain.comparison.false_table is not None and key not in listed:
                about = f"operator set {key.number}, chain {chain_id}"
                yield replace(grade_false_table(chain.comparison.false_table, chain_id), about=about)
            elif chain.takeover is not None:
                # Forgers are known only while a false table fails a check of its own.
                is_reported = chain is audit.stake_chain and chain.takeover.is_by_forgers
                if not is_reported:
                    yield _grade_takeover(chain.takeover, key, chain_id)


def _grade_takeover(takeover: Takeover, key: OperatorSetId, chain_id: int) -> CheckResult:
    about = f"operator set {key.number}, chain {chain_id}"
    if takeover.is_by_forgers:
        return fails(describe_takeover(takeover, key), Reason.TABLE_FALSE, FORGERS_ADVICE, about)
    return warns(describe_takeover(takeover, key), Reason.TABLE_OVERDUE, LEAVERS_ADVICE, about)


def grade_terms(terms: HandoverTerms, threshold: int, min_stake: int) -> Iterator[CheckResult]:
    """Compare a chain's terms with the AVS file's, and state who controls the chain."""
    if terms.threshold < threshold:
        yield warns(
            f"A handover needs only {terms.threshold / 100:g}% of the stake, which undercuts the chain's `threshold` "
            f"of {threshold / 100:g}%.",
            advice=TERMS_ADVICE,
        )
    if terms.min_stake != min_stake:
        yield warns(
            f"The chain accepts tables with at least {format_shares(terms.min_stake)}, but `min_stake` is "
            f"{format_shares(min_stake)}.",
            advice=TERMS_ADVICE,
        )
    yield passes(
        f"Operators with {terms.threshold / 100:g}% of the stake, or the chain's timelock after its delay, can install "
        "a false table. They then control every consumer on this chain, whatever its threshold, and the guardian can "
        "stop only the guarded ones."
    )
