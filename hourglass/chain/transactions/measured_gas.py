"""Measured gas costs, for estimating calls that cannot be simulated before operators have signed.

The figures are approximate, and assume a 32-byte result that all operators signed. Each non-signer that the verifier
has not cached adds `NON_SIGNER`, and longer results cost more per byte.

Each figure has two parts: the gas at the standard price for new storage slots, from contracts/snapshots/gas.json, and
the number of new slots, from `hourglass bench gas`.
"""

from typing import NamedTuple

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate
from hourglass.chain.transactions.storage_costs import AMSTERDAM, StoragePrices


class GasCost(NamedTuple):
    """The cost of a call or part of a call: gas at standard storage prices, and the number of new storage slots."""

    gas: int
    new_slots: int

    def gas_at_prices(self, prices: StoragePrices) -> int:
        """Return the gas on a chain with these storage prices."""
        return prices.adjust_gas(self.gas, self.new_slots)


EXECUTE = GasCost(127_308, 2)
"""Cost of starting an execution. Snapshot entry: "executeWorkflow, one root phase, no payload"."""
SUBMIT = GasCost(247_778, 1)
"""Cost of submitting a result. Snapshot entry: "submitPhaseResult, last phase, all signed"."""
START = GasCost(41_468, 1)
"""The gas cost of each additional phase that a result starts.

It was measured with a result that starts 63 phases.
"""
NON_SIGNER = GasCost(104_738, 4)
"""The extra gas cost of a certificate for each non-signer that the verifier has not cached yet."""
NON_SIGNER_LIMIT = NON_SIGNER.gas_at_prices(AMSTERDAM) * 11 // 10
"""An upper bound, for any chain, on the gas that the verifier needs to store one operator that did not sign. It
includes 10% extra for the longer Merkle proofs of large operator tables.
"""
OWN_NON_SIGNER_GAS = 30_000
"""The most gas for one non-signer with an AVS's own verifier, which stores nobody and so charges it every time."""
ECDSA_SIGNATURE_BYTES = 65
ECDSA_SUBMIT = GasCost(95_188, 1)
"""Cost of submitting a result for an ECDSA operator set, excluding the cost per signer."""
ECDSA_SIGNER = 37_500
"""The gas cost of each signer of an ECDSA certificate, with EigenLayer's verifier.

The figure does not come from contracts/snapshots/gas.json, which measures the cheaper local verifier.
"""
ECDSA_SEARCH = 470
"""Gas for comparing one ECDSA signer with one member of the operator set. EigenLayer's verifier searches the member
list for each signer.
"""
STORE_HASHES = GasCost(40_338, 0)
"""Cost of a `storeHashesOnly` call, as measured by `hourglass bench gas`."""
SETTLE = GasCost(66_200, 1)
"""The extra gas cost of submitting a result when the phase's fees must also be settled.

The figure comes from `hourglass bench gas`, which measures a submission with and without fees.
"""
PAID_RESULT = GasCost(62_000, 0)
"""The further gas of a result in a template's month, where the fee vault also pays the protocol and ends executions.

The figure comes from `hourglass bench gas`.
"""


def non_signer_gas(new_slot_gas: int, weight_types: int = 1) -> int:
    """Return the gas for one uncached non-signer, given the chain's cost of a new storage slot."""
    # Each further stake weight type takes another storage slot.
    further_gas = max(weight_types - 1, 0) * new_slot_gas
    return NON_SIGNER.gas_at_prices(StoragePrices(new_slot_gas, code_byte=0)) + further_gas


def max_certificate_gas(certificate: AnyCertificate, members: int) -> int:
    """Return the maximum extra gas that verifying a certificate can cost for an operator set of this size.

    A BLS certificate costs gas for each operator that did not sign, at the prices of Ethereum's Amsterdam fork. An
    ECDSA certificate costs gas for each signer.
    """
    if isinstance(certificate, Certificate):
        # Each has the 10 % extra of `NON_SIGNER_LIMIT`.
        counts = (len(witness.operator_info.weights) for witness in certificate.non_signer_witnesses)
        return sum(non_signer_gas(AMSTERDAM.slot, count) * 11 // 10 for count in counts)
    signers = len(certificate.signatures) // ECDSA_SIGNATURE_BYTES
    return signers * (ECDSA_SIGNER + members * ECDSA_SEARCH)


def submission_gas(prices: StoragePrices, starts: int, settles: bool, ecdsa_signers: int = 0) -> int:
    """Return the approximate gas for submitting a result.

    `starts` is the number of phases that the result starts, `settles` is True if fees are distributed, and
    `ecdsa_signers` is the number of ECDSA signers, or 0 for a BLS certificate.
    """
    searched = ecdsa_signers * (ECDSA_SIGNER + ecdsa_signers * ECDSA_SEARCH)
    verified = (
        ECDSA_SUBMIT.gas_at_prices(prices) + searched if ecdsa_signers else SUBMIT.gas_at_prices(prices)
    )
    return verified + starts * START.gas_at_prices(prices) + (SETTLE.gas_at_prices(prices) if settles else 0)


def execution_gas(prices: StoragePrices, roots: int) -> int:
    """Return the approximate gas for starting an execution with `roots` phases that have no dependencies."""
    return EXECUTE.gas_at_prices(prices) + max(0, roots - 1) * START.gas_at_prices(prices)
