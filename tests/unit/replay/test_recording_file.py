"""A damaged recording is refused; one that was altered and hashed anew does not match, and it is said where."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgpack
import pytest
from support.samples import AGGREGATORS, BACKEND, OPERATORS, refusal, request

from hourglass.certificate.digests import proposal_digest
from hourglass.certificate.ecdsa import sign_digest
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.replay.findings import ReplayFinding, ReplayVerdict
from hourglass.replay.recording import RecordedEvent, RecordedMessage, Recording, sanitize_for_recording
from hourglass.replay.recording_file import (
    MAX_MESSAGES,
    MAX_VALUES,
    decode_recording,
    encode_recording,
    wrap_content,
)
from hourglass.replay.replaying import replay, replay_definition
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted
from messages.types import Attestation, Proposal
from messages.wire import Message

DATA = (Path(__file__).parents[2] / "recordings" / "price_agreement.recording").read_bytes()
RECORDING = decode_recording(DATA)


def differences(recording: Recording) -> list[ReplayFinding]:
    """After it has become a file, with a hash of its own."""
    read = decode_recording(encode_recording(recording))
    attempts = asyncio.run(replay(read, BACKEND, lambda size: b"\x5e" * size))
    found = [replay_definition(read), *(finding for attempt in attempts for finding in attempt.findings)]
    return [finding for finding in found if finding.verdict is not ReplayVerdict.EXACT]


def with_events(change: Callable[[RecordedEvent], RecordedEvent]) -> Recording:
    return replace(RECORDING, events=tuple(map(change, RECORDING.events)))


def with_messages(change: Callable[[Message], Message]) -> Recording:
    return replace(
        RECORDING,
        messages=tuple(
            RecordedMessage(message.at_ms, change(message.message)) for message in RECORDING.messages
        ),
    )


def repacked(**changes: Any) -> bytes:
    data: bytes = msgpack.packb(msgpack.unpackb(DATA) | changes)
    return data


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "not valid msgpack"),
        (b"\x80", "not a recording"),
        (DATA[:-1], "not valid msgpack"),
        (repacked(v=2), "format version 2"),
        (repacked(h=bytes(32)), "content hashes to 0x"),
        (repacked(z=b"no zlib"), "damaged"),
        (repacked(z=msgpack.unpackb(DATA)["z"][:-8]), "truncated"),
        (repacked(z=None), "lacks its content"),
    ],
    ids=lambda given: given if isinstance(given, str) else "",
)
def test_a_damaged_file_is_rejected_and_says_what_does_not_match(data: bytes, why: str) -> None:
    with pytest.raises(ConfigError, match=why) as caught:
        decode_recording(data)
    assert caught.value.reason is Reason.RECORDING_UNUSABLE


def test_a_small_file_cannot_take_gigabytes(monkeypatch: pytest.MonkeyPatch) -> None:
    assert MAX_VALUES <= 32 * MAX_MESSAGES
    # Counting up to the real limit takes seconds.
    monkeypatch.setattr(f"{decode_recording.__module__}.MAX_VALUES", MAX_MESSAGES)
    data = wrap_content(msgpack.packb([[[]] * MAX_MESSAGES] * 2))
    assert len(data) < 100_000
    with pytest.raises(ConfigError, match=f"more than {MAX_MESSAGES:,} values"):
        decode_recording(data)


def test_events_that_cannot_follow_each_other_are_rejected() -> None:
    for events, why in (
        (RECORDING.events[1:], "does not start an execution"),
        ((RECORDING.events[0], *RECORDING.events), "has a second start event"),
        ((RECORDING.events[0], *RECORDING.events[2:]), "PENDING to COMPLETED"),
    ):
        with pytest.raises(ConfigError, match=why):
            decode_recording(encode_recording(replace(RECORDING, events=events)))
    with pytest.raises(ConfigError, match="lacks the operator table"):
        decode_recording(encode_recording(replace(RECORDING, tables=())))


def test_another_payload_does_not_hash_to_the_pinned_inputs() -> None:
    def change(one: RecordedEvent) -> RecordedEvent:
        event = one.event
        return (
            replace(one, event=replace(event, payload=b"BTC/USD"))
            if isinstance(event, WorkflowExecutionStarted)
            else one
        )

    first = next(
        finding for finding in differences(with_events(change)) if finding.verdict is ReplayVerdict.DIFFERS
    )
    assert first.what == "inputs"
    assert "the contract pinned 0x" in first.detail


def test_another_result_is_neither_what_the_proposal_gives_nor_what_the_certificate_is_about() -> None:
    def change(one: RecordedEvent) -> RecordedEvent:
        event = one.event
        if not isinstance(event, PhaseCompleted) or event.phase_index != 0:
            return one
        return replace(one, event=replace(event, result=(499_807).to_bytes(32, "big")))

    found = {finding.what: finding.detail for finding in differences(with_events(change))}
    assert found["value"] == "the proposal reduces to 499806, but a quorum signed 499807"
    assert found["decision"].endswith("the contract accepted 499807")
    assert found["certificate"].startswith("the certificate signs 0x")


def test_another_observation_in_a_proposal_is_rejected_as_operators_reject_it() -> None:
    def change(message: Message) -> Message:
        if not isinstance(message, Proposal):
            return message
        first, *others = message.observations
        return replace(message, observations=(replace(first, value=bytes(32)), *others))

    (found,) = differences(with_messages(change))
    assert (found.what, found.verdict) == ("value", ReplayVerdict.DIFFERS)
    assert found.detail.startswith("operators refuse the proposal")


def proposing(*some: slice) -> Recording:
    """In place of each proposal these, of a part of its observations each, by one aggregator."""
    by = AGGREGATORS[0]
    said: list[RecordedMessage] = []
    for message in RECORDING.messages:
        taken = message.message
        if not isinstance(taken, Proposal):
            said.append(message)
            continue
        for part in some:
            seen = taken.observations[part]
            digest = proposal_digest(taken.slot, taken.operator_set, taken.inputs_hash, seen)
            signature = sign_digest(by.secret, digest)
            made = replace(taken, observations=seen, aggregator=by.address, signature=signature)
            said.append(RecordedMessage(message.at_ms, made))
    return replace(RECORDING, aggregators=(by.address,), messages=tuple(said))


def test_of_two_proposals_in_one_round_the_one_counts_that_operators_took() -> None:
    """An aggregator that was started anew, or one that lies, has made both."""
    assert differences(proposing(slice(-1), slice(None))) == []


def test_where_only_a_proposal_is_recorded_that_nobody_can_have_taken_the_other_one_is_missing() -> None:
    (found,) = differences(proposing(slice(1)))
    assert (found.what, found.verdict) == ("value", ReplayVerdict.GAP)


def test_leader_is_unknown_once_the_aggregator_list_changes() -> None:
    (found,) = differences(replace(RECORDING, aggregators=(AGGREGATORS[0].address,)))
    assert (found.what, found.verdict) == ("value", ReplayVerdict.GAP)
    assert "the allowlist may have changed" in found.detail


def test_an_attestation_that_its_operator_has_not_signed_is_named() -> None:
    forged = next(
        message.message for message in RECORDING.messages if isinstance(message.message, Attestation)
    )
    other = next(
        message.message
        for message in RECORDING.messages
        if isinstance(message.message, Attestation) and message.message.operator != forged.operator
    )
    found = differences(
        with_messages(
            lambda change: replace(forged, signature=other.signature) if change == forged else change
        )
    )
    assert {finding.what for finding in found} == {"signatures", "certificate"}
    assert str(forged.operator) in found[0].detail


def test_error_details_are_not_recorded() -> None:
    refused = replace(refusal(0, "handler_failed"), detail="GET https://prices.example.org/?key=secret")
    assert sanitize_for_recording(refused) == replace(refused, detail="")
    assert sanitize_for_recording(request(wanted=(OPERATORS[0],))) == sanitize_for_recording(request()), (
        "asked again, it is the same question"
    )
