"""Checks the operator table under which a contract verifies certificates, on any chain."""

from dataclasses import dataclass

from hourglass.certificate.operator_set_checks import OperatorSetState
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.tables.roots import root_is_disabled
from hourglass.cli.doctor.operator_sets import freshness
from hourglass.cli.doctor.results import CheckResult, fails, passes
from hourglass.extensions.delivery.contracts.reports_port import RemoteLimits
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId

TRANSPORT = "Have a new table transported to that chain."


@dataclass(frozen=True, slots=True)
class TrustedSet:
    """The operator set that a contract trusts, and the limits that it puts on the set's tables."""

    chain: EvmChain
    verifier: Address
    operator_set: OperatorSetId
    limits: RemoteLimits | None
    """None for contracts of earlier releases."""


async def check_trusted_set(source: EvmChain, trusted: TrustedSet) -> CheckResult:
    """Check that the set's latest table is valid on the contract's chain, and known on the source chain.

    Each chain disables roots and judges staleness by itself. Raises ChainError.
    """
    chain, verifier, operator_set = trusted.chain, trusted.verifier, trusted.operator_set
    abi, limits = load_contract("OperatorTable"), trusted.limits or RemoteLimits(0, 0)
    (timestamp,) = await chain.view(abi, verifier, "latestReferenceTimestamp", operator_set)
    if not timestamp:
        return fails(f"Set {operator_set} has no stake table there yet.", Reason.TABLE_UNAVAILABLE, TRANSPORT)
    if await root_is_disabled(chain, verifier, timestamp):
        seen = f"EigenLayer has disabled the root of the latest table of set {operator_set} there."
        return fails(seen, Reason.TABLE_DISABLED, TRANSPORT)
    table = await source.operator_table(operator_set, timestamp)
    if (total := table.total_weights[0]) < limits.min_stake:
        seen = f"Set {operator_set} holds {total:,} stake, but the contract requires {limits.min_stake:,}."
        return fails(seen, Reason.REQUIRED_STAKE_NOT_MET, "Have more stake allocated to the set.")
    (staleness_s,) = await chain.view(abi, verifier, "maxOperatorTableStaleness", operator_set)
    state = OperatorSetState(
        operator_set,
        timestamp,
        staleness_s,
        table.total_weights,
        table,
        max_table_age_s=limits.max_table_age_s,
    )
    if (problem := freshness(state, await chain.head())) is not None:
        return CheckResult(problem.verdict, f"Set {operator_set}: {problem.seen}", problem.reason, TRANSPORT)
    return passes(f"{len(table.operators)} operators of set {operator_set} count there.")
