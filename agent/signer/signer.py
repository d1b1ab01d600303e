"""Signs with the operator's keys and enforces slashing protection: at most one digest is ever signed per slot.

`EquivocationJudge` convicts an operator of two offences: signing two different results in one slot, and signing
different results in rounds that must share a result (`is_single_result_round`), such as a speculative round and round
0. The signer prevents both:

- It computes every digest itself from the slot and the result. A digest supplied by a caller could stand for any
  message.

- It writes each signature to the journal, with an fsync, before releasing it. A repeated request returns the same
  signature, and a conflicting request is rejected, even after a crash.

- It rejects new attestations for attempts that the journal may have no complete record of (the watermark).

The methods block for an fsync or for a remote key's response, so call them in a thread.
"""

import threading
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field

import structlog

from agent.journal.freshness import compute_startup_watermark
from agent.journal.local_time import LocalTime
from agent.journal.port import SlotJournal
from agent.signer.deferrals import apply_deferrals, covered_until, scope_of
from agent.signer.port import SigningHistory
from agent.signer.unsigned import Deferral, UnsignedAttestation, UnsignedObservation
from hourglass.bls.signatures import BlsSigner, LocalBlsSigner
from hourglass.certificate.digests import (
    SignedObservation,
    certificate_digest,
    ecdsa_certificate_digest,
    message_hash,
    observation_digest,
)
from hourglass.certificate.ecdsa import EcdsaSigner
from hourglass.certificate.observations import ObservationKey
from hourglass.certificate.slots import ObservationSlot, Slot, format_round, is_single_result_round
from hourglass.chain.transactions.account import Account
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    FIRST_SPECULATIVE_ROUND,
    Address,
    ChainTime,
    CurveType,
    Digest,
    OperatorSetId,
)
from messages.types import Attestation, Observation

LOCK_STRIPES = 64
"""Number of locks shared by all signing slots. With twice as many locks as signing threads, a slow remote key rarely
blocks an unrelated slot.
"""


log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class OperatorKeys:
    """All of an operator's signing keys, local or remote."""

    identity: Address | EcdsaSigner
    """The operator's address, or the key of that address if the node holds it."""
    bls: Mapping[OperatorSetId, BlsSigner] = field(default_factory=dict)
    """The key for each BN254 operator set. A key can be registered only once, so each set has its own key."""
    ecdsa: Mapping[OperatorSetId, EcdsaSigner] = field(default_factory=dict)

    @property
    def operator(self) -> Address:
        """The operator's address."""
        return self.identity if isinstance(self.identity, Address) else self.identity.address

    @property
    def account(self) -> EcdsaSigner | None:
        """The key of the operator's address, which then signs observations. None if the account is cold."""
        return None if isinstance(self.identity, Address) else self.identity

    @property
    def public_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """The public keys by operator set and curve: a 64-byte G1 point for BN254, or an address for ECDSA."""
        bls = {
            (operator_set, CurveType.BN254): key.public_key.g1.to_bytes()
            for operator_set, key in self.bls.items()
        }
        return bls | {
            (operator_set, CurveType.ECDSA): bytes(key.address) for operator_set, key in self.ecdsa.items()
        }


