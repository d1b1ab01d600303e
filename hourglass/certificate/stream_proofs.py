"""Proofs of stream values, which both clients and the `StreamFeed` contract can verify (`StreamProofs.sol`).

A verifier does not have to trust the sender of a proof. The verifier computes the signed IDs from the proof's fields,
and takes the stake from the operator table.

The module also finds proofs in calldata, and reads them as a feed does.
An ABI decoder would miss proofs that feeds accept. A feed reads its proof in place, so an offset may point backwards or
beyond the proof, and it hashes the version and the execution number as whole words (`DefinitionProofs.sol`). Any
contract may also pass a proof on, so no function selector marks its position.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from hourglass.bls.curve import Backend
from hourglass.certificate import digests
from hourglass.certificate.certification import AnyTable, decode_certificate, verify_certificate_for_curve
from hourglass.certificate.digests import execution_id, inputs_hash, phase_message_hash, workflow_id
from hourglass.certificate.slots import Slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.common.keccak import keccak
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    Attempt,
    BasisPoints,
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
from hourglass.workflow.streams.keyed.tree import KeyedTree, KeyedValue
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

PROOF_ABI = "(uint32,uint64,address,uint32,uint32,uint32,uint64,uint32,bytes,bytes)"
PROOF_TYPES = {
    StreamFormat.PLAIN: (PROOF_ABI,),
    StreamFormat.WITH_DEFINITION: (PROOF_ABI, "bytes32"),
    StreamFormat.KEYED: (PROOF_ABI, "bytes32", "(bytes32,int64,uint64,bytes32[])[]"),
}
FORMAT_BY_FIRST_WORD = {
    abi.encode(["uint256"], [abi.WORD * len(types)]): format for format, types in PROOF_TYPES.items()
}
"""A proof starts with the offset of its first value, which differs between the formats."""


@dataclass(frozen=True, slots=True)
class StreamSource:
    """Identifies a stream by its workflow, its phase and the payload of its executions."""

    chain_id: ChainId
    state_machine: Address
    creator: Address
    workflow: str
    """The workflow's name. Values from all versions of the workflow are accepted."""
    phase_index: PhaseIndex
    payload: bytes
    operator_set: OperatorSetId


