"""Checks the operator table against which a contract verifies certificates, on any chain."""

from dataclasses import dataclass

from hourglass.certificate.operator_set_checks import OperatorSetState
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.tables.roots import root_is_disabled
from hourglass.cli.doctor.operator_sets import check_table_freshness
from hourglass.cli.doctor.results import CheckResult, fails, passes
from hourglass.extensions.delivery.contracts.reports_port import RemoteLimits
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId

TRANSPORT_ADVICE = "Request that a new operator table be transported to that chain."


@dataclass(frozen=True, slots=True)
class TrustedSet:
    """The operator set whose signatures a contract accepts, and the contract's requirements for operator tables."""

    chain: EvmChain
    verifier: Address
    operator_set: OperatorSetId
    limits: RemoteLimits | None
    """The minimum stake and maximum table age. None for contracts of earlier releases, which have no limits."""


async def check_trusted_set(source: EvmChain, trusted: TrustedSet) -> CheckResult:
    """Check the latest operator table of the operator set that a contract trusts. Raises ChainError.

    The table must be valid on the contract's chain, and readable on the source chain. Each chain decides separately
    whether a table is disabled or too old.
    """
    chain, verifier, operator_set = trusted.chain, trusted.verifier, trusted.operator_set
    abi, limits = load_contract("OperatorTable"), trusted.limits or RemoteLimits(0, 0)
    (timestamp,) = await chain.view(abi, verifier, "latestReferenceTimestamp", operator_set)
    if not timestamp:
        return fails(
            f"Set {operator_set} has no stake table on that chain yet.",
            Reason.TABLE_UNAVAILABLE,
            TRANSPORT_ADVICE,
        )
    if await root_is_disabled(chain, verifier, timestamp):
        message = f"EigenLayer has disabled the root of the latest table of set {operator_set} on that chain."
        return fails(message, Reason.TABLE_DISABLED, TRANSPORT_ADVICE)
    table = await source.operator_table(operator_set, timestamp)
    if (total := table.total_weights[0]) < limits.min_stake:
        message = f"Set {operator_set} holds {total:,} stake, but the contract requires {limits.min_stake:,}."
        return fails(message, Reason.REQUIRED_STAKE_NOT_MET, "Allocate more stake to the operator set.")
    (staleness_s,) = await chain.view(abi, verifier, "maxOperatorTableStaleness", operator_set)
    state = OperatorSetState(
        operator_set,
        timestamp,
        staleness_s,
        table.total_weights,
        table,
        max_table_age_s=limits.max_table_age_s,
    )
    if (problem := check_table_freshness(state, await chain.head())) is not None:
        return CheckResult(
            problem.verdict, f"Set {operator_set}: {problem.seen}", problem.reason, TRANSPORT_ADVICE
        )
    return passes(f"The table on that chain has {len(table.operators)} operators of set {operator_set}.")
