"""Finds stream proofs in calldata, and reads them as a feed does. Performs no I/O.

An ABI decoder would miss proofs that feeds accept. A feed reads its proof in place, so an offset may point backwards or
beyond the proof, and it hashes the version and the execution number as whole words (`DefinitionProofs.sol`). Any
contract may also pass a proof on, so no function selector marks its position.
"""

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from hourglass.certificate import digests
from hourglass.certificate.slots import Slot
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    Attempt,
    ChainId,
    ChainTime,
    ExecutionId,
    InputsHash,
    MessageHash,
    OperatorSetId,
    PhaseIndex,
    Round,
    Tick,
    WorkflowId,
)
from hourglass.workflow.limits import MAX_ACTION_BYTES
from hourglass.workflow.streams.keyed.tree import KeyedValue
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

OFFSET_PATTERN = re.compile(rb"(?=\x00{29}|\xff{29})")
"""Matches wherever a word could be an offset, forwards or backwards."""
SIGNED_HASH_PATTERN = re.compile(rb"(?=\x00{28}.{4}(.{32}))", re.DOTALL)
"""Matches the start of a certificate: a table's timestamp and the message hash."""
MAX_ENTRY_WORDS = 2**17
"""The limit on the words of keyed entries that are read from one call. Many offsets can point to the same path."""


class FeedSource(NamedTuple):
    """A stream as a feed identifies it, across all versions of its workflow."""

    chain_id: ChainId
    state_machine: Address
    creator: Address
    name_hash: bytes
    phase_index: PhaseIndex
    payload_hash: bytes
    operator_set: OperatorSetId

    def workflow_id(self, version: int) -> WorkflowId:
        """Return the ID that this version of the workflow has, or would have."""
        return WorkflowId(
            digests.hash_words(self.chain_id, self.state_machine, self.creator, self.name_hash, version)
        )


@dataclass(frozen=True, slots=True)
class SubmittedTick:
    """A proof whose message hash occurs in the calldata. Its certificate has not been read or verified."""

    source: FeedSource
    proof: StreamProof
    """The proof, with only those keyed values that are under its root."""
    execution_id: ExecutionId
    message_hash: MessageHash


def find_ticks(data: bytes, sources: Collection[FeedSource]) -> Iterator[SubmittedTick]:
    """Yield every proof of these streams in one call's data. A tick may occur repeatedly, with different keys."""
    calldata = _Calldata(data)
    hashes = set(SIGNED_HASH_PATTERN.findall(data))
    for start in (match.start() for match in OFFSET_PATTERN.finditer(data)):
        for proof in calldata.read_proofs(start):
            for source in sources:
                tick = _as_tick_of(source, proof)
                if tick.message_hash not in hashes:
                    continue
                if proof.signed.format is StreamFormat.KEYED:
                    proven = (
                        entry for entry in calldata.read_entries(start) if entry.root == proof.signed.value
                    )
                    tick = replace(tick, proof=replace(proof, keyed=tuple(proven)))
                yield tick


def _as_tick_of(source: FeedSource, proof: StreamProof) -> SubmittedTick:
    origin = (source.chain_id, source.state_machine)
    workflow = source.workflow_id(proof.version)
    execution = ExecutionId(
        digests.hash_words(*origin, workflow, proof.execution_number, proof.initiator, source.payload_hash)
    )
    slot = Slot(*origin, execution, source.phase_index, proof.attempt, proof.tick, proof.round)
    inputs = InputsHash(
        digests.hash_words(digests.PHASE_INPUTS, source.payload_hash, keccak(b""), keccak(b""))
    )
    signed = digests.phase_message_hash(slot, source.operator_set, inputs, proof.signed.encode())
    return SubmittedTick(source, proof, execution, signed)


@dataclass(slots=True)
class _Calldata:
    data: bytes
    words_left: int = MAX_ENTRY_WORDS

    def read_proofs(self, start: int) -> Iterator[StreamProof]:
        """Yield the proof at `start` in each format, or nothing if no feed could read one there."""
        fields = self._follow(start, 0)
        # Tick 0 is a phase's result, which a handler can shape like a stream's value.
        if not 0 < (tick := self._number(fields, 4)) < 2**32:
            return
        version, number, initiator, attempt, _, round, time, count = (
            self._number(fields, i) for i in range(8)
        )
        length = self._number(value_at := self._follow(fields, 8), 0)
        if initiator >> 160 or (attempt | round | time | count) >> 32 or length > MAX_ACTION_BYTES:
            return
        value = self._bytes(value_at + WORD_BYTES, length)
        execution = version, number, Address(initiator.to_bytes(ADDRESS_BYTES))
        for format in StreamFormat:
            definition_hash = self._bytes(start + WORD_BYTES, format.definition_bytes)
            signed = StreamValue(ChainTime(time), count, value, definition_hash, format)
            yield StreamProof(*execution, Attempt(attempt), Tick(tick), Round(round), signed, b"")

    def read_entries(self, start: int) -> Iterator[KeyedValue]:
        """Yield the keyed values of the proof at `start`, up to the first that a feed would reject."""
        array = self._follow(start, 2)
        for index in range(self._number(array, 0)):
            entry = self._follow(array + WORD_BYTES, index)
            value = self._number(entry, 1, signed=True)
            confidence = self._number(entry, 2)
            length = self._number(path := self._follow(entry, 3), 0)
            if length >= self.words_left or confidence >> 64 or not -(2**63) <= value < 2**63:
                return
            self.words_left -= length + len(KeyedValue._fields)
            siblings = tuple(self._bytes(path + (i + 1) * WORD_BYTES) for i in range(length))
            yield KeyedValue(self._bytes(entry), value, confidence, siblings)

    def _follow(self, base: int, index: int) -> int:
        return base + self._number(base, index, signed=True)

    def _number(self, base: int, index: int, signed: bool = False) -> int:
        return int.from_bytes(self._bytes(base + index * WORD_BYTES), signed=signed)

    def _bytes(self, start: int, length: int = WORD_BYTES) -> bytes:
        """Read like the EVM, which finds zeros outside the calldata."""
        return (self.data[start : start + length] if start >= 0 else b"").ljust(length, b"\0")
