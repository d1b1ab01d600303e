"""The rules for the ticks of a keyed stream, with a parser and a Merkle tree that share no code with the agent's."""

import re
from collections.abc import Callable, Mapping
from fractions import Fraction

from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.workflows import is_plausible_observation
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address

HEADER_BYTES = 13


def allowed_distance(phase: PhaseDefinition, observed: int) -> Fraction | None:
    """Return how far from its own observation an operator may sign an integer, or None without a tolerance."""
    if b"tolerance=exact " in phase.metadata:
        return Fraction(0)
    if (stated := re.search(rb"tolerance=(?:int256|keys):([0-9.]+)%/([0-9]+) ", phase.metadata)) is None:
        return None
    return max(abs(observed) * Fraction(stated[1].decode()) / 100, Fraction(int(stated[2])))


def parse_columns(data: bytes) -> dict[bytes, list[bytes]]:
    """Parse a key list and the columns of 8-byte numbers after it. Return each ID's numbers, still encoded."""
    end = 4 + int.from_bytes(data[:4], "big")
    ids = []
    offset = 4
    while offset < end:
        key = data[offset + 1 : offset + 1 + (data[offset] or 32)]
        ids.append(keccak(key) if data[offset] else key)
        offset += 1 + len(key)
    numbers = [data[start : start + 8] for start in range(end, len(data), 8)]
    return {id: numbers[index :: len(ids)] for index, id in enumerate(ids)}


def check_keyed_observation(observation: bytes, payload: bytes) -> str | None:
    """Check that a source reported each observed value."""
    for value in _observed_values(observation).values():
        if not is_plausible_observation(abs(value), payload):
            return f"no source reported {value}"
    return None


def check_keyed_root(
    root: bytes,
    values: bytes | None,
    observed: list[tuple[Address, bytes]],
    is_quorum: Callable[[set[Address]], bool],
    allowed_distance: Callable[[int], Fraction | None],
) -> str | None:
    """Check the values that an operator claims to be behind its signed root against the honest observations."""
    if values is None:
        return "it cannot show the values behind the root"
    columns = parse_columns(values)
    if _merkle_root(columns) != root:
        return "its values have another root"
    honest = [(operator, _observed_values(observation)) for operator, observation in observed]
    for id, (value, confidence) in columns.items():
        if not is_quorum({operator for operator, seen in honest if id in seen}):
            return f"no quorum has observed the key 0x{id.hex()[:8]}"
        numbers = [seen[id] for _, seen in honest if id in seen]
        if not min(numbers) <= _int64(value) <= max(numbers):
            return f"{_int64(value)} is outside the range of honest observations"
        if int.from_bytes(confidence, "big") > max(numbers) - min(numbers):
            return "a confidence is wider than the range of honest observations"
        if (limit := allowed_distance(_int64(value))) is None:
            continue
        near = {
            number for number in numbers if abs(number - _int64(value)) <= (allowed_distance(number) or 0)
        }
        if not is_quorum({operator for operator, seen in honest if seen.get(id) in near}):
            return f"no quorum has observed {_int64(value)} within the tolerance"
        if int.from_bytes(confidence, "big") > limit:
            return "a confidence is wider than the tolerance"
    return None


def _observed_values(observation: bytes) -> dict[bytes, int]:
    return {id: _int64(value) for id, (value,) in parse_columns(observation[HEADER_BYTES:]).items()}


def _int64(data: bytes) -> int:
    return int.from_bytes(data, "big", signed=True)


def _merkle_root(columns: Mapping[bytes, list[bytes]]) -> bytes:
    level = [keccak(b"".join([b"\0", id, *columns[id]])) for id in sorted(columns)]
    while len(level) > 1:
        pairs = [sorted(level[start : start + 2]) for start in range(0, len(level), 2)]
        level = [keccak(b"".join([b"\1", *pair])) if pair[1:] else pair[0] for pair in pairs]
    return bytes(level[0])
