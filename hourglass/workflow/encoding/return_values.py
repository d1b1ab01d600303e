"""Decodes a call's return data to a tuple that notices when a handler takes it for the flag with which it starts.

Python treats `(False, b"")` as true. `if result:` is therefore a slip, unless it tests for a failed read, as in
`if result and result.upkeepNeeded:`. Only the rest of the handler tells the two apart, so it fails when it ends.
That needs rules that reject slips, because a right handler may return before it looks at the flag.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, ClassVar

from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.abi_values import NamedValues, decode_values, named_type
from hourglass.workflow.encoding.slips import are_slips_checked

CHECKER_TYPES = ("bool", "bytes")
"""The return types of Chainlink's `checkUpkeep` and Gelato's `checker`."""


@dataclass(slots=True)
class _Uses:
    """A handler's uses of flagged results. They count by function, because a loop may end before its last result."""

    tested: dict[str, FlaggedValues] = field(default_factory=dict)
    examined: set[str] = field(default_factory=set)


_uses: ContextVar[_Uses | None] = ContextVar("uses", default=None)


def is_checker(function: Declaration) -> bool:
    """Return True if a function reports whether an action is due, and with which data."""
    return tuple(output.type for output in function.outputs or ()) == CHECKER_TYPES


class FlaggedValues(NamedValues):
    """Several return values, of which the first is a bool."""

    __slots__ = ()
    _function: ClassVar[Declaration]
    __hash__ = tuple.__hash__

    def __bool__(self) -> bool:
        if super().__getitem__(0) or not are_slips_checked():
            return True
        if (uses := _uses.get()) is not None:
            uses.tested[self._function.signature] = self
        elif is_checker(self._function):
            raise self._truth_error()
        return True

    def __getitem__(self, key: Any) -> Any:
        value = super().__getitem__(key)
        # Another function's flag may be one field among others, such as `isLong`.
        if isinstance(value, bool | tuple) or not is_checker(self._function):
            self._record_examination()
        return value

    def __iter__(self) -> Iterator[Any]:
        self._record_examination()
        return super().__iter__()

    def __eq__(self, other: object) -> Any:
        if other is not None:
            self._record_examination()
        return super().__eq__(other)

    def __reduce__(self) -> tuple[Any, ...]:
        return _flag_values, (self._function, tuple(self))

    def _record_examination(self) -> None:
        if (uses := _uses.get()) is not None:
            uses.examined.add(self._function.signature)

    def _truth_error(self) -> TypeError:
        return TypeError(
            f"{self._function.signature} returned a tuple that starts with False, but the tuple itself was tested, "
            f"which is always true: {self._describe_choice()}"
        )


@contextmanager
def checking_tested_tuples() -> Iterator[None]:
    """Raise TypeError at the end if the enclosed code has tested a function's tuples instead of their flags."""
    token = _uses.set(uses := _Uses())
    try:
        yield
    finally:
        _uses.reset(token)
    for signature, values in uses.tested.items():
        if signature not in uses.examined:
            raise values._truth_error()


def decode_return_values(function: Declaration, data: bytes) -> Any:
    """Decode return data to one value or a tuple. Raises ValueError if it does not match the declaration."""
    outputs = function.outputs or ()
    values = decode_values(outputs, data)
    if len(outputs) == 1:
        return values[0]
    if outputs and outputs[0].type == "bool":
        return _flag_values(function, values)
    # Foundry's notation without names keeps the plain tuple of earlier releases.
    return values if function.kind is None or not outputs else _tuple_type(NamedValues, function)(values)


def _flag_values(function: Declaration, values: Sequence[Any]) -> Any:
    return _tuple_type(FlaggedValues, function)(values)


@lru_cache(1_024)
def _tuple_type(base: type[NamedValues], function: Declaration) -> Any:
    named = named_type(base, tuple(output.name for output in function.outputs or ()))
    return type(named.__name__, (named,), {"__slots__": (), "_function": function})