@dataclass(slots=True)
class Signer:
    """Signs observations and results for one operator, using the journal to prevent equivocation."""

    journal: SlotJournal
    _keys: OperatorKeys
    clock: Callable[[], float] | None = None
    """Returns the local Unix time. Only simulations and tests may omit it."""
    uptime: Callable[[], tuple[str, int]] = field(default=lambda: ("", 0), compare=False)
    """See `read_uptime`. By default, only `clock` measures a downtime."""
    _restarted_at: LocalTime | None = field(default=None, init=False, compare=False)
    """The local time of the last freshness check. Every gap in the journal ended before it, however old the head was.
    It is not stored, so a wrong clock has no lasting effect.
    """
    _restart_raised_watermark: bool = field(default=False, init=False, compare=False)
    _slot_locks: tuple[threading.Lock, ...] = field(
        default_factory=lambda: tuple(threading.Lock() for _ in range(LOCK_STRIPES)),
        repr=False,
        compare=False,
    )
    """Striped locks that ensure that only one thread at a time signs in a slot."""
    _speculation_locks: tuple[threading.Lock, ...] = field(
        default_factory=lambda: tuple(threading.Lock() for _ in range(LOCK_STRIPES)),
        repr=False,
        compare=False,
    )
    """Striped by execution, so that no speculative signature reaches the journal after a deferral forbids it."""
    _observation_keys: dict[OperatorSetId, ObservationKey] = field(
        default_factory=dict, repr=False, compare=False
    )
    is_remote: bool = field(init=False, repr=False, compare=False)
    """True if any key is held by another process."""

    def __post_init__(self) -> None:
        keys = self._keys
        local = all(isinstance(key, LocalBlsSigner) for key in keys.bls.values()) and all(
            isinstance(key, Account | Address) for key in (keys.identity, *keys.ecdsa.values())
        )
        self.is_remote = not local

    @property
    def operator(self) -> Address:
        """The operator's address."""
        return self._keys.operator

    @property
    def public_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """The public keys by operator set and curve. See `OperatorKeys.public_keys`."""
        return self._keys.public_keys

    @property
    def dates_conflicts(self) -> bool:
        """Always True: this signer applies `conflicts_from` and deferrals."""
        return True

    def fetch_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """Return `public_keys`. A local signer's keys never change."""
        return self.public_keys

    def transaction(self) -> AbstractContextManager[None]:
        """Group this thread's journal writes into one commit. See `SlotJournal.transaction`."""
        return self.journal.transaction()

    def may_have_signed(self, slot: ObservationSlot) -> bool:
        """Return False if the journal definitely has no entry for the slot."""
        return self.journal.may_contain(slot)

    def read_signed_history(self, slot: ObservationSlot) -> SigningHistory:
        """Return the observation and attestations signed in this slot, for resending. Raises SignerError."""
        return SigningHistory(self.journal.observation(slot), self.journal.attestations(slot))

    def check_freshness(self, now: ChainTime, trusted_s: int) -> bool:
        """Check the journal's freshness at startup. If it may be outdated, raise the watermark and return True.

        Attempts that started up to chain time `now` then get no new attestations; journaled attestations are still
        resent. Raises SignerError(JOURNAL_UNAVAILABLE).
        """
        self.journal.record_operator_sets({*self._keys.bls, *self._keys.ecdsa}, ChainTime(now + 1))
        clock = self._read_clock()
        last_clock = self.journal.read_heartbeat_clock()
        local_age_s = 0 if clock is None or last_clock is None else clock.seconds_since(last_clock)
        self._restarted_at = clock
        watermark = compute_startup_watermark(self.journal.last_heartbeat, now, trusted_s, local_age_s)
        self._restart_raised_watermark = watermark is not None
        self.journal.record_heartbeat_time(now, watermark or ChainTime(0), clock)
        return watermark is not None

    def record_heartbeat(self, now: ChainTime) -> None:
        """Record a journal heartbeat at chain time `now`. Raises SignerError(JOURNAL_UNAVAILABLE)."""
        self.journal.record_heartbeat_time(now, ChainTime(0), self._read_clock())

    def _read_clock(self) -> LocalTime | None:
        return None if self.clock is None else LocalTime(int(self.clock()), *self.uptime())

    def _follows_restart(self, time: int, unsigned: UnsignedAttestation | Deferral) -> bool:
        """Return True if `time` is later than the last restart, allowing for a clock that was ahead then."""
        restart = self._restarted_at
        if restart is None or time > restart.unix:
            return True
        now = self._read_clock()
        # The heartbeat may still extrapolate a stale head after the endpoint has caught up.
        head_time = unsigned.head_time if isinstance(unsigned, UnsignedAttestation) else None
        chain_time = max(head_time or 0, self.journal.last_heartbeat or 0)
        return now is not None and time > restart.corrected_unix(now, chain_time)

    def observe(self, unsigned: UnsignedObservation) -> Observation:
        """Sign and journal an observation, or return the slot's earlier observation. Raises SignerError."""
        if unsigned.slot.tick and self.journal.is_pruned(unsigned.slot):
            raise SignerError(
                Reason.BELOW_WATERMARK, "The tick is too old: its entries have been pruned from the journal."
            )
        fields = unsigned.slot, unsigned.operator_set, unsigned.inputs_hash
        signature = self._observation_signer(unsigned).sign(observation_digest(*fields, unsigned.value))
        signed = SignedObservation(self.operator, unsigned.value, signature)
        return self.journal.record_observation(Observation(*fields, signed))

    def _observation_signer(self, unsigned: UnsignedObservation) -> EcdsaSigner | ObservationKey:
        keys = self._keys
        operator_set = unsigned.operator_set
        if keys.account is not None:
            return keys.account
        if unsigned.set_key is None:
            raise SignerError(
                Reason.SIGNER_REFUSED,
                "The agent is of an earlier release, which accepts only observations that are signed with the "
                "account key: upgrade the agent, or set `operator_key` for the signer.",
            )
        if isinstance(unsigned.set_key, Address):
            return _require_key(keys.ecdsa, operator_set, CurveType.ECDSA)
        if operator_set not in self._observation_keys:
            key = _require_key(keys.bls, operator_set, CurveType.BN254)
            self._observation_keys[operator_set] = ObservationKey.derive(key, self.operator, operator_set)
        return self._observation_keys[operator_set]

    def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        """Sign and journal a result, or return the journaled attestation if the same digest was signed before.

        Raises SignerError with one of these reasons:

            WOULD_EQUIVOCATE: Another digest was signed in the slot.
            TICK_SIGNED: Another value was signed for the tick, in any round.
            RESULT_SIGNED: Another result was signed in a round that must share this round's result.
            BELOW_WATERMARK: The journal may lack a conflicting signature.
            NOT_AHEAD, CONDITION_UNMET: The signature would break a deferral.
            JOURNAL_UNAVAILABLE: The signature could not be written to disk.
            KEY_MISSING: The operator has no key for the operator set.
            SIGNER_UNREACHABLE, SIGNER_REFUSED, SIGNER_FALSE: A remote key failed.
        """
        slot = unsigned.slot
        digest = _compute_signing_digest(unsigned)
        entry = self.journal.attestation(slot)
        if entry is None:
            # Rounds that must share a result use the same lock, so they are signed sequentially.
            with (
                self._lock_slot(slot.observation_slot if is_single_result_round(slot) else slot),
                self._lock_speculation(slot, slot.round >= FIRST_SPECULATIVE_ROUND),
            ):
                # Check the journal before signing, so that a conflicting digest never reaches a key, local or remote.
                entry = self.journal.attestation(slot)
                if entry is None:
                    self._check_other_rounds(unsigned)
                    self._check_alarm_has_action(unsigned)
                    # Check this last: another thread may have pruned a row just before the lookups above.
                    self._check_watermark(unsigned, apply_deferrals(unsigned, self.journal))
                    entry = self.journal.record_attestation(digest, self._sign(digest, unsigned))
        if entry.digest != digest:
            self._reject_equivocation(slot, entry.digest, digest)
        return entry.attestation

    def defer(self, deferral: Deferral) -> None:
        """Journal a deferral, unless its scope has one. Raises SignerError(BELOW_WATERMARK | JOURNAL_UNAVAILABLE)."""
        slot = deferral.slot
        scope = scope_of(deferral, deferral.is_speculation)
        with self._lock_slot(slot), self._lock_speculation(slot, deferral.is_speculation):
            # A deferral is never extended: a backup from before the extension would still sign at the first time.
            promised = self.journal.deferred_until(scope)
            self._check_watermark(deferral, max(deferral.conflicts_from or 0, covered_until(promised)))
            if deferral.until and not promised:
                self.journal.record_deferral(scope, deferral.until)

    def _lock_slot(self, slot: ObservationSlot | Slot) -> AbstractContextManager[object]:
        return self._slot_locks[hash(slot) % LOCK_STRIPES]

    def _lock_speculation(
        self, slot: ObservationSlot | Slot, applies: bool
    ) -> AbstractContextManager[object]:
        return self._speculation_locks[hash(slot.execution_id) % LOCK_STRIPES] if applies else nullcontext()

    def _check_alarm_has_action(self, unsigned: UnsignedAttestation) -> None:
        """Raise SignerError(BELOW_WATERMARK) for a tick that could end its stream, but whose action would be refused.

        A short restart is exempt, because it would otherwise blind the stream for a minute.
        """
        if unsigned.stream_began is None or not self._restart_raised_watermark:
            return
        if unsigned.stream_began < self.journal.watermark and not self._follows_restart(
            unsigned.began, unsigned
        ):
            raise SignerError(
                Reason.BELOW_WATERMARK,
                f"The action on an alarm at this tick could have been signed from {unsigned.began}, before the "
                "signer's restart by its own clock. If this lasts over two minutes, check that clock.",
            )

    def _check_watermark(self, unsigned: UnsignedAttestation | Deferral, conflicts_from: int) -> None:
        """Raise SignerError(BELOW_WATERMARK) if the journal may lack a conflicting signature."""
        began: int = unsigned.began
        # The watermarks come from a head block that may have been stale, so a later date must also pass the clock.
        if conflicts_from > began and self._follows_restart(conflicts_from, unsigned):
            began = conflicts_from
        if began < self.journal.watermark:
            raise SignerError(
                Reason.BELOW_WATERMARK,
                f"Signing was possible from {began}, before the journal's watermark {self.journal.watermark}.",
            )
        if began < (since := self.journal.set_watermarks.get(unsigned.operator_set, 0)):
            raise SignerError(
                Reason.BELOW_WATERMARK,
                f"Signing was possible from {began}, but this journal has recorded operator set "
                f"{unsigned.operator_set} only since {since}.",
            )
        if self.journal.is_pruned(unsigned.slot):
            # The attempt was signed before its reported start. A malicious endpoint could have obtained that signature,
            # and could now be trying to obtain a conflicting one.
            raise SignerError(
                Reason.BELOW_WATERMARK,
                "Earlier signatures for this slot may have been pruned from the journal.",
            )

    def _check_other_rounds(self, unsigned: UnsignedAttestation) -> None:
        """Check that the result matches what was signed in other rounds, where the protocol requires a single result.

        Raises SignerError with TICK_SIGNED or RESULT_SIGNED on a conflict.
        """
        slot = unsigned.slot
        if not is_single_result_round(slot):
            return
        for signed in self.journal.attestations(slot.observation_slot):
            if (
                is_single_result_round(signed.slot)
                and signed.inputs_hash == unsigned.inputs_hash
                and signed.reference_timestamp == unsigned.reference_timestamp
                and signed.result != unsigned.result
            ):
                if slot.tick:
                    raise SignerError(
                        Reason.TICK_SIGNED,
                        f"Another value was signed for tick {slot.tick} in round {signed.slot.round}.",
                    )
                detail = f"Another result was signed in {format_round(signed.slot.round)}."
                raise SignerError(Reason.RESULT_SIGNED, detail)

    def _sign(self, digest: Digest, unsigned: UnsignedAttestation) -> Attestation:
        keys = self._keys
        operator_set = unsigned.operator_set
        if unsigned.ecdsa_domain is None:
            signature = _require_key(keys.bls, operator_set, CurveType.BN254).sign(digest).to_bytes()
        else:
            signature = _require_key(keys.ecdsa, operator_set, CurveType.ECDSA).sign(digest)
        return unsigned.with_signature(self.operator, signature)

    def _reject_equivocation(self, slot: Slot, signed: bytes, requested: bytes) -> None:
        where = f"execution 0x{slot.execution_id.hex()}, phase {slot.phase_index}, {format_round(slot.round)}"
        log.error(
            "refused to sign a second digest for one slot",
            reason=Reason.WOULD_EQUIVOCATE.code,
            execution=slot.execution_id.hex(),
            phase=slot.phase_index,
            round=format_round(slot.round),
            signed=signed.hex(),
            asked=requested.hex(),
        )
        raise SignerError(Reason.WOULD_EQUIVOCATE, f"Another digest was already signed for {where}.")

    def __repr__(self) -> str:
        return f"Signer({self.operator})"


def _require_key[Key](
    keys: Mapping[OperatorSetId, Key], operator_set: OperatorSetId, curve: CurveType
) -> Key:
    if operator_set not in keys:
        raise SignerError(
            Reason.KEY_MISSING,
            f"Operator set {operator_set} requires {curve.name} signatures, but the signer has no such key for "
            "this set.",
        )
    return keys[operator_set]


def _compute_signing_digest(unsigned: UnsignedAttestation) -> Digest:
    """Compute the digest that the operator set's certificate verifier expects, for BN254 or ECDSA."""
    timestamp = unsigned.reference_timestamp
    result_message_hash = message_hash(
        unsigned.slot, unsigned.operator_set, unsigned.inputs_hash, unsigned.result
    )
    if unsigned.ecdsa_domain is None:
        return certificate_digest(timestamp, result_message_hash)
    return ecdsa_certificate_digest(unsigned.ecdsa_domain, timestamp, result_message_hash)
