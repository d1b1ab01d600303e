"""The journal as an interchange file: one JSON object that carries all of an operator's memory to another machine.

What EIP-3076 is for validators, this is for operators: whoever moves a key moves the file with it, and no slot can be
signed differently on the other side. It holds whole signatures, so that repeated requests are answered as before.

    {"version": 1, "operator": "0x…", "watermark": 1700000000, "alive": 1700000012,
     "attestations": [{"digest": "0x…", "message": "0x…"}, …],
     "observations": [{"message": "0x…"}, …],
     "past": [{"execution": "0x…", "phase": 0, "attempt": 1}, …]}

`message` is the attestation or observation as it travels (messages.wire), in hexadecimal; `past` are the attempts in
which something was signed that the journal has forgotten. A reader merges: what it has
stays, what is new is added, and a digest that contradicts its own ends the import before anything is written.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Annotated

from pydantic import Field, ValidationError

from agent.journal.port import JournalEntry, MergeableJournal, PastAttempt, SlotJournal
from hourglass.errors import DecodeError, SignerError
from hourglass.reasons import Reason
from hourglass.settings.types import StrictModel
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    Attempt,
    ChainTime,
    Digest,
    ExecutionId,
    PhaseIndex,
)
from hourglass.workflow.speculation import round_name
from messages.types import Attestation, Observation
from messages.wire import decode, encode

VERSION = 1
Number = Annotated[int, Field(ge=0, lt=2**32)]
Time = Number
"""Both that a journal has only ever rise: one that no chain will reach would stay for good."""


@dataclass(frozen=True, slots=True)
class JournalPage:
    """All that one journal holds; from one on disk it can be gone through once."""

    operator: Address
    watermark: ChainTime
    alive: ChainTime | None
    entries: Iterable[JournalEntry]
    observations: Iterable[Observation]
    past: Iterable[PastAttempt] = ()


class _Attestation(StrictModel):
    digest: str
    message: str


class _Observation(StrictModel):
    message: str


class _Past(StrictModel):
    execution: str
    phase: Number
    attempt: Number


class _File(StrictModel):
    version: int
    operator: str
    watermark: Time
    alive: Time | None
    attestations: tuple[_Attestation, ...]
    observations: tuple[_Observation, ...]
    past: tuple[_Past, ...] = ()


def encode_journal(page: JournalPage) -> Iterator[bytes]:
    """The file, an entry at a time: a journal may be larger than memory. The same journal gives the same bytes."""
    fields = {
        "version": VERSION,
        "operator": str(page.operator),
        "watermark": page.watermark,
        "alive": page.alive,
    }
    yield json.dumps(fields).removesuffix("}").encode()
    attested = (
        {"digest": "0x" + one.digest.hex(), "message": "0x" + encode(one.attestation).hex()}
        for one in page.entries
    )
    observed = ({"message": "0x" + encode(one).hex()} for one in page.observations)
    yield from _listed("attestations", attested)
    yield from _listed("observations", observed)
    past = (
        {"execution": "0x" + execution.hex(), "phase": phase, "attempt": attempt}
        for execution, phase, attempt in page.past
    )
    yield from _listed("past", past)
    yield b"}\n"


def _listed(name: str, entries: Iterable[Mapping[str, object]]) -> Iterator[bytes]:
    yield f',\n"{name}": ['.encode()
    for place, one in enumerate(entries):
        yield (b",\n" if place else b"\n") + json.dumps(one).encode()
    yield b"]"


def decode_journal(data: bytes) -> JournalPage:
    """From a file. Raises DecodeError(MALFORMED)."""
    try:
        file = _File.model_validate_json(data)
        if file.version != VERSION:
            raise ValueError(f"it has version {file.version}, this release reads {VERSION}")
        operator = Address.parse(file.operator)
        entries = tuple(_entry(one, operator) for one in file.attestations)
        observations = tuple(_observation(one, operator) for one in file.observations)
        past = tuple(map(_past, file.past))
    except ValidationError as error:
        first = error.errors()[0]
        where = ".".join(str(one) for one in first["loc"])
        raise DecodeError(Reason.MALFORMED, f"{where or 'The file'}: {first['msg']}.") from error
    except DecodeError:
        raise
    except ValueError as error:
        raise DecodeError(Reason.MALFORMED, f"{error}.") from error
    alive = None if file.alive is None else ChainTime(file.alive)
    return JournalPage(operator, ChainTime(file.watermark), alive, entries, observations, past)


def merge(page: JournalPage, into: MergeableJournal) -> int:
    """Add what it does not have; how many entries that were. On disk, then: all of it, or nothing.

    Raises SignerError(WOULD_EQUIVOCATE) if both have signed in one slot, and differently.
    """
    new: list[JournalEntry] = []
    for one in page.entries:
        kept = into.attestation(one.attestation.slot)
        if kept is None:
            new.append(one)
        elif kept.digest != one.digest:
            slot = one.attestation.slot
            raise SignerError(
                Reason.WOULD_EQUIVOCATE,
                f"Both journals have signed in execution 0x{slot.execution_id.hex()}, phase {slot.phase_index}, "
                f"attempt {slot.attempt}, tick {slot.tick}, {round_name(slot.round)}, and not the same.",
            )
    into.record_all(new, page.observations, page.alive or ChainTime(0), page.watermark, page.past)
    return len(new)


def page_of(
    operator: Address,
    journal: SlotJournal,
    entries: Iterable[JournalEntry],
    observations: Iterable[Observation],
    past: Iterable[PastAttempt] = (),
) -> JournalPage:
    """A journal's whole content."""
    return JournalPage(operator, journal.watermark, journal.alive, entries, observations, past)


def _entry(one: _Attestation, operator: Address) -> JournalEntry:
    message = decode(_bytes(one.message))
    if not isinstance(message, Attestation) or message.operator != operator:
        raise ValueError(f"an entry is not an attestation by {operator}")
    digest = _bytes(one.digest)
    if len(digest) != 32:
        raise ValueError("a digest has 32 bytes")
    return JournalEntry(Digest(digest), message)


def _observation(one: _Observation, operator: Address) -> Observation:
    message = decode(_bytes(one.message))
    if not isinstance(message, Observation) or message.operator != operator:
        raise ValueError(f"an entry is not an observation by {operator}")
    return message


def _past(one: _Past) -> PastAttempt:
    execution = _bytes(one.execution)
    if len(execution) != WORD_BYTES:
        raise ValueError(f"an execution's id has {WORD_BYTES} bytes")
    return ExecutionId(execution), PhaseIndex(one.phase), Attempt(one.attempt)


def _bytes(text: str) -> bytes:
    if not text.startswith("0x"):
        raise ValueError("bytes are hexadecimal with 0x")
    return bytes.fromhex(text[2:])