@dataclass(frozen=True, slots=True)
class StreamProof:
    """A stream value with its quorum certificate and the fields needed to verify it."""

    version: int
    """The workflow version."""
    execution_number: int
    """The execution's sequence number in the state machine, starting at 1."""
    initiator: Address
    attempt: Attempt
    tick: Tick
    round: Round
    signed: StreamValue
    certificate: bytes
    """The ABI-encoded certificate. It includes a proof for every non-signer, so that it is valid on any chain."""
    keyed: tuple[KeyedValue, ...] = ()
    """The chosen values of a keyed stream, each with its path to the signed root."""
    tree: KeyedTree | None = field(default=None, compare=False, repr=False)
    """All values of a keyed stream's tick, if they are known. The encoded proof does not include them."""

    def with_keys(self, ids: Iterable[bytes]) -> "StreamProof":
        """Return the proof of these keys, in the given order. Keys that the tick lacks are left out.

        Raises ValueError if the proof has no tree.
        """
        if self.tree is None:
            raise ValueError("the stream is not keyed, so its values cannot be chosen by key")
        return replace(self, keyed=tuple(filter(None, map(self.tree.prove, ids))))

    def values_by_key(self, chosen: Mapping[bytes, str] | None) -> dict[str, tuple[int, int]]:
        """Return the value and confidence of each proven key in `chosen`, or with None of every key in the tree."""
        if chosen is not None:
            return {
                chosen[entry.id]: (entry.value, entry.confidence)
                for entry in self.keyed
                if entry.id in chosen
            }
        if (tree := self.tree) is None:
            return {}
        return dict(zip(tree.keys.names, zip(tree.values, tree.confidences, strict=True), strict=True))

    def encode(self) -> bytes:
        """Return the ABI encoding that `StreamFeed.update` accepts."""
        signed = self.signed
        header = self.version, self.execution_number, str(self.initiator), self.attempt, self.tick, self.round
        fields = *header, signed.time, signed.count, signed.value, self.certificate
        types = PROOF_TYPES[signed.format]
        return abi.encode(types, (fields, signed.definition_hash, self.keyed)[: len(types)])

    @classmethod
    def decode(cls, data: bytes) -> "StreamProof":
        """Decode an ABI-encoded proof. Raises ValueError for invalid data."""
        format = FORMAT_BY_FIRST_WORD.get(data[: abi.WORD], StreamFormat.PLAIN)
        return cls._from_abi_values(format, *abi.decode(PROOF_TYPES[format], data))

    @classmethod
    def decode_leniently(cls, data: bytes) -> Iterator["StreamProof"]:
        """Yield the proof that a feed of each format would read from the data. Feeds accept padding."""
        for format, types in PROOF_TYPES.items():
            with suppress(ValueError):
                yield cls._from_abi_values(format, *abi.decode_leniently(types, data))

    @classmethod
    def _from_abi_values(cls, format: StreamFormat, fields: tuple[Any, ...], *rest: Any) -> "StreamProof":
        version, number, initiator, attempt, tick, round, time, count, value, certificate = fields
        signed = StreamValue(time, count, value, rest[0] if rest else b"", format)
        return cls(
            version,
            number,
            Address.parse(initiator),
            Attempt(attempt),
            Tick(tick),
            Round(round),
            signed,
            certificate,
            tuple(KeyedValue(*entry) for entries in rest[1:] for entry in entries),
        )

    def compute_execution_id(self, source: StreamSource) -> ExecutionId:
        """Return the ID of the execution in which the value was signed."""
        chain_and_contract = source.chain_id, source.state_machine
        workflow = workflow_id(*chain_and_contract, source.creator, source.workflow, self.version)
        return execution_id(
            *chain_and_contract, workflow, self.execution_number, self.initiator, source.payload
        )

    def message_hash(self, source: StreamSource) -> MessageHash:
        """Return the message hash that the certificate must sign if the value comes from `source`."""
        slot = Slot(
            source.chain_id,
            source.state_machine,
            self.compute_execution_id(source),
            source.phase_index,
            self.attempt,
            self.tick,
            self.round,
        )
        inputs = inputs_hash(source.payload, ())
        return phase_message_hash(slot, source.operator_set, inputs, self.signed.encode())

    def check(self, source: StreamSource, table: AnyTable, threshold: BasisPoints, backend: Backend) -> None:
        """Raise RefusedError(CERTIFICATE_REJECTED) unless a quorum of this table's stake has signed the value."""
        try:
            certificate = decode_certificate(table, self.certificate)
            # Readers pass these bytes on. Padding would cost them gas, and feeds reject moved offsets.
            if certificate.encode() != self.certificate:
                raise ValueError("the data is not a canonical ABI encoding")
            weights = verify_certificate_for_curve(certificate, table, backend)
        except ValueError as error:
            raise RefusedError(
                Reason.CERTIFICATE_REJECTED, f"The stream value's certificate cannot be decoded: {error}."
            ) from error
        if not self.tick or certificate.message_hash != self.message_hash(source):
            raise RefusedError(
                Reason.CERTIFICATE_REJECTED, "The certificate does not sign this stream value."
            )
        if not quorum_reached(weights, table.total_weights, threshold):
            raise RefusedError(Reason.CERTIFICATE_REJECTED, "Too little stake has signed the stream value.")
        if self.tree is not None and self.tree.root != self.signed.value:
            raise RefusedError(Reason.CERTIFICATE_REJECTED, "The listed values do not have the signed root.")
        for value in self.keyed:
            if value.root != self.signed.value:
                detail = f"The value of key 0x{value.id.hex()} is not under the signed root."
                raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)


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
