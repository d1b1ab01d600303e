"""The integer that a handler gets for a phase with `decimals`, which refuses to be mixed with other units."""

from collections.abc import Callable
from dataclasses import is_dataclass, replace
from decimal import Decimal
from typing import Any, TypeGuard

from hourglass.workflow.encoding.builtin_types import PassesAsBuiltin
from hourglass.workflow.encoding.slips import are_slips_checked


def _checked(name: str, keeps_scale: bool = False) -> Callable[..., Any]:
    def operate(self: ScaledInteger, *others: object) -> Any:
        if any(isinstance(other, Decimal | float) for other in others):
            raise TypeError(describe_mixing(self.phase))
        for other in others:
            if isinstance(other, ScaledInteger) and other.decimals != self.decimals:
                raise TypeError(
                    f"the results of {self.phase!r} and {other.phase!r} are integers with {self.decimals} and "
                    f"{other.decimals} decimals: convert each with `to_decimal`, as in `{self.phase}.to_decimal(…)`"
                )
        result = getattr(int, name)(self, *others)
        is_scaled = keeps_scale and type(result) is int
        return ScaledInteger(result, self.phase, self.decimals) if is_scaled else result

    return operate


class ScaledInteger(int, metaclass=PassesAsBuiltin):
    """A value multiplied by a power of ten. `Decimal` ignores these methods if it is the left operand."""

    phase: str
    decimals: int

    def __new__(cls, value: int, phase: str = "", decimals: int = 0) -> ScaledInteger:
        """Wrap the certified integer of the phase with this name."""
        scaled = super().__new__(cls, value)
        scaled.phase = phase
        scaled.decimals = decimals
        return scaled

    __hash__ = int.__hash__
    __eq__ = _checked("__eq__")
    __ne__ = _checked("__ne__")
    __lt__ = _checked("__lt__")
    __le__ = _checked("__le__")
    __gt__ = _checked("__gt__")
    __ge__ = _checked("__ge__")
    __add__ = _checked("__add__", True)
    __sub__ = _checked("__sub__", True)
    __radd__ = _checked("__radd__", True)
    __rsub__ = _checked("__rsub__", True)
    __abs__ = _checked("__abs__", True)
    __neg__ = _checked("__neg__", True)


def is_plain_integer(value: object) -> TypeGuard[int]:
    """Return True for an int or a scaled one. Release 0.9.0 takes no other subclass, such as an `IntEnum`, for one."""
    return type(value) is int or isinstance(value, ScaledInteger)


def describe_mixing(phase: str) -> str:
    """Return the cause and the remedy for a use of a phase's integer with an unscaled number."""
    return (
        f"the result of {phase!r} is an integer that is scaled by its `decimals`, so it has another unit than a "
        f"Decimal or a float: write `{phase}.to_decimal(ctx.result({phase}))`"
    )


def mark_scaled(value: Any, phase: str, decimals: int) -> Any:
    """Return a result with its integers marked, if the running code's rules reject slips."""
    if not are_slips_checked():
        return value
    if type(value) is int:
        return ScaledInteger(value, phase, decimals)
    if is_dataclass(value) and not isinstance(value, type):  # the result of a stream or a series
        if type(latest := getattr(value, "value", None)) is int:
            return replace(value, value=ScaledInteger(latest, phase, decimals))
        if (values := getattr(value, "values", None)) is not None:
            return replace(
                value, values={tick: mark_scaled(number, phase, decimals) for tick, number in values.items()}
            )
    return value
