"""The only one who signs with the operator's keys: one digest per slot, for ever, and only through the journal.

It computes every digest itself, from the slot and the result: a digest handed to it could hide anything. A signature
is journaled, on disk, before it is released; the same request again gives the same signature; another result for the
same slot is refused, after a crash as well. So is a second result in rounds that share one (`shares_result`). These are
the two offences for which `EquivocationJudge` convicts. Its methods block for the time of an fsync, and of a remote
signer's answer: call them in a thread.
"""

import threading
from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field

import structlog

from agent.journal.port import SlotJournal
from agent.journal.trusted_time import watermark_at_start
from agent.signer.port import SignedBefore
from agent.signer.unsigned import UnsignedAttestation, UnsignedObservation
from hourglass.bls.signatures import BlsSigner, LocalBlsSigner
from hourglass.certificate.digests import (
    SignedObservation,
    certificate_digest,
    ecdsa_certificate_digest,
    message_hash,
    observation_digest,
)
from hourglass.certificate.ecdsa import EcdsaSigner
from hourglass.certificate.operator_table import CurveType
from hourglass.certificate.slots import ObservationSlot, Slot, shares_result
from hourglass.chain.calls import Account
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainTime, Digest, OperatorSetId
from hourglass.workflow.speculation import round_name
from messages.types import Attestation, Observation

