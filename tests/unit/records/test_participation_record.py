"""A kept record: joined in any order it is the same, and the same facts are the same bytes."""

import json

import pytest
from hypothesis import given
from support import samples
from support.cases.participation import (
    REQUEST,
    attempt,
    classify,
    honest,
    ms,
    refusal_message,
    signed_attestation,
)

from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.records.participation_record import decode_record, encode_record, merge_records, strip_message
from messages.wire import Message

records = honest(samples.TABLE)


@given(records, records, records)
def test_joining_records_is_commutative_associative_and_idempotent(
    one: dict[Message, int], other: dict[Message, int], third: dict[Message, int]
) -> None:
    assert merge_records(one, other) == merge_records(other, one)
    assert merge_records(one, merge_records(other, third)) == merge_records(merge_records(one, other), third)
    assert merge_records(one, one) == one
    assert encode_record(merge_records(one, other)) == encode_record(merge_records(other, one, one))


@given(records, records)
def test_a_file_gives_back_what_was_written_also_several_one_behind_the_other(
    one: dict[Message, int], other: dict[Message, int]
) -> None:
    assert decode_record(encode_record(one)) == one
    assert decode_record(encode_record(one) + encode_record(other)) == merge_records(one, other)


def test_all_that_is_proven_can_be_kept() -> None:
    said: dict[Message, int] = {REQUEST: ms(0), signed_attestation(0): ms(1), refusal_message(1): ms(1)}
    for ended_attempt in (attempt((0,)), attempt(None)):
        seen = samples.observation_message(2, 7)
        proven = classify(ended_attempt, {**said, seen: ms(2)}).proven
        assert proven == (
            {**said}
            if ended_attempt.certified
            else {signed_attestation(0): ms(1), refusal_message(1): ms(1), seen: ms(2)}
        )
        assert decode_record(encode_record(proven)) == proven


def test_requests_and_proposals_are_recorded_without_their_sender() -> None:
    first, second = samples.AGGREGATORS
    assert strip_message(samples.request(payload=b"x", aggregator=second.address)) == REQUEST
    proposals = [
        strip_message(samples.proposal(by, {number: 1})) for number, by in enumerate((first, second))
    ]
    assert proposals[0] == proposals[1] is not None
    assert proposals[0] is not None
    assert decode_record(encode_record({proposals[0]: 1})) == {proposals[0]: 1}


LINE = encode_record({signed_attestation(0): 5}).decode()


@pytest.mark.parametrize(
    "line",
    [
        "no JSON",
        "[]",
        "{}",
        LINE.replace('"at": 5', '"at": -5'),
        LINE.replace('"at": 5', '"at": "5"'),
        LINE.replace("attest.", "refuse."),
        LINE.replace('"message": "', '"message": "!'),
        json.dumps(json.loads(LINE) | {"message": ""}),
    ],
)
def test_a_line_that_is_none_is_named(line: str) -> None:
    with pytest.raises(DecodeError) as caught:
        decode_record(f"{LINE}{line}\n".encode())
    assert caught.value.reason is Reason.MALFORMED
    assert "Line 2" in caught.value.detail
