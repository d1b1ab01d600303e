"""Generates operator tables and certificates, valid and mutated, and compares two verifiers on them."""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from support.chain.own_verifiers import (
    BACKEND,
    LIFETIME_S,
    Verifier,
    build_table,
    build_verify_call,
    certify_by,
)

from hourglass.bls.curve import G1_GENERATOR, G2_GENERATOR, G1Point, G2Point
from hourglass.certificate.certificates import Certificate, NonSignerWitness
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.ecdsa import SIGNATURE_BYTES, address_of, sign_digest
from hourglass.certificate.ecdsa_table import EcdsaCertificate
from hourglass.certificate.operator_table import OperatorInfo, OperatorTable
from hourglass.localnet.deployment import LOCAL_AVS
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    CurveType,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

FIELD_ORDER = 0x30644E72E131A029B85045B68181585D97816A916871CA8D3C208C16D87CFD47
SECP256K1_ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
VALID = {"valid", "valid in the last second", "trailing bytes"}
MAY_BE_STRICTER = {"nobody signs", "top bit of a word", "small word", "flipped bit"}
"""The mutations that only the reference may accept. The last three can give another encoding of a valid certificate."""
NO_G1, NO_G2 = G1Point(0, 0), G2Point(0, 0, 0, 0)

Publish = Callable[[OperatorSetId, dict[bytes, int]], Awaitable[ReferenceTimestamp]]
"""Stores a table in the reference verifier, given each operator's secret and weight."""


@dataclass(frozen=True, slots=True)
class Case:
    """A `verifyCertificate` call, and the table's age at which it is made."""

    name: str
    calldata: bytes
    age_s: int = 0


def generate_members(random: Random, size: int) -> dict[bytes, int]:
    """Return secrets with weights of every magnitude that a row can hold."""
    weights = 1, 2**128 - 1, *(random.randrange(1, 2**bits) for bits in (8, 64, 80, 128))
    return {random.randbytes(31).rjust(32, b"\0"): random.choice(weights) for _ in range(size)}


def generate_cases(random: Random, table: AnyTable, signers: Sequence[bytes]) -> Iterator[Case]:
    """Yield one valid certificate by the signers with these secrets, and each mutation of it."""
    message = MessageHash(random.randbytes(32))
    valid = certify_by(table, message, signers)
    operator_set, is_ecdsa = table.operator_set, isinstance(valid, EcdsaCertificate)
    call = build_verify_call(operator_set, valid.encode(), is_ecdsa=is_ecdsa)
    yield Case("valid", call, random.randrange(LIFETIME_S))
    yield Case("valid in the last second", call, LIFETIME_S)
    yield Case("expired", call, LIFETIME_S + 1)
    other_set = OperatorSetId(operator_set.avs, operator_set.number - 1)
    yield Case("other set", build_verify_call(other_set, valid.encode(), is_ecdsa=is_ecdsa))
    yield from _mutate_encoding(random, call)

    unknown = replace(table, reference_timestamp=ReferenceTimestamp(table.reference_timestamp - 1))
    mutants: dict[str, Certificate | EcdsaCertificate] = {
        "other message": replace(valid, message_hash=MessageHash(random.randbytes(32))),
        "unknown table": certify_by(unknown, message, signers),
    }
    if isinstance(valid, EcdsaCertificate):
        outsider = sign_digest(b"\x07" * 32, table.digest(message))
        is_lower = [address_of(secret) < address_of(b"\x07" * 32) for secret in signers]
        for name, signatures in _mutate_signatures(random, valid.signatures, outsider, sum(is_lower)):
            mutants[name] = replace(valid, signatures=signatures)
    else:
        assert isinstance(table, OperatorTable)
        mutants |= _mutate_points(valid, table)
        for name, witnesses in _mutate_witnesses(random, list(valid.non_signer_witnesses), table):
            mutants[name] = replace(valid, non_signer_witnesses=tuple(witnesses))
    for name, mutant in mutants.items():
        yield Case(name, build_verify_call(operator_set, mutant.encode(), is_ecdsa=is_ecdsa))


def _flip_bit(random: Random, data: bytes) -> bytes:
    return (int.from_bytes(data) ^ 1 << random.randrange(8 * len(data))).to_bytes(len(data))


def _mutate_encoding(random: Random, call: bytes) -> Iterator[Case]:
    selector, arguments = call[:4], call[4:]
    yield Case("trailing bytes", call + random.randbytes(random.randint(1, 64)))
    yield Case("truncated", call[: -random.randint(1, 96)])
    yield Case("flipped bit", selector + _flip_bit(random, arguments))
    # Offsets, lengths and indices are the words with small values.
    words = [int.from_bytes(arguments[at : at + WORD_BYTES]) for at in range(0, len(arguments), WORD_BYTES)]
    small = [index for index, word in enumerate(words) if word < 2**32]
    for index in random.sample(small, 3):
        yield Case("small word", _replace_word(call, index, WORD_BYTES * random.randrange(len(words))))
    for index in {*small[:6], random.choice(small)}:
        yield Case("top bit of a word", _replace_word(call, index, words[index] | 1 << 255))


def _replace_word(call: bytes, index: int, word: int) -> bytes:
    start = 4 + index * WORD_BYTES
    return call[:start] + word.to_bytes(WORD_BYTES) + call[start + WORD_BYTES :]


