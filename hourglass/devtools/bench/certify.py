"""Compares verifying one aggregate signature with verifying each signature individually.

Each figure is the lowest CPU time of several repetitions. The times depend on the machine, so compare their ratios.
Each repetition signs a new digest, so that caches cannot distort the result. The operators' keys stay the same, as they
do in production.
"""

import secrets
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from hourglass.bls.curve import G1_GENERATOR, Backend, G1Point, hash_to_g1
from hourglass.bls.reference import ReferenceBackend
from hourglass.bls.selection import load_wasm
from hourglass.bls.signatures import (
    ENTROPY_BYTES,
    Entry,
    SecretKey,
    default_backend,
    find_invalid,
    sign,
    verify,
)
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.certificate.slots import Slot
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    Address,
    Digest,
    InputsHash,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)
from messages.types import Attestation

REPETITIONS = 5
ONE_BY_ONE_SAMPLE = 64
"""The maximum number of signatures to verify one by one. For larger operator sets, the total time is extrapolated from
this sample.
"""
REFERENCE_SAMPLE = 2
BAD_SIGNERS = 10


@dataclass(frozen=True, slots=True)
class OperatorSetFixture:
    """An operator table and its operators' secret keys, in table order."""

    table: OperatorTable
    secret_keys: tuple[SecretKey, ...]

    def sign(self, digest: Digest, backend: Backend) -> dict[Address, bytes]:
        """Return every operator's serialized signature, in table order."""
        return {
            operator.address: sign(secret, digest, backend).to_bytes()
            for operator, secret in zip(self.table.operators, self.secret_keys, strict=True)
        }

    def attest(
        self, slot: Slot, inputs: InputsHash, result: bytes, message: MessageHash
    ) -> list[Attestation]:
        """Return every operator's attestation of a result, whose message hash is `message`."""
        operator_set = self.table.operator_set
        timestamp = self.table.reference_timestamp
        return [
            Attestation(slot, operator_set, operator, inputs, timestamp, result, signature)
            for operator, signature in self.sign(self.table.digest(message), default_backend()).items()
        ]


@dataclass(frozen=True, slots=True)
class SignedDigest:
    """A digest and every operator's signature over it, serialized as the aggregator receives them."""

    table: OperatorTable
    message_hash: MessageHash
    digest: Digest
    signatures: dict[Address, bytes]


def measure(sizes: Sequence[int]) -> list[dict[str, Any]]:
    """Return a row for each size: the CPU milliseconds of verifying one aggregate signature, and each signature."""
    backend = default_backend()
    fallback = None
    if backend.name == "mcl":
        with suppress(ImportError):
            fallback = load_wasm()
    return [_measure_row(backend, fallback, size) for size in sizes]


def generate_operators(backend: Backend, size: int) -> OperatorSetFixture:
    """Generate keys and an operator table. This setup is not timed."""
    secret_keys = tuple(SecretKey.from_entropy(secrets.token_bytes(ENTROPY_BYTES)) for _ in range(size))
    operators = tuple(
        Operator(Address(index.to_bytes(ADDRESS_BYTES, "big")), key.g1, key.g2, (StakeWeight(100),))
        for index, key in enumerate(secret.public_key(backend) for secret in secret_keys)
    )
    avs = Address(secrets.token_bytes(ADDRESS_BYTES))
    table = OperatorTable(OperatorSetId(avs, 1), ReferenceTimestamp(1), 0, operators, backend)
    # Keys are aggregated and validated once when the table is loaded, not for each certificate.
    _ = table.aggregate_g2
    return OperatorSetFixture(table, secret_keys)


def sign_all(members: OperatorSetFixture, backend: Backend) -> SignedDigest:
    """Sign a new random digest with every operator's key. This setup is not timed."""
    message_hash = MessageHash(secrets.token_bytes(32))
    digest = members.table.digest(message_hash)
    signatures = members.sign(digest, backend)
    # signing may have cached the digest's curve point; a real aggregator starts cold
    hash_to_g1.cache_clear()
    return SignedDigest(members.table, message_hash, digest, signatures)


