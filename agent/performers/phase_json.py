"""The JSON form of a phase payload, for `performer.phase_format: json`. docs/reference/performers.md specifies it."""

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Sequence
from contextlib import suppress

from hourglass.chain.reading.view_calls import parse_hex_bytes
from hourglass.common.bounded_json import parse_json
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.phase_payload import (
    PhasePayload,
    UnsupportedVersionError,
    format_task_id,
    task_id_of_phase,
)
from hourglass.workflow.phases import PhaseType

MARKER = "hourglass_phase"
VERSION = 1
PREFIX = f'{{"{MARKER}":'.encode()
PHASE_KEYS = (MARKER, "definition_hash", "execution_id", "phase_index", "phase_name", "phase_type")
"""The keys that identify a phase. Ordinary tasks may use the others, such as `payload`."""
OBJECT_START = re.compile(r"(?:\s|null)*+\{")
"""A streaming decoder reads `null` into a struct without an error, and may then read the next value."""
TOKEN = re.compile(
    r'(?P<key>"(?:[^"\\]|\\.)*+")(?=\s*+:)|"(?:[^"\\]|\\.)*+"?|(?P<open>[{\[])|(?P<close>[}\]])', re.DOTALL
)
"""A key, another string, or a bracket. Each character is read at most twice."""


def has_phase_key(payload: bytes) -> bool:
    """Return True if a task's payload starts as a JSON object that has one of `PHASE_KEYS`, in any case.

    The payload is scanned instead of parsed, because parsers disagree on the limits of numbers and nesting, and some
    fill fields before they fail.
    """
    text = payload.decode(json.detect_encoding(payload), errors="replace")
    if not OBJECT_START.match(text):
        return False
    depth = 0
    for token in TOKEN.finditer(text):
        depth += (token.lastgroup == "open") - (token.lastgroup == "close")
        if depth == 1 and token.lastgroup == "key":
            with suppress(ValueError):  # a key with an invalid escape matches no field
                # `casefold` also maps U+017F and U+212A to letters, as Go does.
                if parse_json(token["key"]).casefold() in PHASE_KEYS:
                    return True
    return False


def encode_phase(phase: PhasePayload, phases: Sequence[PhaseDefinition]) -> bytes:
    """Encode a phase as one JSON object that starts with `PREFIX`."""
    fields = {
        MARKER: VERSION,
        "task_id": format_task_id(task_id_of_phase(phase)).decode(),
        "definition_hash": f"0x{phase.definition_hash.hex()}",
        "execution_id": f"0x{phase.execution_id.hex()}",
        "phase_index": phase.phase_index,
        "phase_name": phase.phase_name,
        "phase_type": phase.phase_type.name,
        "attempt": phase.attempt,
        "tick": phase.tick,
        "deadline": phase.deadline,
        "operator": f"0x{phase.operator.hex()}",
        "payload": phase.payload,
        "dependencies": [
            {"index": index, "name": phases[index].name, "result": result} for index, result in phase.results
        ],
        "trigger_data": phase.trigger_data,
        "metadata": phase.metadata,
    }
    return json.dumps(fields, separators=(",", ":"), default=lambda data: b64encode(data).decode()).encode()


def decode_phase(data: bytes) -> PhasePayload:
    """Decode the output of `encode_phase`. Raises UnsupportedVersionError, or ValueError if the data is malformed."""
    try:
        fields = parse_json(data)
        if fields[MARKER] != VERSION:
            raise UnsupportedVersionError(f"{MARKER} is {fields[MARKER]!r:.20}, expected {VERSION}")
        phase = PhasePayload(
            definition_hash=parse_hex_bytes(fields["definition_hash"]),
            execution_id=ExecutionId(parse_hex_bytes(fields["execution_id"])),
            phase_index=fields["phase_index"],
            phase_name=fields["phase_name"],
            phase_type=PhaseType[fields["phase_type"]],
            attempt=fields["attempt"],
            tick=fields["tick"],
            deadline=fields["deadline"],
            operator=Address.parse(fields["operator"]),
            payload=b64decode(fields["payload"], validate=True),
            results=tuple(
                (entry["index"], _from_base64(entry["result"])) for entry in fields["dependencies"]
            ),
            trigger_data=_from_base64(fields["trigger_data"]),
            metadata=b64decode(fields["metadata"], validate=True),
        )
        phase.encode()  # checks each field's type and range
        if parse_hex_bytes(fields["task_id"]) != task_id_of_phase(phase):
            raise ValueError("the phase's task_id does not match its execution, phase, attempt and tick")
    except (KeyError, TypeError, AttributeError, RecursionError) as error:
        raise ValueError(f"a field of the JSON phase is missing or invalid: {error!r:.100}") from error
    return phase


def _from_base64(text: str | None) -> bytes | None:
    return None if text is None else b64decode(text, validate=True)
