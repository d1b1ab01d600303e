"""Quorum certificates for the ticks of a CONTINUOUS phase, which make each value of a series verifiable.

Ticks are certified off-chain. Anyone with the operator table can verify a tick.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache

from hourglass.bls.curve import Backend, G1Point, G2Point
from hourglass.bls.signatures import COEFFICIENT_BYTES, verify_all
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import phase_message_hash
from hourglass.certificate.ecdsa import SIGNATURE_BYTES, recover_signers
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.phase_certificates import CertifiedTick, decode_bitmap
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import BasisPoints, Digest, InputsHash, MessageHash, StakeWeight, Tick
from hourglass.workflow.limits import ALARM_ABI
from hourglass.workflow.streams.alarms import encode_last_tick
from hourglass.workflow.streams.latest import encode_final_stream_result
from hourglass.workflow.streams.series import TickSchedule, build_series, encode_series


@dataclass(frozen=True, slots=True)
class TickScope:
    """The signing context shared by all ticks of one phase attempt."""

    slot: ObservationSlot
    """The slot of the whole series, which has the tick number 0."""
    inputs: InputsHash
    table: AnyTable
    threshold: BasisPoints

    def message_hash(self, tick: CertifiedTick) -> MessageHash:
        """The message hash of the tick's certificate."""
        slot = self.slot.at_tick(tick.tick).in_round(tick.round)
        return phase_message_hash(slot, self.table.operator_set, self.inputs, tick.value)

    def digest(self, tick: CertifiedTick) -> Digest:
        """The digest that the tick's signers signed."""
        return self.table.digest(self.message_hash(tick))


ScopedTick = tuple[CertifiedTick, TickScope]


def encode_final_result(schedule: TickSchedule, ticks: Sequence[CertifiedTick], last: Tick) -> bytes:
    """Encode the result of a phase that ends at tick `last`, from its well-formed ticks in ascending order."""
    if schedule.until:
        latest = ticks[-1]
        return encode_last_tick(latest.tick, latest.round, latest.value, latest.signers, latest.signature)
    values = {tick.tick: schedule.decode_certified_value(tick.value) for tick in ticks}
    if schedule.keeps_latest:
        return encode_final_stream_result(values, last)
    return encode_series(build_series(values, last))


def decode_alarm_tick(result: bytes) -> CertifiedTick:
    """Return the unverified tick that an alarm contains. Raises ValueError for a result with another layout."""
    return CertifiedTick(*abi.decode(ALARM_ABI, result))


def has_quorum(tick: CertifiedTick, scope: TickScope) -> bool:
    """Return True if the tick's listed signers meet the threshold. The signature is not verified."""
    table = scope.table
    indices = decode_bitmap(tick.signers, len(table.operators))
    if not indices:
        return False
    signed = tuple(
        StakeWeight(sum(table.operators[index].weights[column] for index in indices))
        for column in range(len(table.total_weights))
    )
    return quorum_reached(signed, table.total_weights, scope.threshold)


def verify_tick_signatures(
    ticks: Sequence[CertifiedTick], scope: TickScope, backend: Backend, entropy: bytes
) -> bool:
    """Return True if all of the ticks' signatures are well-formed and valid. BN254 ticks are batch-verified.

    Each tick must have passed `has_quorum`. `entropy` must hold `COEFFICIENT_BYTES` unpredictable bytes per tick.
    """
    return verify_ticks_across_scopes([(tick, scope) for tick in ticks], backend, entropy)


def verify_ticks_across_scopes(ticks: Sequence[ScopedTick], backend: Backend, entropy: bytes) -> bool:
    """Verify signatures like `verify_tick_signatures`, for ticks that may belong to different phases."""
    if len(entropy) < len(ticks) * COEFFICIENT_BYTES:
        raise ValueError("not enough entropy: batch verification needs COEFFICIENT_BYTES bytes per tick")
    entries = []
    for tick, scope in ticks:
        table = scope.table
        if isinstance(table, EcdsaOperatorTable):
            if not _has_valid_ecdsa_signatures(tick, scope, table):
                return False
            continue
        indices = decode_bitmap(tick.signers, len(table.operators))
        if not indices:
            return False
        try:
            signature = G1Point.from_bytes(tick.signature)
        except ValueError:
            return False
        signers = tuple(table.operators[index].pubkey_g2 for index in indices)
        entries.append((_aggregate_key(backend, signers), scope.digest(tick), signature))
    return verify_all(entries, backend, entropy)


@lru_cache(64)  # Most ticks have the same signers.
def _aggregate_key(backend: Backend, signers: tuple[G2Point, ...]) -> G2Point:
    return backend.g2_sum(signers)


def _has_valid_ecdsa_signatures(tick: CertifiedTick, scope: TickScope, table: EcdsaOperatorTable) -> bool:
    indices = decode_bitmap(tick.signers, len(table.operators))
    if not indices or len(tick.signature) != len(indices) * SIGNATURE_BYTES:
        return False
    keys = sorted(table.operators[index].key for index in indices)
    signers = recover_signers(scope.digest(tick), tick.signature)
    return all(signer == key for signer, key in zip(signers, keys, strict=True))
