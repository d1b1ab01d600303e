"""What agent and signer say to each other: everything comes back as it went, and nothing else comes in."""

from dataclasses import replace

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support import samples
from support.cases import task_samples

from agent.signer.port import SigningHistory
from agent.signer.unsigned import Deferral
from agent.signer.wire import (
    LENGTH_BYTES,
    MAX_FRAME_BYTES,
    MAX_RECALLED_BYTES,
    MAX_RECALLED_ROUNDS,
    DeferralResponse,
    ErrorResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    IdentityRequest,
    IdentityResponse,
    OperatorSetKey,
    RecallRequest,
    SignerRequest,
    SignerResponse,
    build_recall_response,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
    frame_length,
)
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Round

ATTEST = samples.unsigned()
QUESTIONS: tuple[SignerRequest, ...] = (
    IdentityRequest(),
    RecallRequest(samples.OBSERVATION_SLOT),
    RecallRequest(task_samples.SLOT.observation_slot),
    HeartbeatRequest(samples.STARTED_AT),
    samples.unsigned_observation(b"\x01"),
    ATTEST,
    Deferral(samples.OBSERVATION_SLOT, samples.SET, samples.STARTED_AT, samples.DEADLINE, False),
    replace(ATTEST, ecdsa_domain=b"\x0d" * 32),
    replace(ATTEST, slot=task_samples.SLOT),
)
ANSWERS: tuple[SignerResponse, ...] = (
    IdentityResponse(samples.OPERATORS[0]),
    IdentityResponse(
        samples.OPERATORS[0],
        (OperatorSetKey(samples.SET, b"\x01" * 64), OperatorSetKey(samples.SET, b"\x02" * 20)),
    ),
    SigningHistory(None, ()),
    SigningHistory(samples.observation_message(0, 7), (samples.attestation(0, b"a"),)),
    HeartbeatResponse(True),
    DeferralResponse(),
    samples.observation_message(0, 7),
    samples.attestation(0, b"a"),
    ErrorResponse(Reason.WOULD_EQUIVOCATE.code, "In execution 0x0e."),
)


@pytest.mark.parametrize("question", QUESTIONS)
def test_a_question_comes_back_as_it_went(question: SignerRequest) -> None:
    frame = encode_request(question)
    assert frame_length(frame[:LENGTH_BYTES]) == len(frame) - LENGTH_BYTES
    assert decode_request(frame[LENGTH_BYTES:]) == question


@pytest.mark.parametrize("answer", ANSWERS)
def test_an_answer_comes_back_as_it_went(answer: SignerResponse) -> None:
    assert decode_response(encode_response(answer)[LENGTH_BYTES:]) == answer


def test_no_question_carries_a_digest() -> None:
    asked = {"v": 1, "t": "sign", "b": {"digest": b"\x01" * 32}}
    with pytest.raises(DecodeError) as refused:
        decode_request(msgpack.packb(asked))
    assert refused.value.reason is Reason.UNKNOWN_MESSAGE


def test_a_frame_that_would_be_too_long_is_rejected_before_it_is_read() -> None:
    assert frame_length(MAX_FRAME_BYTES.to_bytes(LENGTH_BYTES, "big")) == MAX_FRAME_BYTES
    with pytest.raises(DecodeError) as refused:
        frame_length((MAX_FRAME_BYTES + 1).to_bytes(LENGTH_BYTES, "big"))
    assert refused.value.reason is Reason.OVERSIZED


def test_a_newer_version_is_rejected_as_such() -> None:
    with pytest.raises(DecodeError) as refused:
        decode_request(msgpack.packb({"v": 2, "t": "who", "b": {}}))
    assert refused.value.reason is Reason.UNSUPPORTED_VERSION


def test_of_many_rounds_the_latest_that_fit_are_recalled() -> None:
    def of_rounds(count: int, size: int) -> SigningHistory:
        rounds = (samples.OBSERVATION_SLOT.in_round(Round(number)) for number in range(count))
        some = samples.attestation(0, b"x")
        return build_recall_response(
            None, tuple(replace(some, slot=slot, result=bytes(size)) for slot in rounds)
        )

    small = of_rounds(MAX_RECALLED_ROUNDS + 6, 1).attestations
    assert [attestation.slot.round for attestation in small] == list(range(6, MAX_RECALLED_ROUNDS + 6))
    large = of_rounds(10, MAX_RECALLED_BYTES // 9)
    assert [large_result.slot.round for large_result in large.attestations] == list(range(2, 10))
    assert decode_response(encode_response(large)[LENGTH_BYTES:]) == large


@settings(max_examples=200)
@given(
    frame=st.sampled_from(
        [encode_request(request) for request in QUESTIONS]
        + [encode_response(response) for response in ANSWERS]
    ),
    flips=st.lists(st.tuples(st.integers(0, 10_000), st.integers(1, 255)), max_size=4),
    cut=st.integers(0, 40),
)
def test_a_damaged_frame_is_read_or_rejected_with_a_reason(
    frame: bytes, flips: list[tuple[int, int]], cut: int
) -> None:
    data = bytearray(frame[LENGTH_BYTES : len(frame) - cut])
    for place, bits in flips:
        if data:
            data[place % len(data)] ^= bits
    for decode in (decode_request, decode_response):
        try:
            decode(bytes(data))
        except DecodeError as error:
            assert error.reason in (
                Reason.MALFORMED,
                Reason.OVERSIZED,
                Reason.UNKNOWN_MESSAGE,
                Reason.UNSUPPORTED_VERSION,
            )


@settings(max_examples=200)
@given(st.binary(max_size=200))
def test_any_bytes_are_read_or_rejected_with_a_reason(data: bytes) -> None:
    for decode in (decode_request, decode_response):
        try:
            decode(data)
        except DecodeError as error:
            assert error.detail