def _mutate_signatures(
    random: Random, signatures: bytes, outsider: bytes, outsider_position: int
) -> Iterator[tuple[str, bytes]]:
    parts = [signatures[at : at + SIGNATURE_BYTES] for at in range(0, len(signatures), SIGNATURE_BYTES)]
    index = random.randrange(len(parts))
    r, s, v = parts[index][:32], parts[index][32:64], parts[index][64]
    replacements = {
        "repeated signature": parts[index] * 2,
        "high s": r + (SECP256K1_ORDER - int.from_bytes(s)).to_bytes(32) + bytes([55 - v]),
        "other v": r + s + bytes([55 - v]),
        "v below 27": r + s + bytes([v - 27]),
        "compact signature": r + (int.from_bytes(s) | (v - 27) << 255).to_bytes(32),
        "zero signature": bytes(SIGNATURE_BYTES),
        "omitted signature": b"",
    }
    for name, replacement in replacements.items():
        yield name, b"".join([*parts[:index], replacement, *parts[index + 1 :]])
    yield "no signatures", b""
    yield "reversed signatures", b"".join(reversed(parts))
    yield "non-member", b"".join([*parts[:outsider_position], outsider, *parts[outsider_position:]])


def _mutate_points(valid: Certificate, table: OperatorTable) -> dict[str, Certificate]:
    signature, (first, *others) = valid.signature, valid.apk.words
    everyone = tuple(_witness(table, index) for index in range(len(table.operators)))
    return {
        "negated signature": replace(valid, signature=-signature),
        "shifted signature": replace(valid, signature=BACKEND.g1_sum([signature, G1_GENERATOR])),
        "signature off the curve": replace(valid, signature=G1Point(signature.x, signature.y ^ 1)),
        "unreduced signature": replace(valid, signature=G1Point(signature.x, signature.y + FIELD_ORDER)),
        "other key": replace(valid, apk=G2_GENERATOR),
        "unreduced key": replace(valid, apk=G2Point(first + FIELD_ORDER, *others)),
        "negated key and signature": replace(valid, signature=-signature, apk=-valid.apk),
        "zero key and signature": replace(valid, signature=NO_G1, apk=NO_G2),
        "nobody signs": replace(valid, signature=NO_G1, apk=NO_G2, non_signer_witnesses=everyone),
    }


def _witness(table: OperatorTable, index: int) -> NonSignerWitness:
    return NonSignerWitness(index, table.proof(index), table.operators[index].info)


def _mutate_witnesses(
    random: Random, witnesses: list[NonSignerWitness], table: OperatorTable
) -> Iterator[tuple[str, list[NonSignerWitness]]]:
    signer = random.choice(sorted(set(range(len(table.operators))) - {w.operator_index for w in witnesses}))
    yield (
        "signer as a non-signer",
        sorted([*witnesses, _witness(table, signer)], key=lambda w: w.operator_index),
    )
    yield "padding leaf", [*witnesses, NonSignerWitness(len(table.operators), b"", OperatorInfo(NO_G1, ()))]
    if not witnesses:
        return
    yield "reversed witnesses", witnesses[::-1]
    position = random.randrange(len(witnesses))
    witness, before, after = witnesses[position], witnesses[:position], witnesses[position + 1 :]
    yield "omitted witness", before + after
    yield "repeated witness", [*before, witness, witness, *after]
    proof, key, (weight,) = (
        witness.operator_info_proof,
        witness.operator_info.pubkey,
        witness.operator_info.weights,
    )
    changes: dict[str, dict[str, Any]] = {
        "other index": {"operator_index": signer},
        "index beyond the tree": {"operator_index": witness.operator_index + 2 ** (len(proof) // WORD_BYTES)},
        "lower weight": {"operator_info": OperatorInfo(key, (StakeWeight(weight - 1),))},
        "second weight": {"operator_info": OperatorInfo(key, (weight, StakeWeight(0)))},
        "no weight": {"operator_info": OperatorInfo(key, ())},
        "no proof": {"operator_info_proof": b""},
        "short proof": {"operator_info_proof": proof[:-WORD_BYTES]},
        "long proof": {"operator_info_proof": proof + bytes(WORD_BYTES)},
        "misaligned proof": {"operator_info_proof": proof + b"\0"},
        "changed proof": {"operator_info_proof": _flip_bit(random, proof)},
    }
    for name, change in changes.items():
        yield name, [*before, replace(witness, **change), *after]


async def compare(
    own: Verifier, reference: Verifier, publish: Publish, seed: int, sizes: Sequence[int]
) -> Counter[tuple[str, str]]:
    """Give both verifiers one table of each size, and count the cases by their name and outcome.

    Each table has two valid certificates: by all its operators, and by some of them.
    The outcomes are `both accept`, `both reject`, `only own accepts`, `only reference accepts` and `other result`.
    """
    random, outcomes = Random(seed), Counter[tuple[str, str]]()
    domain = await own.domain_separator() if own.curve is CurveType.ECDSA else None
    for number, size in enumerate(sizes, start=1):
        operator_set, members = OperatorSetId(LOCAL_AVS, number), generate_members(random, size)
        table = build_table(operator_set, await publish(operator_set, members), members, domain)
        await own.install(table)
        some = random.sample(list(members), random.randint(1, max(1, size - 2)))
        for case in (*generate_cases(random, table, list(members)), *generate_cases(random, table, some)):
            time = table.reference_timestamp + case.age_s
            ours, theirs = await own.result(case.calldata, time), await reference.result(case.calldata, time)
            outcomes[case.name, _classify(ours, theirs)] += 1
    return outcomes


def _classify(ours: bytes | None, theirs: bytes | None) -> str:
    if ours is None:
        return "both reject" if theirs is None else "only reference accepts"
    if theirs is None:
        return "only own accepts"
    return "both accept" if ours == theirs else "other result"
