"""The call that stores the next operator table on a destination chain, and its gas."""

from dataclasses import dataclass

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_reserves import ROLLUPS
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.workflow.identifiers import Address, OperatorSetId

BASE_GAS = 1_100_000
GAS_PER_ROW = 75_000
"""With `BASE_GAS`, an upper bound for both curves after the Amsterdam fork, if a third of the operators do not sign."""
USUAL_GAS_PRICE_WEI = 2 * 10**9
USUAL_ROLLUP_GAS_PRICE_WEI = 10**8
"""The prices at which a destination chain's verifier is funded. The rollups' leaves room for the L1 data fee."""


@dataclass(frozen=True, slots=True)
class HandOverTable(CallContract):
    """A `handOver` call. The verifier reimburses it as far as its balance allows."""

    is_single_use = True
    is_reimbursable = True
    is_essential = True


def build_handover_call(
    verifier: Address, operator_set: OperatorSetId, snapshot: bytes, certificate: bytes
) -> HandOverTable:
    """Encode a handover. Both curves' verifiers have the same function."""
    data = load_contract(BN254_VERIFIER).encode_call("handOver", operator_set, snapshot, certificate)
    return HandOverTable(verifier, data)


def estimate_handover_gas(rows: int) -> int:
    """Return an upper bound of a handover's gas, for tables with this many operators. It excludes an L1 data fee."""
    return BASE_GAS + GAS_PER_ROW * rows


def estimate_handover_wei(rows: int, chain_id: int) -> int:
    """Return what to set aside for one handover on a destination chain."""
    return estimate_handover_gas(rows) * (
        USUAL_ROLLUP_GAS_PRICE_WEI if chain_id in ROLLUPS else USUAL_GAS_PRICE_WEI
    )
