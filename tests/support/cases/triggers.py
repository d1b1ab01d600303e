"""Random trigger conditions, facts and trigger data, both valid and corrupted."""

from collections.abc import Sequence
from random import Random

from eth_hash.auto import keccak

from hourglass.certificate.ecdsa import HALF_ORDER, address_of, sign_digest
from hourglass.workflow.conditions.approval_encoding import contract_approval
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    ChainEvent,
    Comparison,
    Condition,
    DataHash,
    DynamicCondition,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    TriggerConditionType,
    TriggerError,
)
from hourglass.workflow.conditions.trigger_encoding import LEAVES, encode, encode_log
from hourglass.workflow.conditions.trigger_rules import ConditionFacts
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address, ChainId, Digest, PhaseIndex

WORD = 32
MIN_INT256, MAX_INT256 = -(2**255), 2**255 - 1
ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
"""The order of secp256k1's group."""
SECRETS = {address_of(bytes([n]) * 32): bytes([n]) * 32 for n in range(1, 8)}
SIGNERS = tuple(sorted(SECRETS))
DEPENDENCIES = (PhaseIndex(0), PhaseIndex(3), PhaseIndex(63))
PREIMAGES = (b"", b"a", b"a longer text than one word of thirty-two bytes has room for")
EMITTERS = (Address(b"\xe1" * 20), Address(b"\xe2" * 20))
TOPICS = (keccak(b"Transfer(address,address,uint256)"), b"\0" * 31 + b"\x01", b"\xff" * WORD)
LEAF_TYPES = tuple(LEAVES)
NUMBERS = (0, 1, 5_000, 2**64 - 1)


def envelope(kind: int, params: bytes) -> bytes:
    """Encode any condition type with any parameters, as `abi.encode` does."""
    return abi.encode(["uint256", "bytes"], [kind, params])


