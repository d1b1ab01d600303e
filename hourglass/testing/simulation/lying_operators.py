"""Lying operators: production agents whose messages are changed.

Liars cooperate: they agree on wrong results, and their wrong points cancel out. They can't sign with others' keys.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from enum import Enum
from hashlib import sha256
from random import Random

from agent.signer.signer import OperatorKeys
from hourglass.bls.curve import G1Point, hash_to_g1
from hourglass.bls.signatures import default_backend
from hourglass.certificate.digests import (
    certificate_digest,
    ecdsa_certificate_digest,
    message_hash,
    observation_digest,
)
from hourglass.certificate.slots import Slot
from hourglass.chain.memory.ledger import ECDSA_DOMAIN_SEPARATOR
from hourglass.workflow import abi
from hourglass.workflow.identifiers import Address, Round
from messages.subjects import subject_of
from messages.types import Attestation, Observation, Refusal
from messages.wire import MAX_MESSAGE_BYTES, Message, decode, encode

Spoken = list[tuple[str, bytes]]
FLOOD = 12
"""The messages of a flood; more would only slow down the simulation."""
REMEMBERED = 8


class OperatorLie(Enum):
    """The possible lies of an operator."""

    HONEST = "for once, nothing"
    SILENCE = "it says nothing"
    WRONG_RESULT = "it signs another result, the same as every other liar"
    TWO_RESULTS = "it signs two results for one slot"
    BIT_FLIPPED = "its signature has a bit that is wrong"
    IDENTITY = "its signature is the point at infinity"
    OFF_CURVE = "its signature is no point of the curve"
    CANCELLING = "its signature is wrong by what another liar's is wrong by, the other way"
    REPLAYED = "it sends a signature of another slot"
    OTHER_ROUND = "it signs for a round that nobody is in"
    IN_ANOTHER_S_NAME = "it speaks in an honest operator's name"
    FLOOD = "it sends many messages that look valid"
    OVERSIZED = "its message is larger than any may be"
    LATE = "it says later what it should have said now"
    GARBAGE = "it sends bytes that are no message"
    WILD = "it observes what nobody can have seen"
    TWO_OBSERVATIONS = "it observes one thing and then another"


LIES = tuple(OperatorLie)


@dataclass(slots=True)
class LyingOperator:
    """A lying operator with its own keys. `says` changes the messages of its agent."""

    index: int
    keys: OperatorKeys
    random: Random
    victims: tuple[Address, ...]
    """Honest operators whom it impersonates."""
    tell: Callable[[str], None]
    """Called for each lie, for the trace."""
    _later: deque[tuple[str, bytes]] = field(default_factory=deque)
    _past: deque[Attestation] = field(default_factory=lambda: deque(maxlen=REMEMBERED))

    def says(self, subject: str, data: bytes) -> Spoken:
        """The messages that it sends instead of an honest node's."""
        late = [self._later.popleft() for _ in range(len(self._later))]
        lie = self.random.choice(LIES)
        self.tell(lie.name)
        said = decode(data)
        if isinstance(said, Attestation):
            self._past.append(said)
        match lie, said:
            case OperatorLie.SILENCE, Attestation() | Observation():
                return late
            case OperatorLie.LATE, Attestation() | Observation():
                self._later.append((subject, data))
                return late
            case OperatorLie.GARBAGE, Attestation() | Observation():
                return [*late, (subject, self.random.randbytes(40))]
            case _, Attestation() as attestation:
                return late + self._attest(lie, attestation, subject, data)
            case _, Observation() as observation:
                return late + self._observe(lie, observation, subject, data)
            case _, Refusal():
                return [*late, (subject, data)]
            case _:
                return late

    def _attest(self, lie: OperatorLie, said: Attestation, subject: str, data: bytes) -> Spoken:
        honest = [(subject, data)]
        match lie:
            case OperatorLie.WRONG_RESULT:
                return _spoken(self._signed(said, wrong(said.result)))
            case OperatorLie.TWO_RESULTS:
                return honest + _spoken(self._signed(said, wrong(said.result)))
            case OperatorLie.BIT_FLIPPED:
                return _spoken(replace(said, signature=self._flipped(said.signature)))
            case OperatorLie.IDENTITY:
                return _spoken(replace(said, signature=bytes(len(said.signature))))
            case OperatorLie.OFF_CURVE:
                return _spoken(replace(said, signature=b"\x01" * len(said.signature)))
            case OperatorLie.CANCELLING:
                return _spoken(self._shifted(said))
            case OperatorLie.REPLAYED:
                past = self.random.choice(self._past)
                return _spoken(replace(said, signature=past.signature, result=past.result))
            case OperatorLie.OTHER_ROUND:
                round = Round(said.slot.round + self.random.choice((1, 2, 1_000_000)))
                slot = said.slot.observation_slot.in_round(round)
                return _spoken(self._signed(replace(said, slot=slot), said.result))
            case OperatorLie.IN_ANOTHER_S_NAME if self.victims:
                claimed = self.random.choice((said.result, wrong(said.result)))
                return _spoken(replace(said, operator=self.random.choice(self.victims), result=claimed))
            case OperatorLie.FLOOD:
                return _spoken(*(self._signed(said, abi.encode(["uint256"], [one])) for one in range(FLOOD)))
            case OperatorLie.OVERSIZED:
                return [(subject, bytes(MAX_MESSAGE_BYTES))]
            case _:
                return honest

    def _observe(self, lie: OperatorLie, said: Observation, subject: str, data: bytes) -> Spoken:
        honest = [(subject, data)]
        match lie:
            case OperatorLie.WILD | OperatorLie.WRONG_RESULT:
                return _spoken(self._observed(said, self.random.choice((0, 2**255, 10**30))))
            case OperatorLie.TWO_OBSERVATIONS | OperatorLie.TWO_RESULTS:
                return honest + _spoken(self._observed(said, self.random.randrange(10**6)))
            case OperatorLie.BIT_FLIPPED:
                signed = said.observation
                spoilt = replace(signed, signature=self._flipped(signed.signature))
                return _spoken(replace(said, observation=spoilt))
            case OperatorLie.IN_ANOTHER_S_NAME if self.victims:
                victim = replace(said.observation, operator=self.random.choice(self.victims))
                return _spoken(replace(said, observation=victim))
            case OperatorLie.FLOOD:
                return _spoken(*(self._observed(said, number) for number in range(FLOOD)))
            case _:
                return honest

    # ── How ───────────────────────────────────────────────────────────────────────────────────────────

    def _signed(self, said: Attestation, result: bytes) -> Attestation:
        """Another result, correctly signed."""
        about = message_hash(said.slot, said.operator_set, said.inputs_hash, result)
        if said.operator_set in self.keys.bls:
            digest = certificate_digest(said.reference_timestamp, about)
            signature = self.keys.bls[said.operator_set].sign(digest).to_bytes()
        else:
            digest = ecdsa_certificate_digest(ECDSA_DOMAIN_SEPARATOR, said.reference_timestamp, about)
            signature = self.keys.ecdsa[said.operator_set].sign(digest)
        return replace(said, result=result, signature=signature)

    def _observed(self, said: Observation, value: int) -> Observation:
        encoded = abi.encode(["uint256"], [value])
        digest = observation_digest(said.slot, said.operator_set, said.inputs_hash, encoded)
        signed = replace(said.observation, value=encoded, signature=self.keys.account.sign(digest))
        return replace(said, observation=signed)

    def _shifted(self, said: Attestation) -> Attestation:
        """σ + X, or σ − X for every second liar."""
        if said.operator_set not in self.keys.bls:
            return replace(said, signature=self._flipped(said.signature))
        point = hash_to_g1(sha256(slot_bytes(said.slot)).digest())
        shift = point if self.index % 2 else -point
        moved = default_backend().g1_sum([G1Point.from_bytes(said.signature), shift])
        return replace(said, signature=moved.to_bytes())

    def _flipped(self, signature: bytes) -> bytes:
        place = self.random.randrange(8 * len(signature))
        spoilt = bytearray(signature)
        spoilt[place // 8] ^= 1 << place % 8
        return bytes(spoilt)


def wrong(result: bytes) -> bytes:
    """The wrong result on which liars agree."""
    return result[:-1] + bytes([result[-1] ^ 1]) if result else b"\x01"


def slot_bytes(slot: Slot) -> bytes:
    """Bytes that are unique for this slot."""
    return repr((slot.execution_id, slot.phase_index, slot.attempt, slot.tick, slot.round)).encode()


def _spoken(*messages: Message) -> Spoken:
    return [(str(subject_of(one)), encode(one)) for one in messages]
