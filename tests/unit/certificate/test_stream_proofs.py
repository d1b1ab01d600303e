"""A stream's value proves itself: to whoever knows the operator table, and to nobody else's."""

from dataclasses import replace
from typing import Any

import pytest
from support import samples

from hourglass.bls.signatures import sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.errors import RefusedError
from hourglass.workflow.identifiers import Address, Attempt, BasisPoints, ChainTime, PhaseIndex, Round, Tick
from hourglass.workflow.streams.latest import StreamValue

SOURCE = StreamSource(
    samples.CHAIN_ID, samples.MACHINE, Address(b"\xcc" * 20), "ticker", PhaseIndex(0), b"ETH", samples.SET
)
VALUE = StreamProof(
    version=2,
    execution_number=7,
    initiator=Address(b"\x11" * 20),
    attempt=Attempt(1),
    tick=Tick(300),
    round=Round(0),
    signed=StreamValue(ChainTime(1_700_000_300), 299, (5).to_bytes(32, "big")),
    certificate=b"",
)


def signed(proof: StreamProof = VALUE, source: StreamSource = SOURCE, signers: Any = range(4)) -> StreamProof:
    about = proof.message_hash(source)
    digest = certificate_digest(samples.TIMESTAMP, about)
    by = {
        samples.OPERATORS[signer_index]: sign(samples.KEYS[signer_index], digest, samples.BACKEND)
        for signer_index in signers
    }
    return replace(proof, certificate=certify(samples.TABLE, about, by, samples.BACKEND).encode())


def check(proof: StreamProof, source: StreamSource = SOURCE, threshold: int = 6_667) -> None:
    proof.check(source, samples.TABLE, BasisPoints(threshold), samples.BACKEND)


def test_quorum_proof_verifies_after_an_encoding_round_trip() -> None:
    proof = signed()
    assert StreamProof.decode(proof.encode()) == proof
    check(proof)


@pytest.mark.parametrize(
    "changes",
    [
        {"version": 3},
        {"execution_number": 8},
        {"initiator": Address(b"\x12" * 20)},
        {"attempt": Attempt(2)},
        {"tick": Tick(301)},
        {"tick": Tick(0)},
        {"round": Round(1)},
        {"signed": replace(VALUE.signed, time=ChainTime(1_700_000_301))},
        {"signed": replace(VALUE.signed, count=300)},
        {"signed": replace(VALUE.signed, value=(6).to_bytes(32, "big"))},
        {"certificate": b""},
        {"certificate": signed(replace(VALUE, tick=Tick(299))).certificate},
    ],
)
def test_nothing_in_it_can_be_changed(changes: dict[str, Any]) -> None:
    with pytest.raises(RefusedError):
        check(replace(signed(), **changes))


@pytest.mark.parametrize(
    "changes",
    [
        {"state_machine": Address(b"\x01" * 20)},
        {"creator": Address(b"\x01" * 20)},
        {"workflow": "another"},
        {"phase_index": PhaseIndex(1)},
        {"payload": b"BTC"},
    ],
)
def test_another_streams_value_is_none_of_this_one(changes: dict[str, Any]) -> None:
    with pytest.raises(RefusedError, match="does not sign this stream value"):
        check(signed(source=replace(SOURCE, **changes)))


def test_too_little_stake_proves_nothing() -> None:
    with pytest.raises(RefusedError, match="Too little"):
        check(signed(signers=[4]))


def test_a_phases_result_is_no_value() -> None:
    with pytest.raises(RefusedError, match="does not sign this stream value"):
        check(signed(replace(VALUE, tick=Tick(0))))