class TriggerCases:
    """Generates cases. The same seed gives the same sequence."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng

    # ── Valid conditions ──────────────────────────────────────────────────────────────────────────────

    def condition(self) -> Condition:
        """Return a valid condition of any type, nested or not."""
        while True:
            condition = self._tree(self.rng.choice((1, 1, 2, 3, 4)))
            try:
                encode(condition)
            except TriggerError:  # too large, which another test covers
                continue
            return condition

    def _tree(self, depth: int) -> Condition:
        if depth == 1:
            return self.leaf(self.rng.choice(LEAF_TYPES))
        width = self.rng.choice((1, 2, 2, 3, 5)) if depth < 4 else 2
        children = tuple(self._tree(self.rng.randint(1, depth - 1)) for _ in range(width))
        return self.rng.choice((AllOf(children), AnyOf(children), Not(children[0])))

    def leaf(self, kind: int) -> Condition:
        """Return a leaf condition of the type with this number in the contract."""
        pick = self.rng.choice
        match TriggerConditionType(kind):
            case TriggerConditionType.PRICE_THRESHOLD:
                return PriceThreshold(pick((*NUMBERS, MAX_INT256)), pick((True, False)))
            case TriggerConditionType.TIME_THRESHOLD:
                return TimeThreshold(pick((*NUMBERS, 2**256 - 1)))
            case TriggerConditionType.DATA_HASH:
                return DataHash(keccak(pick(PREIMAGES)))
            case TriggerConditionType.MULTI_SIG:
                signers = tuple(self.rng.sample(SIGNERS[:-1], self.rng.randint(1, len(SIGNERS) - 1)))
                return MultiSig(signers, self.rng.randint(1, len(signers)))
            case TriggerConditionType.ORACLE_VALUE:
                return OracleValue(
                    pick((*NUMBERS, MAX_INT256)), pick((*NUMBERS, MAX_INT256, 2**255, 2**256 - 1))
                )
            case TriggerConditionType.BLOCK_THRESHOLD:
                return BlockThreshold(pick((*NUMBERS, 2**256 - 1)))
            case TriggerConditionType.RESULT_COMPARE:
                return ResultCompare(pick(DEPENDENCIES), pick(tuple(Comparison)), self.value(0))
            case TriggerConditionType.CHAIN_EVENT:
                later = [pick((*TOPICS, bytes(WORD))) for _ in range(self.rng.randrange(4))]
                event = ChainEvent(pick(EMITTERS), (TOPICS[0], *later))
                return pick((event, event, self.delivery(), DynamicCondition()))
            case TriggerConditionType.NONE:
                return Always()
            case unknown:
                raise NotImplementedError(f"{unknown.name} has no generator: add a case.")

    def delivery(self) -> ResultDelivered:
        """Return a delivery condition for the source chain or a destination chain."""
        chain_id = self.rng.choice((None, 1, 8_453, 2**64 - 1))
        return ResultDelivered(self.rng.choice(DEPENDENCIES), None if chain_id is None else ChainId(chain_id))

    def facts(self) -> ConditionFacts:
        """Return the chain state against which a condition is evaluated."""
        results = [self.rng.choice((self.word(0), self.word(0), b"", bytes(33))) for _ in DEPENDENCIES]
        return ConditionFacts(
            timestamp=self.rng.choice(NUMBERS),
            block_number=self.rng.choice(NUMBERS),
            approval_digest=Digest(keccak(bytes([self.rng.randrange(2)]))),
            dependencies=DEPENDENCIES,
            results=tuple(results),
            present=tuple(self.rng.random() < 0.8 for _ in DEPENDENCIES),
        )

    # ── Trigger data ──────────────────────────────────────────────────────────────────────────────────

    def data(self, condition: Condition, facts: ConditionFacts) -> bytes:
        """Return trigger data at or next to the condition's limit. It is occasionally empty or malformed."""
        match condition:
            case AllOf(children) | AnyOf(children):
                parts = [self.data(child, facts) for child in children]
                return abi.encode(["bytes[]"], [parts if self._usually() else [*parts, b""]])
            case Not(child):
                return self.data(child, facts)
            case DataHash():
                return self.rng.choice(PREIMAGES)
            case PriceThreshold(limit) | OracleValue(limit):
                data = self.word(self.rng.choice((limit, self._edge_of(condition))))
            case MultiSig():
                data = self.approvals(condition, facts)
            case ChainEvent():
                data = self.log(condition)
            case ResultDelivered() | DynamicCondition():
                data = self.log(condition.event)
            case _:
                return self.rng.choice((b"", b"anything"))
        return self.rng.choice((b"", self.corrupted(data))) if not self._usually() else data

    def _edge_of(self, condition: PriceThreshold | OracleValue) -> int:
        if isinstance(condition, PriceThreshold):
            return condition.threshold
        return condition.expected + self.rng.choice((-1, 1)) * condition.tolerance

    def value(self, near: int) -> int:
        """Return an int256 that is often close to `near`."""
        value = self.rng.choice((near, near, near, MIN_INT256, MAX_INT256, 0)) + self.rng.choice((-1, 0, 1))
        return min(max(value, MIN_INT256), MAX_INT256)

    def word(self, near: int) -> bytes:
        """Return the ABI encoding of `value(near)`."""
        return abi.encode(["int256"], [self.value(near)])

    def approvals(self, condition: MultiSig, facts: ConditionFacts) -> bytes:
        """Return approvals that are mostly sufficient and sorted, and occasionally contain an invalid signature."""
        count = min(len(condition.signers), max(0, condition.required + self.rng.choice((-1, 0, 0, 1))))
        signers = sorted(self.rng.sample(condition.signers, count))
        if self.rng.random() < 0.1:
            signers.append(SIGNERS[-1])
        if self.rng.random() < 0.1:
            signers.reverse()
        if self.rng.random() < 0.05:
            signers += signers[-1:]
        signatures = [sign_digest(SECRETS[signer], facts.approval_digest) for signer in signers]
        if signatures and self.rng.random() < 0.3:
            at = self.rng.randrange(len(signatures))
            signatures[at] = self.rng.choice(bad_signatures(signatures[at]))
        elif signatures and self.rng.random() < 0.3:
            # As a hardware wallet writes it, or in the form for contract accounts, which a key cannot use.
            first = signatures[0]
            forms = first[:-1] + bytes([first[-1] - 27]), contract_approval(signers[0], first)
            signatures[0] = self.rng.choice(forms)
        return abi.encode(["bytes[]"], [signatures])

    def log(self, condition: ChainEvent) -> bytes:
        """Return a log that mostly matches, and sometimes has extra topics or lacks one."""
        topics = [self.rng.choice(TOPICS) if not any(topic) else topic for topic in condition.topics]
        topics += self.rng.choices(TOPICS, k=self.rng.randrange(5 - len(topics)))
        if self.rng.random() < 0.1:
            topics.pop()
        if topics and self.rng.random() < 0.2:
            topics[self.rng.randrange(len(topics))] = self.rng.choice(TOPICS)
        if self.rng.random() < 0.03:
            topics = [TOPICS[0]] * 5
        emitter = condition.emitter if self.rng.random() < 0.8 else self.rng.choice(EMITTERS)
        return encode_log(emitter, topics, self.rng.randbytes(self.rng.choice((0, 1, 32, 40))))

    def _usually(self) -> bool:
        return self.rng.random() < 0.9

    # ── Invalid input ─────────────────────────────────────────────────────────────────────────────────

    def invalid_condition(self) -> bytes:
        """Return an ABI-encoded condition that usually breaks a rule at some depth."""
        pick = self.rng.choice
        address = Address(b"\xad" * 20)
        encoded = pick(
            (
                lambda: envelope(0, b""),
                lambda: envelope(pick((12, 13, 255, 256)), b""),
                lambda: envelope(
                    pick((1, 5)), abi.encode(["uint256"] * 2, [pick((0, MAX_INT256, MAX_INT256 + 1)), 1])
                ),
                lambda: envelope(1, abi.encode(["uint256"] * 2, [5, pick((0, 1, 2))])),
                lambda: _multi_sig([SIGNERS[n % 7] for n in range(pick((1, 7, 8)))], pick((0, 1, 7, 8))),
                lambda: _multi_sig([_address(n) for n in range(1, pick((0, 1, 32, 33)) + 1)], pick((1, 33))),
                lambda: _multi_sig([address, Address(bytes(20)), address], 1),
                lambda: envelope(
                    7,
                    abi.encode(["uint256", "uint256", "int256"], [pick((0, 1, 2**32)), pick((5, 6, 256)), 0]),
                ),
                lambda: envelope(
                    8, abi.encode(["address", "bytes32[]"], [address, [TOPICS[0]] * pick((0, 4, 5))])
                ),
                lambda: envelope(8, abi.encode(["address", "bytes32[]"], [address, [bytes(WORD)]])),
                lambda: envelope(
                    pick((9, 10)), abi.encode(["bytes[]"], [[envelope(0, b"")] * pick((0, 8, 9))])
                ),
                lambda: envelope(9, abi.encode(["bytes[]"], [[_nots(2)] * 5 + [b""] * pick((0, 1))])),
                lambda: envelope(2, bytes(pick((0, 31, 32, 64)))),
                lambda: envelope(pick((0, 3, 6)), bytes(pick((0, 31, 32, 33)))),
                lambda: envelope(11, b""),
            )
        )()
        for _ in range(pick((0, 0, 1, 2, 3, 4))):
            encoded = pick((envelope(11, encoded), envelope(9, abi.encode(["bytes[]"], [[encoded]]))))
        return encoded + bytes(pick((0, 0, 0, 0, 0, 0, 0, 2_048)))

    def corrupted(self, data: bytes) -> bytes:
        """Return `data` with one random corruption. The result is occasionally still well-formed."""
        if not data:
            return self.rng.randbytes(self.rng.choice((1, WORD, 3 * WORD)))
        at = self.rng.randrange(len(data))
        word = at - at % WORD
        number = int.from_bytes(data[word : word + WORD], "big")
        edges = (
            0,
            1,
            WORD,
            number + 1,
            number + WORD,
            number - WORD,
            number - 1,
            2**256 - 1,
            2**255,
            len(data),
        )
        other = (self.rng.choice(edges) % 2**256).to_bytes(WORD, "big")
        return self.rng.choice(
            (
                data[:at] + bytes([data[at] ^ (1 << self.rng.randrange(8))]) + data[at + 1 :],
                data[:word] + other + data[word + WORD :],
                data[:word] + other + data[word + WORD :],
                data[:word] + other + data[word:],
                data[:word] + data[word + WORD :],
                data[:at],
                data + bytes(self.rng.choice((1, WORD))),
                self.rng.randbytes(len(data)),
            )
        )


