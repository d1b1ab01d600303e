"""Checks the operator table against which a contract verifies certificates, on any chain."""

from dataclasses import dataclass, replace

from hourglass.certificate.table_rule import Remedy, TableFacts, TableLimits, judge_table
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.acceptance import LATEST, TableChecker, TableId
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, warns
from hourglass.common.timestamps import format_timestamp
from hourglass.extensions.delivery.contracts.stream_feed import read_table_limits
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

STALE_WARNING_S = 6 * 3_600
"""A check warns if a table expires within this many seconds, or within a quarter of its lifetime if that is less."""
TRANSPORT_ADVICE = "Request that a new operator table be transported to that chain."
FIRST_REFRESH_ADVICE = (
    "A running aggregator adds the stake of operators that have joined within minutes. Before the first aggregator "
    "runs, the owner's `hourglass avs apply` adds it."
)


@dataclass(frozen=True, slots=True)
class TrustedSet:
    """The operator set whose signatures a contract accepts, and the contract's requirements for operator tables."""

    chain: EvmChain
    verifier: Address
    operator_set: OperatorSetId
    limits: TableLimits

    async def read_latest(self) -> TableFacts | None:
        """Return the set's latest table on the contract's chain, or None if there is none. Raises ChainError."""
        return await TableChecker().read(self.chain, TableId(self.operator_set, LATEST), self.verifier)

    async def grade(self, latest: TableFacts | None) -> CheckResult | None:
        """Grade the result of `read_latest` as `grade_table` does. Raises ChainError."""
        if latest is None and await self.chain.is_destination_verifier(self.verifier):
            return fails(
                "The set has no stake table on that chain yet.", Reason.TABLE_UNAVAILABLE, Remedy.RESET.value
            )
        if latest is None and await self.chain.is_own_verifier(self.verifier):
            return fails("The set has no stake table yet.", Reason.TABLE_UNAVAILABLE, FIRST_REFRESH_ADVICE)
        return grade_table(latest, self.limits)


async def read_feed_trust(chain: EvmChain, feed: Address) -> TrustedSet | None:
    """Return the operator set that a stream feed trusts, or None for another contract. Raises ChainError."""
    values = []
    for view in ("tableOverlap", "verifier", "avs", "operatorSetId"):
        if (value := await chain.view_or_none(load_contract("StreamFeed"), feed, view)) is None:
            return None
        values.append(value)
    _, verifier, avs, number = values
    return TrustedSet(chain, verifier, OperatorSetId(avs, number), await read_table_limits(chain, feed))


def grade_table(latest: TableFacts | None, limits: TableLimits) -> CheckResult | None:
    """Return a failure if a contract rejects the latest table, a warning if it soon may, or otherwise None."""
    if latest is None:
        return fails(
            "The set has no stake table on that chain yet.", Reason.TABLE_UNAVAILABLE, TRANSPORT_ADVICE
        )
    verdict = judge_table(latest, limits)
    if not verdict.is_accepted:
        return fails(verdict.detail, verdict.reason, verdict.advice)
    seen = f"The latest table is of {format_timestamp(latest.timestamp)}."
    advice = latest.remedy_for_age.value
    if (until := verdict.valid_until) is not None:
        seen += f" A newer one is needed in {(until - latest.as_of) / 3_600:.1f} h."
        if until - latest.as_of < min(STALE_WARNING_S, (until - latest.timestamp) / 4):
            return warns(seen, Reason.TABLE_STALE, advice)
    if latest.overdue_at is not None and latest.as_of > latest.overdue_at:
        return warns(seen, Reason.TABLE_OVERDUE, advice)
    return None


async def check_trusted_set(source: EvmChain, trusted: TrustedSet) -> CheckResult:
    """Check the latest operator table of the operator set that a contract trusts. Raises ChainError.

    The table must be valid on the contract's chain, and readable on the source chain. Each chain decides separately
    whether a table is disabled or too old.
    """
    latest = await trusted.read_latest()
    operator_set = trusted.operator_set
    problem = await trusted.grade(latest)
    if problem is not None:
        problem = replace(problem, seen=f"Set {operator_set}: {problem.seen}")
        if problem.verdict is CheckStatus.FAILS:
            return problem
    assert latest is not None
    table = await source.operator_table(operator_set, ReferenceTimestamp(latest.timestamp))
    return problem or passes(
        f"The table on that chain has {len(table.operators)} operators of set {operator_set}."
    )
