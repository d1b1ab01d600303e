"""Stops a contract's function or call from being used as its result, as it can be in Ape, Brownie and Solidity."""

from abc import abstractmethod
from enum import Enum
from numbers import Number
from typing import TYPE_CHECKING, Any, NoReturn

from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.slips import reject_slip
from hourglass.workflow.identifiers import HasAddress

SCALARS = (Number, str, bytes, HasAddress, Enum)
"""The types with which an author compares one result."""


def check_not_unread(value: object) -> None:
    """Raise ValueError if an argument is a call in place of its result."""
    if isinstance(value, Unread) and value._unread_function() is not None:
        raise ValueError(value._describe_unread())


class Unread:
    """A mixin whose comparisons and arithmetic raise TypeError with the right spelling."""

    __slots__ = ()

    # The class is no ABC, because the attributes of its metaclass, such as `register`, would pass `hasattr`.
    @abstractmethod
    def _unread_function(self) -> Declaration | None:
        """Return the function whose result this object may be mistaken for, or None if there is no result."""

    def _describe_unread(self) -> str:
        if (function := self._unread_function()) is None:
            return "a call sends nothing and has no result: return it from the handler"
        call = f"target.{function.name}({'…' * bool(function.inputs)})"
        return f"{function.signature} has not been read yet: write `await ctx.chain.read({call})`"

    def _reject(self, *_: object) -> NoReturn:
        raise TypeError(self._describe_unread())

    def _check_comparison(self, other: object) -> None:
        """Reject a slip if `other` looks like a result. None and `[]` do not, because a handler may return them."""
        is_result = isinstance(other, SCALARS) or (
            isinstance(other, tuple | list | dict) and not all(isinstance(item, Unread) for item in other)
        )
        if is_result and self._unread_function() is not None:
            reject_slip(self._describe_unread())

    if not TYPE_CHECKING:  # Type checkers go on reporting these uses.
        __lt__ = __le__ = __gt__ = __ge__ = __getitem__ = __contains__ = __int__ = __float__ = _reject
        __add__ = __sub__ = __mul__ = __truediv__ = __floordiv__ = __mod__ = __and__ = __neg__ = _reject
        __radd__ = __rsub__ = __rmul__ = __rtruediv__ = __rfloordiv__ = __rmod__ = __rpow__ = _reject

        def __getattr__(self, name: str) -> Any:
            if name.startswith("_") or hasattr(type(self), name):
                raise AttributeError(name)
            sending = ". To send a call, return it from the handler" * (self._unread_function() is not None)
            raise AttributeError(f"there is no `.{name}`: {self._describe_unread()}{sending}")
