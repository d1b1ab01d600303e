"""Proofs of stream values, which both clients and the `StreamFeed` contract can verify (`StreamProofs.sol`).

A verifier does not have to trust the sender of a proof. The verifier computes the signed IDs from the proof's fields,
and takes the stake from the operator table.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.bls.curve import Backend
from hourglass.certificate.certification import AnyTable, decode_certificate, verify_certificate_for_curve
from hourglass.certificate.digests import execution_id, inputs_hash, phase_message_hash, workflow_id
from hourglass.certificate.slots import Slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BasisPoints,
    ChainId,
    ExecutionId,
    MessageHash,
    OperatorSetId,
    PhaseIndex,
    Round,
    Tick,
)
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

    def with_keys(self, ids: Iterable[bytes]) -> StreamProof:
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
    def decode(cls, data: bytes) -> StreamProof:
        """Decode an ABI-encoded proof. Raises ValueError for invalid data."""
        format = FORMAT_BY_FIRST_WORD.get(data[: abi.WORD], StreamFormat.PLAIN)
        return cls._from_abi_values(format, *abi.decode(PROOF_TYPES[format], data))

    @classmethod
    def decode_leniently(cls, data: bytes) -> Iterator[StreamProof]:
        """Yield the proof that a feed of each format would read from the data. Feeds accept padding."""
        for format, types in PROOF_TYPES.items():
            with suppress(ValueError):
                yield cls._from_abi_values(format, *abi.decode_leniently(types, data))

    @classmethod
    def _from_abi_values(cls, format: StreamFormat, fields: tuple[Any, ...], *rest: Any) -> StreamProof:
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
