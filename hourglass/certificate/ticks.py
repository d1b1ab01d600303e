"""One tick of a CONTINUOUS phase with its quorum, which makes a series provable value by value.

A tick is certified off-chain. Anybody with the operator table can check it, and so can the on-chain verifier:
`certificate` returns a certificate in the contract's format.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.bls.curve import Backend, G1Point, G2Point
from hourglass.bls.signatures import COEFFICIENT_BYTES, verify_all
from hourglass.certificate.certificates import Certificate, NonSignerWitness
from hourglass.certificate.certification import AnyCertificate, AnyTable
from hourglass.certificate.digests import phase_message_hash
from hourglass.certificate.ecdsa import SIGNATURE_BYTES, recover_signers
from hourglass.certificate.ecdsa_table import EcdsaCertificate, EcdsaOperatorTable
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.identifiers import (
    BasisPoints,
    Digest,
    InputsHash,
    MessageHash,
    Round,
    StakeWeight,
    Tick,
)


@dataclass(frozen=True, slots=True)
class CertifiedTick:
    """A tick's value, the quorum's summed signature over it, and who signed."""

    tick: Tick
    round: Round
    value: bytes
    """An encoded `hourglass.workflow.series.TickValue`."""
    signers: bytes
    """A bitmap over the table's indices: operator i is bit i % 8 of byte i // 8. No longer than the table needs."""
    signature: bytes
    """Unchecked. BN254: a G1 point. ECDSA: 65 bytes for each signer, in rising order of their keys' addresses."""


@dataclass(frozen=True, slots=True)
class TickScope:
    """What the signatures of all ticks of one phase attempt have in common."""

    slot: ObservationSlot
    """The slot of the series, tick 0."""
    inputs: InputsHash
    table: AnyTable
    threshold: BasisPoints

    def message_hash(self, one: CertifiedTick) -> MessageHash:
        """The message hash of the tick's certificate."""
        slot = self.slot.at_tick(one.tick).in_round(one.round)
        return phase_message_hash(slot, self.table.operator_set, self.inputs, one.value)

    def digest(self, one: CertifiedTick) -> Digest:
        """The digest that the tick's signers signed."""
        return self.table.digest(self.message_hash(one))


ScopedTick = tuple[CertifiedTick, TickScope]


def bitmap(indices: Sequence[int], size: int) -> bytes:
    """The bitmap of these indices for a table of this size."""
    bits = bytearray((size + 7) // 8)
    for index in indices:
        bits[index // 8] |= 1 << index % 8
    return bytes(bits)


def indices_in(signers: bytes, size: int) -> tuple[int, ...] | None:
    """The indices in a bitmap, rising; None if the bitmap is invalid for a table of this size."""
    if len(signers) != (size + 7) // 8:
        return None
    indices = tuple(i for i in range(len(signers) * 8) if signers[i // 8] >> i % 8 & 1)
    return indices if not indices or indices[-1] < size else None


def has_quorum(one: CertifiedTick, scope: TickScope) -> bool:
    """Did operators with enough stake sign it? The signature is not checked."""
    table = scope.table
    indices = indices_in(one.signers, len(table.operators))
    if not indices:
        return False
    signed = tuple(
        StakeWeight(sum(table.operators[index].weights[column] for index in indices))
        for column in range(len(table.total_weights))
    )
    return quorum_reached(signed, table.total_weights, scope.threshold)


def are_signed(ticks: Sequence[CertifiedTick], scope: TickScope, backend: Backend, entropy: bytes) -> bool:
    """Are all signatures valid? On BN254 one product of pairings checks them all.

    `entropy`: `COEFFICIENT_BYTES` per tick, which the ticks' makers cannot predict. Each tick must have passed
    `has_quorum`. False also for a signature that is not a point.
    """
    return are_all_signed([(one, scope) for one in ticks], backend, entropy)


def are_all_signed(ticks: Sequence[ScopedTick], backend: Backend, entropy: bytes) -> bool:
    """The same for ticks of any phases."""
    if len(entropy) < len(ticks) * COEFFICIENT_BYTES:
        raise ValueError("each tick needs its own entropy")
    entries, keys = [], dict[tuple[G2Point, ...], G2Point]()
    for one, scope in ticks:
        table = scope.table
        if isinstance(table, EcdsaOperatorTable):
            if not _is_signed_by_each(one, scope, table):
                return False
            continue
        indices = indices_in(one.signers, len(table.operators))
        if not indices:
            return False
        try:
            signature = G1Point.from_bytes(one.signature)
        except ValueError:
            return False
        # Most ticks have the same signers.
        signers = tuple(table.operators[index].pubkey_g2 for index in indices)
        if signers not in keys:
            keys[signers] = backend.g2_sum(signers)
        entries.append((keys[signers], scope.digest(one), signature))
    return verify_all(entries, backend, entropy)


def _is_signed_by_each(one: CertifiedTick, scope: TickScope, table: EcdsaOperatorTable) -> bool:
    indices = indices_in(one.signers, len(table.operators))
    if not indices or len(one.signature) != len(indices) * SIGNATURE_BYTES:
        return False
    keys = sorted(table.operators[index].key for index in indices)
    signers = recover_signers(scope.digest(one), one.signature)
    return all(signer == key for signer, key in zip(signers, keys, strict=True))


def certificate(one: CertifiedTick, scope: TickScope, backend: Backend) -> AnyCertificate:
    """The certificate that the on-chain verifier takes for this tick. Raises ValueError for a bad bitmap or point."""
    table = scope.table
    indices = indices_in(one.signers, len(table.operators))
    if not indices:
        raise ValueError("the tick has no signers")
    message_hash = scope.message_hash(one)
    if isinstance(table, EcdsaOperatorTable):
        return EcdsaCertificate(table.reference_timestamp, message_hash, one.signature)
    signers = set(indices)
    return Certificate(
        reference_timestamp=table.reference_timestamp,
        message_hash=message_hash,
        signature=G1Point.from_bytes(one.signature),
        apk=backend.g2_sum([table.operators[index].pubkey_g2 for index in indices]),
        non_signer_witnesses=tuple(
            NonSignerWitness(index, table.proof(index), operator.info)
            for index, operator in enumerate(table.operators)
            if index not in signers
        ),
    )
