"""Converts attestations and observations to and from the journal's rows, in the column order of `schema.py`."""

import sqlite3

from agent.journal.port import JournalEntry, PrunedAttempt
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    ChainId,
    Digest,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    Tick,
)
from messages.types import Attestation, Observation

ATTESTATION_VALUES = f"attestations VALUES ({', '.join('?' * 15)})"
OBSERVATION_VALUES = f"observations VALUES ({', '.join('?' * 12)})"


def slot_key(slot: ObservationSlot | Slot) -> tuple[object, ...]:
    """Return the values of `SLOT_COLUMNS`, with which every row begins."""
    # Store the chain ID as text, because it can exceed SQLite's integer range.
    return (
        str(slot.chain_id),
        bytes(slot.state_machine),
        slot.execution_id,
        slot.phase_index,
        slot.attempt,
        slot.tick,
    )


def attestation_row(digest: Digest, attestation: Attestation) -> tuple[object, ...]:
    """Return the parameters for `ATTESTATION_VALUES`."""
    return (
        *slot_key(attestation.slot),
        attestation.slot.round,
        digest,
        bytes(attestation.operator_set.avs),
        attestation.operator_set.number,
        bytes(attestation.operator),
        attestation.inputs_hash,
        attestation.reference_timestamp,
        attestation.result,
        attestation.signature,
    )


def observation_row(observation: Observation) -> tuple[object, ...]:
    """Return the parameters for `OBSERVATION_VALUES`."""
    signed = observation.observation
    return (
        *slot_key(observation.slot),
        bytes(observation.operator_set.avs),
        observation.operator_set.number,
        bytes(signed.operator),
        observation.inputs_hash,
        signed.value,
        signed.signature,
    )


def entry_from_row(slot: ObservationSlot, row: tuple[object, ...]) -> JournalEntry:
    """Decode a row of `attestations` that belongs to this slot."""
    round, digest, avs, number, operator, inputs, timestamp, result, signature = row[6:]
    attestation = Attestation(
        slot.in_round(Round(int(str(round)))),
        OperatorSetId(Address(require_blob(avs)), int(str(number))),
        Address(require_blob(operator)),
        InputsHash(require_blob(inputs)),
        ReferenceTimestamp(int(str(timestamp))),
        require_blob(result),
        require_blob(signature),
    )
    return JournalEntry(Digest(require_blob(digest)), attestation)


def observation_from_row(slot: ObservationSlot, row: tuple[object, ...]) -> Observation:
    """Decode the slot's row of `observations`."""
    avs, number, operator, inputs, value, signature = row[6:]
    return Observation(
        slot,
        OperatorSetId(Address(require_blob(avs)), int(str(number))),
        InputsHash(require_blob(inputs)),
        SignedObservation(Address(require_blob(operator)), require_blob(value), require_blob(signature)),
    )


def pruned_attempt_from_row(row: tuple[object, ...]) -> PrunedAttempt:
    """Decode a row of `past`."""
    execution, phase, attempt = row
    return ExecutionId(require_blob(execution)), PhaseIndex(int(str(phase))), Attempt(int(str(attempt)))


def slot_from_row(row: tuple[object, ...]) -> ObservationSlot:
    """Decode a row's slot. The slot kind is not stored, and is derived from the attempt number."""
    chain_id, machine, execution, phase, attempt, tick = row[:6]
    number = int(str(attempt))
    return ObservationSlot(
        ChainId(int(str(chain_id))),
        Address(require_blob(machine)),
        ExecutionId(require_blob(execution)),
        PhaseIndex(int(str(phase))),
        Attempt(number),
        Tick(int(str(tick))),
        ContractKind.from_attempt(number),
    )


def require_blob(value: object) -> bytes:
    """Return a BLOB column's value. A damaged journal, or one without STRICT tables, can hold any type."""
    if not isinstance(value, bytes):
        raise sqlite3.DatabaseError("a BLOB column of the journal holds a value that is not bytes")
    return value
