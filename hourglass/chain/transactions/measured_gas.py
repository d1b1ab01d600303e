"""What calls cost that can't be simulated before operators have signed: figures measured on the contract. Pure.

They are a guide, for a result of 32 bytes that everybody signed. Each operator that did not sign and was never seen
before costs `NON_SIGNER` more, and long results cost their bytes.

Each figure is the gas where a new storage slot has its usual price, as in contracts/snapshots/gas.json, and how many
slots are new, as `hourglass bench gas` counts them.
"""

from typing import NamedTuple

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate
from hourglass.chain.transactions.storage_costs import AMSTERDAM, StoragePrices


class Cost(NamedTuple):
    """What a call takes, or a part of one."""

    gas: int
    new_slots: int

    def at(self, prices: StoragePrices) -> int:
        """The gas on a chain with these prices."""
        return prices.gas(self.gas, self.new_slots)


EXECUTE = Cost(135_947, 2)
""""executeWorkflow, one root phase, no payload"."""
SUBMIT = Cost(247_778, 1)
""""submitPhaseResult, last phase, all signed"."""
START = Cost(41_468, 1)
"""Each phase that a submission starts, or an execution beyond its first: "submitPhaseResult, starts 63 others" less
SUBMIT, by 63."""
NON_SIGNER = Cost(104_738, 4)
""""submitPhaseResult, last phase, one new non-signer" less SUBMIT."""
NON_SIGNER_LIMIT = NON_SIGNER.at(AMSTERDAM) * 11 // 10
"""Enough for a new non-signer on every chain. The tenth is for the longer Merkle proofs of large tables."""
ECDSA_SIGNATURE_BYTES = 65
ECDSA_SUBMIT = Cost(95_188, 1)
"""SUBMIT of an operator set with ECDSA keys, but for its signers."""
ECDSA_SIGNER = 37_500
"""Each of them. Not from contracts/snapshots/gas.json: EigenLayer's verifier takes more than a local network's."""
ECDSA_SEARCH = 470
"""Each of them, times all members: EigenLayer's verifier looks for every signer among all members."""
STORE_HASHES = Cost(40_338, 0)
""""storeHashesOnly" of `hourglass bench gas`."""
SETTLE = Cost(66_200, 1)
"""The fee vault's part: "submitPhaseResult, a hash, with fees" of `hourglass bench gas`, less the same without fees."""


def non_signer_gas(new_slot_gas: int) -> int:
    """The gas for an operator that did not sign and was never seen before, where a new storage slot costs so much."""
    return NON_SIGNER.at(StoragePrices(new_slot_gas, code_byte=0))


def certificate_allowance(certificate: AnyCertificate, members: int) -> int:
    """Return the most gas that a verifier takes for the parts of a certificate that grow with the operator set.

    These are a BLS certificate's non-signers, at the Amsterdam fork's prices, or an ECDSA certificate's signers.
    """
    if isinstance(certificate, Certificate):
        return len(certificate.non_signer_witnesses) * NON_SIGNER_LIMIT
    signers = len(certificate.signatures) // ECDSA_SIGNATURE_BYTES
    return signers * (ECDSA_SIGNER + members * ECDSA_SEARCH)


def submission_gas(prices: StoragePrices, starts: int, settles: bool, ecdsa_signers: int = 0) -> int:
    """The gas for a result that starts so many other phases, its fee shared out or not, signed by so many ECDSA keys;
    0: by BLS keys."""
    searched = ecdsa_signers * (ECDSA_SIGNER + ecdsa_signers * ECDSA_SEARCH)
    verified = ECDSA_SUBMIT.at(prices) + searched if ecdsa_signers else SUBMIT.at(prices)
    return verified + starts * START.at(prices) + (SETTLE.at(prices) if settles else 0)


def execution_gas(prices: StoragePrices, roots: int) -> int:
    """The gas for an execution with so many phases that wait for none."""
    return EXECUTE.at(prices) + max(0, roots - 1) * START.at(prices)
