"""The address types that authors get, which compare by value with every other form of an address.

`Address` itself compares as plain bytes, because nodes use it as a dictionary key on their hot paths.

Python derives the hashes of `str` and `bytes` from their content, so no address can share a hash with both. Each type
here keeps the hash of its base class, on which earlier programs rely. `str(address)` is a key that all forms agree on.

Give authors every new address as `AddressText`. `AuthorAddress` is for the values that earlier releases gave as bytes,
which programs look up among topics' last 20 bytes, payloads and results of type `bytes`.
"""

import operator
import re
from collections.abc import Callable
from typing import Any

from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, HasAddress, to_address

ADDRESS_TEXT = re.compile(r"0[xX][0-9a-fA-F]{40}")


def address_bytes(value: object) -> bytes | None:
    """Return the 20 bytes of an address in any form and letter case, or None if the value is not an address."""
    if isinstance(value, HasAddress):
        value = value.address
    if isinstance(value, str):
        return bytes.fromhex(value[2:]) if ADDRESS_TEXT.fullmatch(value) else None
    return bytes(value) if isinstance(value, bytes | bytearray) and len(value) == ADDRESS_BYTES else None


def _by_value(compare: Callable[[bytes, bytes], bool]) -> Callable[[Any, object], bool]:
    def method(self: Any, other: object) -> bool:
        own, others = address_bytes(self), address_bytes(other)
        if own is None or others is None:
            fallback: bool = getattr(super(ComparesAsAddress, self), f"__{compare.__name__}__")(other)
            return fallback
        return compare(own, others)

    return method


class ComparesAsAddress:
    """A mixin that compares and orders addresses as Solidity does: by their numeric value."""

    __slots__ = ()
    __eq__ = _by_value(operator.eq)
    __ne__ = _by_value(operator.ne)
    __lt__ = _by_value(operator.lt)
    __le__ = _by_value(operator.le)
    __gt__ = _by_value(operator.gt)
    __ge__ = _by_value(operator.ge)


class AddressText(ComparesAsAddress, str):
    """An address string. Calls and events give it to handlers in checksummed form."""

    __slots__ = ()
    __hash__ = str.__hash__


class _IncludesEveryAddress(type):
    """Keeps `isinstance(value, hourglass.Address)` true for the plain addresses that the client returns."""

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, Address) if cls is AuthorAddress else super().__instancecheck__(instance)


class AuthorAddress(ComparesAsAddress, Address, metaclass=_IncludesEveryAddress):
    """An EVM address, stored as 20 bytes. It equals the same address as a string in any letter case.

    `str()` returns the EIP-55 checksummed form.
    """

    __slots__ = ()
    __hash__ = bytes.__hash__


# The name of a handler's result type is part of stored records and of messages.
AuthorAddress.__name__ = Address.__name__


def make_comparable(value: Any) -> Any:
    """Convert an address, also as a string or in a list, to a type that compares by value. Its hash and text stay."""
    if type(value) is list:
        return list(map(make_comparable, value))
    if type(value) is str and ADDRESS_TEXT.fullmatch(value):
        return AddressText(value)
    return AuthorAddress(value) if type(value) is Address else value


def author_address(value: object) -> Address:
    """Convert an address in any form to the type that authors get. Raises ValueError if it is not an address."""
    return value if type(value) is AuthorAddress else AuthorAddress(to_address(value))


def address_text(value: object) -> str:
    """Convert an address in any form to the string that calls return. Raises ValueError if it is not an address."""
    return AddressText(to_address(value))
