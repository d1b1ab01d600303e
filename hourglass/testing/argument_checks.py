"""Rejects arguments of the wrong kind, with which a test could pass for the wrong reason."""

import inspect
import reprlib
from dataclasses import is_dataclass
from types import UnionType

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.encoding.value_codecs import Struct, payload_bytes

BYTES = bytes | bytearray | memoryview


def require_kind(name: str, value: object, kind: type | UnionType, expected: str) -> None:
    """Raise TypeError unless the argument is an instance of `kind`. A bool does not count as a number."""
    if isinstance(value, bool) or not isinstance(value, kind):
        raise wrong_kind_error(name, value, expected)


def wrong_kind_error(name: str, value: object, expected: str) -> TypeError:
    """Return the error for an argument that is not what `expected` describes."""
    if inspect.iscoroutine(value):
        return TypeError(f"`{name}` must be {expected}, not a coroutine: write `await` before the call")
    if isinstance(value, Phase):
        return TypeError(f"`{name}` must be {expected}, not the phase {value.name!r}")
    return TypeError(f"`{name}` must be {expected}, not the {type(value).__name__} {reprlib.repr(value)}")


def require_phase(value: object, name: str = "phase") -> None:
    """Raise TypeError unless the argument is a phase."""
    require_kind(name, value, Phase, "a phase, which is the decorated handler itself")


def encode_payload(payload: bytes | Struct) -> bytes:
    """Encode an execution's input. Raises TypeError for a value that no handler can receive, such as text."""
    if not is_dataclass(payload):
        require_kind("payload", payload, BYTES, 'bytes, such as b"ETH/USD", or a dataclass')
    return payload_bytes(payload)
