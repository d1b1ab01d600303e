"""Participation records: archives of bus messages about phase attempts, which the bus retains for only a day.

A record file has one JSON line per message:

    {"at": 1700000100250, "subject": "attest.….<operator>", "message": "<base64>"}

`message` is the encoded bus message with its signature, so a reader can verify it without trusting the file's author.
Lines are sorted and unique, so the same messages always produce the same bytes. Records from different days or
observers can be merged.
"""

import json
from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping
from dataclasses import replace

from hourglass.certificate.ecdsa import SIGNATURE_BYTES
from hourglass.certificate.slots import SPECULATIVE_OBSERVATION_TICK, ObservationSlot
from hourglass.common.bounded_json import parse_json
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import ZERO_ADDRESS, Tick
from messages.subjects import check_subject, subject_of
from messages.types import Attestation, Observation, PhaseRequest, Proposal, Refusal, SeriesProposal
from messages.wire import Message, decode, encode

Record = Mapping[Message, int]
"""Maps each message to the time it was first stored, in Unix milliseconds on the bus server's clock."""
FIELDS = {"at", "subject", "message"}
UNSIGNED = bytes(SIGNATURE_BYTES)


def strip_message(message: Message) -> Message | None:
    """Return the message without the fields that scoring does not need, so that repeated messages compare equal.

    Scoring needs to know only that a request or proposal was sent, and only the reason of a refusal. Returns None if
    scoring does not use this type of message.
    """
    match message:
        case PhaseRequest():
            return replace(
                message,
                slot=message.slot.at_tick(Tick(0)),
                payload=b"",
                dependency_results=(),
                trigger_data=None,
                wanted=(),
                aggregator=ZERO_ADDRESS,
                certified=None if message.certified is None else (),
            )
        case Proposal() if message.slot.tick == 0:
            return replace(message, observations=(), aggregator=ZERO_ADDRESS, signature=UNSIGNED)
        case SeriesProposal():
            return replace(message, ticks=0, certified=(), aggregator=ZERO_ADDRESS, signature=UNSIGNED)
        case Refusal():
            return replace(message, slot=message.slot.at_tick(Tick(0)), detail="", frames=None)
        case Observation() | Attestation():
            return replace(message, dropped=None)
        case _:
            return None


def merge_records(*records: Record) -> dict[Message, int]:
    """Merge records, keeping each message's earliest time. The order of the records does not matter."""
    return keep_earliest(item for record in records for item in record.items())


def keep_earliest(messages: Iterable[tuple[Message, int]]) -> dict[Message, int]:
    """Deduplicate messages, keeping the earliest time of each."""
    earliest: dict[Message, int] = {}
    for message, at in messages:
        earliest[message] = min(at, earliest.get(message, at))
    return earliest


def message_slot(message: Message) -> ObservationSlot:
    """Return the slot of the phase attempt that a message belongs to, with the tick set to 0."""
    slot = message.slot
    return (slot if isinstance(slot, ObservationSlot) else slot.observation_slot).at_tick(Tick(0))


def is_speculative(message: Message) -> bool:
    """Return True if the message was sent speculatively, before the phase started. Always False for refusals."""
    match message:
        case PhaseRequest():
            return message.certified is not None
        case Observation():
            return message.slot.tick == SPECULATIVE_OBSERVATION_TICK
        case Attestation() | Proposal():
            return message.slot.round >= FIRST_SPECULATIVE_ROUND
        case _:
            return False


def group_by_attempt(record: Record) -> dict[ObservationSlot, dict[Message, int]]:
    """Group a record's messages by phase attempt."""
    by_attempt: dict[ObservationSlot, dict[Message, int]] = {}
    for message, at in record.items():
        by_attempt.setdefault(message_slot(message), {})[message] = at
    return by_attempt


# ── As a file ─────────────────────────────────────────────────────────────────────────────────────────


def encode_record(record: Record) -> bytes:
    """Serialize a record as sorted JSON lines."""
    lines = sorted(
        (str(subject_of(bus_message)), at, b64encode(encode(bus_message)).decode())
        for bus_message, at in record.items()
    )
    return b"".join(
        json.dumps({"at": at, "subject": subject, "message": message}).encode() + b"\n"
        for subject, at, message in lines
    )


def decode_record(data: bytes) -> dict[Message, int]:
    """Parse a record file, or several concatenated files. Raises DecodeError(MALFORMED) with the line number."""
    messages = []
    for number, line in enumerate(data.splitlines(), start=1):
        try:
            messages.append(_parse_line(line))
        except (DecodeError, ValueError, TypeError, KeyError) as error:
            detail = error.detail if isinstance(error, DecodeError) else f"{error}."
            raise DecodeError(Reason.MALFORMED, f"Line {number} of the record: {detail}") from error
    return keep_earliest(messages)


def _parse_line(line: bytes) -> tuple[Message, int]:
    fields = parse_json(line)
    if not isinstance(fields, dict) or fields.keys() != FIELDS:
        raise ValueError(f"expected the fields {', '.join(sorted(FIELDS))}")
    if type(fields["at"]) is not int or fields["at"] < 0:
        raise ValueError("the `at` field is not a number of milliseconds")
    message = decode(b64decode(fields["message"], validate=True))
    check_subject(message, fields["subject"])
    stripped = strip_message(message)
    if stripped is None:
        raise ValueError("this message type is not valid in a participation record")
    return stripped, fields["at"]
