"""Encodes a phase's inputs for a gRPC performer. The performer protocol supports only tasks, so the inputs are sent as
a task's payload.

The format is an 8-byte magic prefix, a 1-byte version, and the `abi.encode` of the fields in `PAYLOAD_ABI`.

The prefix starts with a byte that never occurs in UTF-8, so it cannot be confused with text or JSON. The creator of a
TaskMailbox task could still put the prefix in a payload to imitate a phase. Such a task is never sent to a performer
(see `is_phase_payload`). docs/reference/performers.md specifies the format.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.common.keccak import keccak
from hourglass.workflow.encoding import abi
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
    """The phase payload uses a format version that this release cannot read."""


@dataclass(frozen=True, slots=True)
class PhasePayload:
    """The inputs of a phase, as sent to a gRPC performer."""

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
    """The result of each dependency by phase index, or None for a dependency without a result."""
    trigger_data: bytes | None
    metadata: bytes

    def encode(self) -> bytes:
        """Encode the payload.

        Returns:
            The magic prefix, the version byte and the ABI-encoded fields.

        Raises:
            ValueError: A field is out of range for its ABI type.
        """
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
    def decode(cls, data: bytes) -> PhasePayload:
        """Decode a phase payload.

        Args:
            data: The payload of the task that the performer received.

        Returns:
            The phase's inputs.

        Raises:
            UnsupportedVersionError: The payload has an unknown format version.
            ValueError: The data is not a canonically encoded phase payload.
        """
        if not is_phase_payload(data):
            raise ValueError("the data does not start with the phase payload prefix")
        start = len(MAGIC) + 1
        if data[start - 1 : start] != bytes([VERSION]):
            raise UnsupportedVersionError(
                f"version {data[start - 1 : start].hex()} is unknown; this release reads {VERSION}"
            )
        *first, phases, present, results, triggered, trigger, metadata = abi.decode(PAYLOAD_ABI, data[start:])
        definition, execution, phase, name, phase_type, attempt, tick, deadline, operator, payload = first
        decoded = cls(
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
            tuple(_zip_dependency_results(phases, present, results)),
            trigger if triggered else None,
            metadata,
        )
        if decoded.encode() != data:
            raise ValueError("the payload has data for a result or trigger that it marks as missing")
        return decoded


def _zip_dependency_results(
    phases: Iterable[int], present: Iterable[bool], results: Iterable[bytes]
) -> Iterable[tuple[PhaseIndex, bytes | None]]:
    for index, has_result, result in zip(phases, present, results, strict=True):
        yield PhaseIndex(index), result if has_result else None


def is_phase_payload(payload: bytes) -> bool:
    """Return True if the payload starts with the phase payload prefix, regardless of version."""
    return payload.startswith(MAGIC)


def task_id_of_phase(phase: PhasePayload) -> bytes:
    """Return the 32-byte task hash sent to a performer, which is unique per execution, phase, attempt and tick."""
    values = [phase.execution_id, phase.phase_index, phase.attempt, phase.tick]
    return bytes(keccak(abi.encode(TASK_ID_ABI, values)))


def format_task_id(digest: bytes) -> bytes:
    """Format a 32-byte hash as a Hourglass performer task ID: "0x" and 64 lowercase hex digits, in ASCII."""
    return b"0x" + digest.hex().encode()