def bad_signatures(signature: bytes) -> Sequence[bytes]:
    """Return the invalid forms of a signature, and one form that recovers to another address."""
    r, s, v = signature[:WORD], int.from_bytes(signature[WORD:-1], "big"), signature[-1]
    assert s <= HALF_ORDER
    flipped = (ORDER - s).to_bytes(WORD, "big") + bytes([55 - v])
    return (
        r + flipped,
        signature[:-1] + bytes([28 - v]),
        signature[:-1] + bytes([v + 2]),
        signature[:-1] + bytes([55 - v]),
        bytes(WORD) + signature[WORD:],
        r + bytes(WORD) + bytes([v]),
        ORDER.to_bytes(WORD, "big") + signature[WORD:],
        b"\xff" * WORD + signature[WORD:],
        bytes(64) + b"\x1b",
        signature[:-1],
        signature + b"\0",
    )


def _address(number: int) -> Address:
    return Address(number.to_bytes(20, "big"))


def _multi_sig(signers: Sequence[Address], required: int) -> bytes:
    return envelope(4, abi.encode(["address[]", "uint256"], [list(signers), required]))


def _nots(depth: int) -> bytes:
    encoded = envelope(0, b"")
    for _ in range(depth):
        encoded = envelope(11, encoded)
    return encoded