def certify_optimistically(signed: SignedDigest, backend: Backend) -> Certificate:
    """Build a certificate as an aggregator does: parse each signature, aggregate, and run one pairing check."""
    points = {operator: G1Point.from_bytes(data) for operator, data in signed.signatures.items()}
    certificate = certify(signed.table, signed.message_hash, points, backend)
    if not verify(certificate.apk, signed.digest, certificate.signature, backend):
        raise ValueError("the certificate of valid signatures does not verify")
    return certificate


def _measure_row(backend: Backend, fallback: Backend | None, size: int) -> dict[str, Any]:
    members = generate_operators(backend, size)
    ours = _min_cpu_time_ms(
        [sign_all(members, backend) for _ in range(REPETITIONS)], lambda s: certify_optimistically(s, backend)
    )
    single = _time_individual_verification_ms(sign_all(members, backend), backend, ONE_BY_ONE_SAMPLE) * size
    reference = (
        _time_individual_verification_ms(sign_all(members, backend), ReferenceBackend(), REFERENCE_SAMPLE)
        * size
    )
    blame = _time_invalid_signature_search_ms(members, backend) if size > BAD_SIGNERS else None
    return {
        "operators": size,
        "certified (ms)": round(ours, 2),
        f"one by one, {backend.name} (ms)": round(single, 1),
        "times cheaper": round(single / ours, 1),
        **({} if fallback is None else _measure_fallback(members, backend, fallback)),
        "one by one, py_ecc (ms)": round(reference),
        "times cheaper than py_ecc": round(reference / ours),
        f"{BAD_SIGNERS} bad named (ms)": "" if blame is None else round(blame, 1),
    }


def _measure_fallback(members: OperatorSetFixture, signer: Backend, fallback: Backend) -> dict[str, float]:
    """Time the WebAssembly backend in the same run as the native backend, so that their ratio is meaningful."""
    cases = [sign_all(members, signer) for _ in range(REPETITIONS)]
    certified = _min_cpu_time_ms(cases, lambda signed: certify_optimistically(signed, fallback))
    single = _time_individual_verification_ms(cases[0], fallback, ONE_BY_ONE_SAMPLE)
    return {
        f"certified, {fallback.name} (ms)": round(certified, 2),
        f"one by one, {fallback.name} (ms)": round(single * len(members.secret_keys), 1),
    }


def _time_individual_verification_ms(signed: SignedDigest, backend: Backend, sample_size: int) -> float:
    sample = list(signed.signatures.items())[:sample_size]

    def check(entry: tuple[Address, bytes]) -> None:
        operator, data = entry
        key = signed.table.operator(operator).pubkey_g2
        if not verify(key, signed.digest, G1Point.from_bytes(data), backend):
            raise ValueError("a valid signature does not verify")

    return _min_cpu_time_ms(sample, check)


def _time_invalid_signature_search_ms(members: OperatorSetFixture, backend: Backend) -> float:
    def corrupt(signed: SignedDigest) -> tuple[Digest, list[Entry], tuple[int, ...]]:
        bad = tuple(sorted(secrets.SystemRandom().sample(range(len(signed.signatures)), BAD_SIGNERS)))
        entries = []
        for index, (operator, data) in enumerate(signed.signatures.items()):
            point = G1Point.from_bytes(data)
            spoiled = backend.g1_sum([point, G1_GENERATOR]) if index in bad else point
            entries.append((signed.table.operator(operator).pubkey_g2, spoiled))
        return signed.digest, entries, bad

    def search(case: tuple[Digest, list[Entry], tuple[int, ...]]) -> None:
        digest, entries, bad = case
        if find_invalid(backend, digest, entries, secrets.token_bytes) != bad:
            raise ValueError("find_invalid did not identify the corrupted signatures")

    return _min_cpu_time_ms([corrupt(sign_all(members, backend)) for _ in range(REPETITIONS)], search)


def _min_cpu_time_ms[Case](cases: Sequence[Case], run: Callable[[Case], object]) -> float:
    """Run each case once and return the lowest CPU time, in milliseconds."""
    best = float("inf")
    for case in cases:
        begun = time.process_time()
        run(case)
        best = min(best, time.process_time() - begun)
    return best * 1000