TURNS = 64
"""Twice as many as threads ever ask at once: a remote key that is slow holds up few other slots."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class OperatorKeys:
    """All that one operator signs with, wherever each key is kept."""

    account: EcdsaSigner
    """Names the operator, and signs its observations."""
    bls: Mapping[OperatorSetId, BlsSigner] = field(default_factory=dict)
    """One for each of its BN254 sets: a key is registered once, so two sets have two keys."""
    ecdsa: Mapping[OperatorSetId, EcdsaSigner] = field(default_factory=dict)
    """One for each of its ECDSA sets."""

    @property
    def public_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """A G1 point's 64 bytes, or a secp256k1 key's address, by set and curve."""
        bls = {(one, CurveType.BN254): key.public_key.g1.to_bytes() for one, key in self.bls.items()}
        return bls | {(one, CurveType.ECDSA): bytes(key.address) for one, key in self.ecdsa.items()}


@dataclass(frozen=True, slots=True)
class Signer:
    """Signs as one operator."""

    journal: SlotJournal
    _keys: OperatorKeys
    _turns: tuple[threading.Lock, ...] = field(
        default_factory=lambda: tuple(threading.Lock() for _ in range(TURNS)), repr=False, compare=False
    )
    """One slot is signed by one thread at a time."""
    waits_for_others: bool = field(init=False, repr=False, compare=False)
    """Is any key in another process?"""

    def __post_init__(self) -> None:
        keys = self._keys
        local = all(isinstance(one, LocalBlsSigner) for one in keys.bls.values()) and all(
            isinstance(one, Account) for one in (keys.account, *keys.ecdsa.values())
        )
        object.__setattr__(self, "waits_for_others", not local)

    @property
    def operator(self) -> Address:
        """Who signs."""
        return self._keys.account.address

    @property
    def public_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """Like `OperatorKeys.public_keys`."""
        return self._keys.public_keys

    def ask_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """They stay the same."""
        return self.public_keys

    def one_commit(self) -> AbstractContextManager[None]:
        """Like `SlotJournal.one_commit`."""
        return self.journal.one_commit()

    def may_recall(self, slot: ObservationSlot) -> bool:
        """Like `SlotJournal.may_have`."""
        return self.journal.may_have(slot)

    def recall(self, slot: ObservationSlot) -> SignedBefore:
        """What was signed in this slot and its rounds, ready to be said again. Raises SignerError."""
        return SignedBefore(self.journal.observation(slot), self.journal.attestations(slot))

    def vouch(self, now: ChainTime, trusted_s: int) -> bool:
        """At the start, at chain time `now`: raise the watermark if the journal can't be trusted; True says so.

        Attempts that have begun are then signed no more, except where it says what was signed. Raises
        SignerError(JOURNAL_UNAVAILABLE).
        """
        watermark = watermark_at_start(self.journal.alive, now, trusted_s)
        self.journal.record_time(now, watermark or ChainTime(0))
        return watermark is not None

    def stay_alive(self, now: ChainTime) -> None:
        """The journal is in use, at chain time `now`. Raises SignerError(JOURNAL_UNAVAILABLE)."""
        self.journal.record_time(now, ChainTime(0))

    def observe(self, unsigned: UnsignedObservation) -> Observation:
        """The signed observation of its slot: of this value, or the one that was made before. Raises SignerError."""
        if unsigned.slot.tick and self.journal.is_past(unsigned.slot):
            raise SignerError(
                Reason.BELOW_WATERMARK, "The tick is so old that this journal has forgotten it."
            )
        about = unsigned.slot, unsigned.operator_set, unsigned.inputs_hash
        signature = self._keys.account.sign(observation_digest(*about, unsigned.value))
        signed = SignedObservation(self.operator, unsigned.value, signature)
        return self.journal.record_observation(Observation(*about, signed))

    def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        """The attestation of its result.

        Raises SignerError(WOULD_EQUIVOCATE) if another digest was signed in its slot, TICK_SIGNED if another value was
        signed for its tick in any round, RESULT_SIGNED if another result was signed in a round that shares its result,
        BELOW_WATERMARK if a digest may have been signed that the journal does not
        know of, JOURNAL_UNAVAILABLE if the signature cannot be put on disk, KEY_MISSING for a set that this operator
        has no key for, and a remote signer's own: SIGNER_UNREACHABLE, SIGNER_REFUSED, SIGNER_FALSE.
        """
        slot, digest = unsigned.slot, _digest(unsigned)
        entry = self.journal.attestation(slot)
        if entry is None:
            # Rounds that share a result are signed one after the other.
            with self._turns[hash(slot.observation_slot if shares_result(slot) else slot) % TURNS]:
                # Asked first, so that no second digest ever reaches a key, least of all one on another machine.
                entry = self.journal.attestation(slot)
                if entry is None:
                    self._check_other_rounds(unsigned)
                    # Last, because pruning in another thread may have removed a row just before it was looked up.
                    self._check_remembered(unsigned)
                    entry = self.journal.record_attestation(digest, self._sign(digest, unsigned))
        if entry.digest != digest:
            self._refuse(slot, entry.digest, digest)
        return entry.attestation

    def _check_remembered(self, unsigned: UnsignedAttestation) -> None:
        """Raise SignerError(BELOW_WATERMARK) if the journal may lack a conflicting signature."""
        if unsigned.began < self.journal.watermark:
            raise SignerError(
                Reason.BELOW_WATERMARK,
                f"It began at {unsigned.began}; this journal vouches from {self.journal.watermark} on.",
            )
        if self.journal.is_past(unsigned.slot):
            # It began later than it was signed in: whoever had that done, by a false endpoint, waits for another one.
            raise SignerError(
                Reason.BELOW_WATERMARK, "What was signed there is so old that this journal has forgotten it."
            )

    def _check_other_rounds(self, unsigned: UnsignedAttestation) -> None:
        """Raise SignerError(TICK_SIGNED | RESULT_SIGNED) if a round that shares this slot's result has another one."""
        slot = unsigned.slot
        if not shares_result(slot):
            return
        for signed in self.journal.attestations(slot.observation_slot):
            if (
                shares_result(signed.slot)
                and signed.inputs_hash == unsigned.inputs_hash
                and signed.reference_timestamp == unsigned.reference_timestamp
                and signed.result != unsigned.result
            ):
                if slot.tick:
                    raise SignerError(Reason.TICK_SIGNED, f"Tick {slot.tick}, in round {signed.slot.round}.")
                detail = f"Another result was signed in {round_name(signed.slot.round)}."
                raise SignerError(Reason.RESULT_SIGNED, detail)

    def _sign(self, digest: Digest, unsigned: UnsignedAttestation) -> Attestation:
        keys, operator_set, with_bls = self._keys, unsigned.operator_set, unsigned.ecdsa_domain is None
        if with_bls and operator_set in keys.bls:
            signature = keys.bls[operator_set].sign(digest).to_bytes()
        elif not with_bls and operator_set in keys.ecdsa:
            signature = keys.ecdsa[operator_set].sign(digest)
        else:
            curve = "BN254" if with_bls else "ECDSA"
            raise SignerError(Reason.KEY_MISSING, f"Operator set {operator_set} signs with {curve} keys.")
        return unsigned.signed(self.operator, signature)

    def _refuse(self, slot: Slot, signed: bytes, asked: bytes) -> None:
        where = f"execution 0x{slot.execution_id.hex()}, phase {slot.phase_index}, {round_name(slot.round)}"
        log.error(
            "refused to sign a second digest for one slot",
            reason=Reason.WOULD_EQUIVOCATE.code,
            execution=slot.execution_id.hex(),
            phase=slot.phase_index,
            round=round_name(slot.round),
            signed=signed.hex(),
            asked=asked.hex(),
        )
        raise SignerError(Reason.WOULD_EQUIVOCATE, f"In {where}.")

    def __repr__(self) -> str:
        return f"Signer({self.operator})"


def _digest(unsigned: UnsignedAttestation) -> Digest:
    """What the operator set's verifier wants signed."""
    timestamp = unsigned.reference_timestamp
    about = message_hash(unsigned.slot, unsigned.operator_set, unsigned.inputs_hash, unsigned.result)
    if unsigned.ecdsa_domain is None:
        return certificate_digest(timestamp, about)
    return ecdsa_certificate_digest(unsigned.ecdsa_domain, timestamp, about)
