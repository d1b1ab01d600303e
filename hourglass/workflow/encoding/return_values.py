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

_tested: ContextVar[list["ReturnValues"] | None] = ContextVar("tested", default=None)
"""The tuples with a False whose truth value the running handler has taken."""


class ReturnValues(NamedValues):
    """Several return values, or a returned struct."""

    _function = ""
    _is_examined = False
    """True once a value has been taken. If the first value is False, it must be that one."""

    def __bool__(self) -> bool:
        if not self._is_examined and any(value is False for value in super().__iter__()):
            if (tested := _tested.get()) is None:
                raise self._truth_error()
            tested.append(self)
        return True

    def __getitem__(self, key: Any) -> Any:
        value = super().__getitem__(key)
        self._is_examined |= value is False or isinstance(key, slice) or super().__getitem__(0) is not False
        return value

    def __iter__(self) -> Iterator[Any]:
        self._is_examined = True
        return super().__iter__()

    def __eq__(self, other: object) -> Any:
        self._is_examined |= other is not None
        return super().__eq__(other)

    __hash__ = tuple.__hash__

    def __reduce__(self) -> tuple[Any, ...]:
        return _name_results, (self._function, self._names, tuple(self))

    def _truth_error(self) -> TypeError:
        return TypeError(
            f"{self._function} returned a tuple that holds False, but the tuple itself was tested, which is always "
            f"true: {self._describe_choice()}. To test for a missing result, write `is None`"
        )


@contextmanager
def checking_tested_tuples() -> Iterator[None]:
    """Raise TypeError at the end if the enclosed code has tested a call's tuple instead of its flag."""
    tested = list[ReturnValues]()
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
    if len(outputs) == 1:
        outputs, values = outputs[0].components, values[0]
    names = tuple(output.name for output in outputs)
    has_flag = any(output.type == "bool" for output in outputs)
    # Foundry's notation without names keeps its plain tuple, unless that could hide a False.
    if not outputs or (function.kind is None and not any(names) and not has_flag):
        return values
    return _name_results(function.signature, names, values)


def _name_results(function: str, names: tuple[str, ...], values: Sequence[Any]) -> ReturnValues:
    results: ReturnValues = named_type(ReturnValues, names)(values)
    results._function = function
    return results
