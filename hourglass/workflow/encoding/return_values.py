"""Decodes a call's return data to a tuple that notices when a handler takes it for the flag that it holds.

Python treats `(False, b"")` as true. `if result:` is therefore a slip, unless it tests for a failed read, as in
`if result and result.upkeepNeeded:`. Only what follows tells the two apart, so the handler fails when it ends.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.abi_values import NamedValues, decode_values, named_type

_tested: ContextVar[list["FlaggedValues"] | None] = ContextVar("tested", default=None)
"""The tuples whose truth value the running handler has taken."""


class FlaggedValues(NamedValues):
    """Several return values of which the first is False, as when a checker reports that nothing is due."""

    _function = ""
    _is_examined = False

    def __bool__(self) -> bool:
        if not self._is_examined and (tested := _tested.get()) is not None:
            tested.append(self)
        elif not self._is_examined and self._is_checker():
            raise self._truth_error()
        return True

    def __getitem__(self, key: Any) -> Any:
        value = super().__getitem__(key)
        # Another function's flag may be one field among others, such as `isLong`.
        self._is_examined |= value is False or isinstance(key, slice) or not self._is_checker()
        return value

    def __iter__(self) -> Iterator[Any]:
        self._is_examined = True
        return super().__iter__()

    def __eq__(self, other: object) -> Any:
        self._is_examined |= other is not None
        return super().__eq__(other)

    __hash__ = tuple.__hash__

    def __reduce__(self) -> tuple[Any, ...]:
        return _flag_values, (self._function, self._names, tuple(self))

    def _is_checker(self) -> bool:
        """Return True for the `(bool, bytes)` of Chainlink's `checkUpkeep` and Gelato's `checker`."""
        return len(self) == 2 and isinstance(super().__getitem__(1), bytes)

    def _truth_error(self) -> TypeError:
        return TypeError(
            f"{self._function} returned a tuple that starts with False, but the tuple itself was tested, which is "
            f"always true: {self._describe_choice()}. To test for a missing result, write `is None`"
        )


@contextmanager
def checking_tested_tuples() -> Iterator[None]:
    """Raise TypeError at the end if the enclosed code has tested a call's tuple instead of its flag."""
    tested = list[FlaggedValues]()
    token = _tested.set(tested)
    try:
        yield
    finally:
        _tested.reset(token)
    for values in tested:
        if not values._is_examined:
            raise values._truth_error()


def decode_return_values(function: Declaration, data: bytes) -> Any:
    """Decode return data to one value or a tuple. Raises ValueError if it does not match the declaration."""
    outputs = function.outputs or ()
    values: Any = decode_values(outputs, data)
    names = tuple(output.name for output in outputs)
    if len(outputs) == 1:
        return values[0]
    if outputs and values[0] is False:
        return _flag_values(function.signature, names, values)
    # Foundry's notation keeps the plain tuple of earlier releases if it has no names and no flag.
    is_plain = not outputs or (function.kind is None and outputs[0].type != "bool")
    return values if is_plain else named_type(NamedValues, names)(values)


def _flag_values(function: str, names: tuple[str, ...], values: Sequence[Any]) -> FlaggedValues:
    flagged: FlaggedValues = named_type(FlaggedValues, names)(values)
    flagged._function = function
    return flagged
