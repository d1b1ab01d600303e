"""Two digests in one slot are proof for anybody; one honest signature is proof of nothing, however it is dressed up."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support import samples
from support.cases.evidence import ECDSA_TABLE, TASK_SLOT, different_slots, equivocation, signed_statement

from hourglass.bls.curve import G1Point
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.evidence import Bn254Key, Equivocation, Statement, member_signing_key
from hourglass.certificate.evidence_file import decode_evidence, encode_evidence
from hourglass.certificate.slots import Slot
from hourglass.errors import DecodeError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import InputsHash, ReferenceTimestamp

TABLES: dict[str, AnyTable] = {"BN254": samples.TABLE, "ECDSA": ECDSA_TABLE}
SLOTS = {"phase": samples.SLOT, "task": TASK_SLOT}


def is_void(evidence: Equivocation) -> bool:
    try:
        evidence.check(samples.BACKEND)
    except RefusedError as error:
        assert error.reason is Reason.EVIDENCE_VOID
        return True
    return False


@pytest.mark.parametrize("table", TABLES.values(), ids=TABLES)
@pytest.mark.parametrize("slot", SLOTS.values(), ids=SLOTS)
def test_two_results_in_one_slot_are_proof_and_stay_so_in_a_file(table: AnyTable, slot: Slot) -> None:
    evidence = equivocation(2, slot=slot, table=table)
    assert not is_void(evidence)
    again = decode_evidence(encode_evidence(evidence))
    assert again == evidence
    assert encode_evidence(again) == encode_evidence(evidence)
    assert not is_void(again)


@pytest.mark.parametrize("table", TABLES.values(), ids=TABLES)
def test_the_same_result_signed_twice_is_no_misbehaviour(table: AnyTable) -> None:
    assert is_void(equivocation(results=(b"one", b"one"), table=table))


@pytest.mark.parametrize("table", TABLES.values(), ids=TABLES)
def test_an_operator_is_not_framed_with_anothers_signature(table: AnyTable) -> None:
    evidence = equivocation(0, table=table)
    foreign = signed_statement(1, b"other", table=table)
    assert is_void(replace(evidence, second=replace(evidence.second, signature=foreign.signature)))
    assert is_void(replace(evidence, key=member_signing_key(table, table.operators[1].address)))


@pytest.mark.parametrize("table", TABLES.values(), ids=TABLES)
def test_signatures_for_different_slots_are_not_evidence(table: AnyTable) -> None:
    evidence = equivocation(table=table)
    for slot in different_slots(samples.SLOT):
        assert is_void(replace(evidence, second=signed_statement(0, b"other", slot, table))), slot
        assert is_void(replace(evidence, slot=slot)), slot


def test_a_key_that_is_not_in_the_table_proves_nothing_about_an_operator() -> None:
    evidence = equivocation()
    kept = evidence.first.membership
    assert kept is not None
    for spoilt in (
        None,
        replace(kept, index=1),
        replace(kept, proof=kept.proof[32:]),
        replace(kept, root=bytes(32)),
    ):
        assert is_void(replace(evidence, first=replace(evidence.first, membership=spoilt)))


def test_halves_of_two_keys_are_no_key() -> None:
    evidence = equivocation()
    mine, other = (
        member_signing_key(samples.TABLE, samples.OPERATORS[0]),
        member_signing_key(samples.TABLE, samples.OPERATORS[1]),
    )
    assert isinstance(mine, Bn254Key)
    assert isinstance(other, Bn254Key)
    assert is_void(replace(evidence, key=Bn254Key(other.g1, mine.g2)))
    assert is_void(replace(evidence, key=Bn254Key(mine.g1, other.g2)))


# ── Nobody honest is ever framed ──────────────────────────────────────────────────────────────────────

HONEST = signed_statement(0, b"one")


@st.composite
def forgeries(draw: st.DrawFn) -> Statement:
    """What can be made of one honest signature without the key."""
    point = G1Point.from_bytes(HONEST.signature)
    signature = draw(
        st.sampled_from([HONEST.signature, (-point).to_bytes(), bytes(64), point.to_bytes()[::-1]])
        | st.integers(0, 511).map(_flipped)
        | st.integers(2, 2**64).map(lambda k: samples.BACKEND.g1_linear_combination([point], [k]).to_bytes())
        | st.binary(min_size=64, max_size=64)
    )
    result = draw(st.sampled_from([b"one", b"other", b""]) | st.binary(max_size=64))
    inputs = draw(st.sampled_from([HONEST.inputs_hash, InputsHash(bytes(32))]))
    later = ReferenceTimestamp(HONEST.reference_timestamp + 1)
    timestamp = draw(st.sampled_from([HONEST.reference_timestamp, later]))
    return replace(
        HONEST, signature=signature, result=result, inputs_hash=inputs, reference_timestamp=timestamp
    )


def _flipped(place: int) -> bytes:
    raw = bytearray(HONEST.signature)
    raw[place // 8] ^= 1 << place % 8
    return bytes(raw)


@settings(max_examples=150)
@given(forgeries())
def test_evidence_forged_from_one_honest_signature_is_invalid(forged: Statement) -> None:
    key = member_signing_key(samples.TABLE, samples.OPERATORS[0])
    evidence = Equivocation(samples.OPERATORS[0], samples.SLOT, samples.SET, key, HONEST, forged)
    assert is_void(evidence)


# ── Files ─────────────────────────────────────────────────────────────────────────────────────────────


@settings(max_examples=150)
@given(st.binary(max_size=400) | st.just(encode_evidence(equivocation())), st.data())
def test_any_bytes_are_evidence_or_rejected_by_name(file: bytes, data: st.DataObject) -> None:
    spoilt = bytearray(file)
    if spoilt:
        place = data.draw(st.integers(0, len(spoilt) - 1))
        spoilt[place] = data.draw(st.integers(0, 255))
    try:
        evidence = decode_evidence(bytes(spoilt))
    except DecodeError as error:
        assert error.reason is Reason.MALFORMED
        return
    if evidence != equivocation():
        # The operator's name is the only field that no signature is over: whose key it is says the registrar.
        assert is_void(evidence) or replace(evidence, operator=samples.OPERATORS[0]) == equivocation()


def test_a_file_that_is_too_large_is_not_read() -> None:
    with pytest.raises(DecodeError) as caught:
        decode_evidence(b" " * (1024 * 1024 + 1))
    assert caught.value.reason is Reason.OVERSIZED


def test_a_later_version_is_rejected() -> None:
    with pytest.raises(DecodeError, match="version"):
        decode_evidence(encode_evidence(equivocation()).replace(b'"version": 1', b'"version": 2'))
