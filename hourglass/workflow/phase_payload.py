"""Encodes a phase as a single payload for gRPC performers, which only know tasks.

    magic (8 bytes) ‖ version (1 byte) ‖ abi.encode(the fields of `PAYLOAD_ABI`, in order)

The first byte of the magic never occurs in UTF-8, so no text or JSON begins with it. A plain task's creator controls
its payload: one that begins with the magic is never sent to a performer (`is_phase`). docs/developers/performers.md
describes the format for authors of performers.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.common.keccak import keccak
from hourglass.workflow import abi
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.phases import PhaseType

MAGIC = b"\xffHGPHASE"
VERSION = 1
PAYLOAD_ABI = (
    "bytes32",  # definition hash
    "bytes32",  # execution id
    "uint32",  # phase
    "string",  # its name
    "uint8",  # its type
    "uint32",  # attempt
    "uint32",  # tick
    "uint64",  # deadline
    "address",  # operator
    "bytes",  # payload of the execution
    "uint32[]",  # dependencies …
    "bool[]",  # … whether each has a result …
    "bytes[]",  # … and the results, empty if there is none
    "bool",  # whether a source triggered it
    "bytes",  # the source's data
    "bytes",  # metadata
)
TASK_ID_ABI = ("bytes32", "uint32", "uint32", "uint32")


class UnsupportedVersionError(ValueError):
    """The payload is a phase of a later version."""


@dataclass(frozen=True, slots=True)
class PhasePayload:
    """All inputs of a handler."""

    definition_hash: bytes
    execution_id: ExecutionId
    phase_index: PhaseIndex
    phase_name: str
    phase_type: PhaseType
    attempt: Attempt
    tick: Tick
    deadline: ChainTime
    operator: Address
    payload: bytes
    results: tuple[tuple[PhaseIndex, bytes | None], ...]
    """The dependencies' results; None for those without one."""
    trigger_data: bytes | None
    metadata: bytes

    def encode(self) -> bytes:
        """The payload's bytes. Raises ValueError for a value out of range."""
        values = [
            self.definition_hash,
            self.execution_id,
            self.phase_index,
            self.phase_name,
            int(self.phase_type),
            self.attempt,
            self.tick,
            self.deadline,
            bytes(self.operator),
            self.payload,
            [index for index, _ in self.results],
            [result is not None for _, result in self.results],
            [result or b"" for _, result in self.results],
            self.trigger_data is not None,
            self.trigger_data or b"",
            self.metadata,
        ]
        return MAGIC + bytes([VERSION]) + abi.encode(PAYLOAD_ABI, values)

    @classmethod
    def decode(cls, data: bytes) -> "PhasePayload":
        """The phase in these bytes.

        Raises UnsupportedVersionError for a later version, ValueError for bytes that `encode` never gives.
        """
        if not is_phase(data):
            raise ValueError("it does not begin like a phase's payload")
        start = len(MAGIC) + 1
        if data[start - 1 : start] != bytes([VERSION]):
            raise UnsupportedVersionError(
                f"version {data[start - 1 : start].hex()} is unknown; this release reads {VERSION}"
            )
        *first, phases, present, results, triggered, trigger, metadata = abi.decode(PAYLOAD_ABI, data[start:])
        definition, execution, phase, name, phase_type, attempt, tick, deadline, operator, payload = first
        made = cls(
            definition,
            execution,
            phase,
            name,
            PhaseType(phase_type),
            attempt,
            tick,
            deadline,
            operator,
            payload,
            tuple(_inputs(phases, present, results)),
            trigger if triggered else None,
            metadata,
        )
        if made.encode() != data:
            raise ValueError("it has data for a result or trigger that it marks as missing")
        return made


def _inputs(
    phases: Iterable[int], present: Iterable[bool], results: Iterable[bytes]
) -> Iterable[tuple[PhaseIndex, bytes | None]]:
    for index, there, result in zip(phases, present, results, strict=True):
        yield PhaseIndex(index), result if there else None


def is_phase(payload: bytes) -> bool:
    """Whether it begins like a phase's payload of any version."""
    return payload.startswith(MAGIC)


def task_id_of_phase(execution: ExecutionId, phase: PhaseIndex, attempt: Attempt, tick: Tick) -> bytes:
    """The task hash for a performer: 32 bytes that differ for each attempt and tick."""
    return bytes(keccak(abi.encode(TASK_ID_ABI, [execution, phase, attempt, tick])))


def task_id(digest: bytes) -> bytes:
    """32 bytes in the form of Hourglass' performers: 66 ASCII characters, 0x and lower-case hexadecimal."""
    return b"0x" + digest.hex().encode()
