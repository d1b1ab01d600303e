"""What peers say: messages on the bus, a signer's frames, files of journals and evidence, Hourglass' own messages."""

import asyncio
import json
import zlib
from pathlib import Path
from typing import Any

from eth_hash.auto import keccak
from fuzzing.engine import Target
from fuzzing.forms import JSON, MSGPACK, TEXT, Form
from support import samples
from support.cases import task_samples
from support.cases.evidence import ECDSA_TABLE, TASK_SLOT, equivocation

from agent.journal.interchange import JournalContents, decode_journal, encode_journal
from agent.journal.port import JournalEntry
from agent.signer.port import SigningHistory
from agent.signer.wire import (
    LENGTH_BYTES,
    ErrorResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    IdentityRequest,
    IdentityResponse,
    OperatorSetKey,
    RecallRequest,
    SignerRequest,
    SignerResponse,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
)
from hourglass.certificate.digests import certificate_digest, message_hash
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.evidence_file import decode_evidence, encode_evidence
from hourglass.errors import ConfigError, DecodeError, RefusedError
from hourglass.replay.recording_file import (
    KIND,
    VERSION,
    decode_recording,
    encode_recording,
    unwrap_content,
)
from hourglass.replay.replaying import replay, replay_definition
from hourglass.workflow.identifiers import ChainTime
from messages.subjects import Subject, check_subject, subject_of
from messages.wire import Message, decode, encode

RECORDINGS = ((Path(__file__).parents[1] / "recordings" / "smallest.recording").read_bytes(),)
"""Two operators agree on a value, once: the fewer parts, the more often one that matters is changed."""
GOLDEN = json.loads((Path(__file__).parents[1] / "unit" / "messages" / "golden.json").read_text())
ME = samples.OPERATORS[0]
ENVELOPE = bytes.fromhex("83a17601")
"""How every message begins."""
NESTED = (dict, list)
"""Only in these are messages: most of a tree is plain values, and not looked into."""


def _opened(node: Any) -> Any:
    """With the messages that stand in it as bytes, or as hexadecimal, in the form of trees."""
    match node:
        case dict():
            return {key: _opened(value) for key, value in node.items()}
        case list():
            return [_opened(value) for value in node]
        case bytes() if node.startswith(ENVELOPE):
            return {"as bytes": MSGPACK.read(node)}
        case str() if node.startswith("0x" + ENVELOPE.hex()):
            return {"as text": MSGPACK.read(bytes.fromhex(node[2:]))}
        case _:
            return node


def _closed(node: Any) -> Any:
    match node:
        case {"as bytes": message}:
            return MSGPACK.write(message)
        case {"as text": message}:
            return "0x" + MSGPACK.write(message).hex()
        case dict():
            return {key: _closed(value) if type(value) in NESTED else value for key, value in node.items()}
        case list():
            return [_closed(value) if type(value) in NESTED else value for value in node]
        case _:
            return node


def _with_messages(outer: Form) -> Form:
    return Form(lambda data: _opened(outer.read(data)), lambda tree: outer.write(_closed(tree)), outer.change)


def _sealed(content: bytes) -> bytes:
    """Hashed anew, and not made smaller: that would take longer than reading it."""
    return MSGPACK.write({"v": VERSION, "t": KIND, "h": keccak(content), "z": zlib.compress(content, 0)})


RECORDED = _with_messages(
    Form(
        lambda data: MSGPACK.read(unwrap_content(data)),
        lambda tree: _sealed(MSGPACK.write(tree)),
        MSGPACK.change,
    )
)


def _replayed(data: bytes) -> None:
    """Whatever is in a recording, it can be replayed: what does not match is found, and nothing breaks."""
    recording = decode_recording(data)
    replay_definition(recording)
    asyncio.run(replay(recording, samples.BACKEND, bytes))


def _message(data: bytes) -> Message:
    """A message can always be said on its own subject."""
    message = decode(data)
    check_subject(message, str(subject_of(message)))
    return message


def _judged(data: bytes) -> Equivocation:
    evidence = decode_evidence(data)
    evidence.check(samples.BACKEND)
    return evidence


def _frames(encoded: list[bytes]) -> tuple[bytes, ...]:
    return tuple(frame[LENGTH_BYTES:] for frame in encoded)


def _entry(number: int) -> JournalEntry:
    signed = samples.attestation(0, b"%d" % number)
    digest = certificate_digest(
        samples.TIMESTAMP, message_hash(signed.slot, samples.SET, samples.INPUTS, signed.result)
    )
    return JournalEntry(digest, signed)


ATTEST = samples.unsigned()
QUESTIONS: list[SignerRequest] = [
    IdentityRequest(),
    RecallRequest(samples.OBSERVATION_SLOT),
    HeartbeatRequest(samples.STARTED_AT),
    samples.unsigned_observation(b"\x01"),
    ATTEST,
]
ANSWERS: list[SignerResponse] = [
    IdentityResponse(ME, (OperatorSetKey(samples.SET, b"\x01" * 64),)),
    SigningHistory(samples.observation_message(0, 7), (samples.attestation(0, b"a"),)),
    HeartbeatResponse(True),
    samples.observation_message(0, 7),
    samples.attestation(0, b"a"),
    ErrorResponse("would_equivocate", "In execution 0x0e."),
]
JOURNAL = JournalContents(
    ME, ChainTime(5), ChainTime(9), (_entry(1), _entry(2)), (samples.observation_message(0, 7),)
)
EVIDENCE = tuple(
    encode_evidence(evidence)
    for evidence in (equivocation(), equivocation(slot=TASK_SLOT), equivocation(table=ECDSA_TABLE))
)

TARGETS = (
    Target(
        "message",
        _message,
        (DecodeError,),
        MSGPACK,
        (*(bytes.fromhex(vector["bytes"]) for vector in GOLDEN.values()), encode(task_samples.request())),
        encode,
    ),
    Target(
        "subject",
        lambda data: Subject.parse(data.decode("utf-8", "replace")),
        (DecodeError,),
        TEXT,
        (
            *(vector["subject"].encode() for vector in GOLDEN.values()),
            str(subject_of(task_samples.request())).encode(),
        ),
        lambda subject: str(subject).encode(),
        is_canonical=True,
    ),
    Target(
        "signer_question",
        decode_request,
        (DecodeError,),
        MSGPACK,
        _frames([encode_request(request) for request in QUESTIONS]),
        lambda question: encode_request(question)[LENGTH_BYTES:],
    ),
    Target(
        "signer_answer",
        decode_response,
        (DecodeError,),
        _with_messages(MSGPACK),
        _frames([encode_response(response) for response in ANSWERS]),
        lambda answer: encode_response(answer)[LENGTH_BYTES:],
    ),
    Target(
        "journal_file",
        decode_journal,
        (DecodeError,),
        _with_messages(JSON),
        (b"".join(encode_journal(JOURNAL)),),
        lambda page: b"".join(encode_journal(page)),
    ),
    Target("evidence_file", decode_evidence, (DecodeError,), JSON, EVIDENCE, encode_evidence),
    Target("recording", decode_recording, (ConfigError,), RECORDED, RECORDINGS, encode_recording),
    Target("recording_replayed", _replayed, (ConfigError,), RECORDED, RECORDINGS),
    Target("evidence_judged", _judged, (DecodeError, RefusedError), JSON, EVIDENCE),
)
