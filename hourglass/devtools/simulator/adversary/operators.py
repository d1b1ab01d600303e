"""Byzantine operators: production agents whose outgoing messages are tampered with."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from enum import Enum
from hashlib import sha256
from random import Random

from hourglass.bls.curve import G1Point, hash_to_g1
from hourglass.bls.signatures import default_backend
from hourglass.devtools.simulator.adversary.coalition import (
    Coalition,
    Outgoing,
    corrupt_result,
    encode_outgoing,
)
from hourglass.devtools.simulator.adversary.keyed import FALSE_VALUES, falsify_keyed_observation
from hourglass.workflow.encoding import abi
from messages.fields import BLS_SIGNATURE_BYTES
from messages.types import (
    Attestation,
    Observation,
)
from messages.wire import MAX_MESSAGE_BYTES, Message, decode

FLOOD_SIZE = 12
"""The number of messages that a Byzantine operator sends when it floods the bus."""


class Tactic(Enum):
    """Ways to tamper with a message: schema-driven mutations, timing, collusion and invalid bytes."""

    HONEST = "send the message unchanged"
    SILENT = "send nothing"
    MUTATE = "send a mutated message instead"
    EQUIVOCATE = "send both the message and a mutated copy"
    COLLUDE = "sign the same wrong value as the other Byzantine operators"
    CANCEL = "shift the signature by a point that another Byzantine operator subtracts"
    FLOOD = "send many validly signed values"
    DELAY = "hold the message until the next message is sent"
    GARBAGE = "send random bytes"
    OVERSIZE = "send the largest message that the bus accepts"


TACTICS = (*Tactic, *[Tactic.MUTATE] * 5, *[Tactic.EQUIVOCATE] * 2)


@dataclass(slots=True)
class ByzantineOperator:
    """Tampers with the outgoing messages of one agent."""

    index: int
    coalition: Coalition
    random: Random
    trace: Callable[[str], None]
    _delayed: deque[tuple[str, bytes]] = field(default_factory=deque)

    def tamper_with_message(self, subject: str, data: bytes) -> Outgoing:
        """Return the messages to publish in place of the agent's message."""
        late = [self._delayed.popleft() for _ in range(len(self._delayed))]
        self.coalition.record_message(data)
        tactic = self.random.choice(TACTICS)
        self.trace(tactic.name)
        return late + self._apply_tactic(tactic, subject, data)

    def _apply_tactic(self, tactic: Tactic, subject: str, data: bytes) -> Outgoing:
        match tactic, decode(data):
            case Tactic.SILENT, _:
                return []
            case ((Tactic.MUTATE | Tactic.EQUIVOCATE), _):
                mutated, plays = self.coalition.mutate_message(subject, data)
                self.trace(", ".join(map(str, plays)))
                return mutated if tactic is Tactic.MUTATE else [(subject, data), *mutated]
            case Tactic.COLLUDE, Attestation(values=bytes()) as signed:
                return encode_outgoing(replace(signed, values=FALSE_VALUES))
            case Tactic.COLLUDE, Attestation() as signed:
                return encode_outgoing(self._replace_value(signed, corrupt_result(signed.result)))
            case Tactic.COLLUDE, Observation() as observed:
                value = observed.observation.value
                # Unless the stream is keyed, the last word is the value, also in a tick's observation.
                false = falsify_keyed_observation(value, self.random) or value[:-32] + _encode_word(10**30)
                return encode_outgoing(self._replace_value(observed, false))
            case Tactic.CANCEL, Attestation() as signed if len(signed.signature) == BLS_SIGNATURE_BYTES:
                return encode_outgoing(self._shift_signature(signed))
            case Tactic.FLOOD, (Attestation() | Observation()) as response:
                return encode_outgoing(
                    *(self._replace_value(response, _encode_word(number)) for number in range(FLOOD_SIZE))
                )
            case Tactic.DELAY, _:
                self._delayed.append((subject, data))
                return []
            case Tactic.GARBAGE, _:
                return [(subject, self.random.randbytes(40))]
            case Tactic.OVERSIZE, _:
                return [(subject, bytes(MAX_MESSAGE_BYTES))]
            case _:
                return [(subject, data)]

    def _replace_value(self, response: Attestation | Observation, value: bytes) -> Message:
        if isinstance(response, Attestation):
            return self.coalition.re_sign_message(replace(response, result=value))
        return self.coalition.re_sign_message(
            replace(response, observation=replace(response.observation, value=value))
        )

    def _shift_signature(self, signed: Attestation) -> Attestation:
        """Corrupt an attestation's BLS signature by adding or subtracting a fixed curve point.

        Half of the operators add the point, and the other half subtract it. Each signature is then invalid, but a pair
        of opposite errors cancels out in an aggregate signature.
        """
        point = hash_to_g1(sha256(repr(tuple(signed.slot)).encode()).digest())
        shift = point if self.index % 2 else -point
        moved = default_backend().g1_sum([G1Point.from_bytes(signed.signature), shift])
        return replace(signed, signature=moved.to_bytes())


def _encode_word(number: int) -> bytes:
    return abi.encode(["uint256"], [number])
