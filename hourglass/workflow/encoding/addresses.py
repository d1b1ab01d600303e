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

from hourglass.workflow.encoding.comparable_bytes import ComparableBytes, HexText, number_in
from hourglass.workflow.encoding.slips import FLAG_REMEDY, reject_slip
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, HasAddress, to_address

ADDRESS_TEXT = re.compile(r"0[xX][0-9a-fA-F]{40}")
ENS_NAME = re.compile(r"[\w.-]+\.eth")


def address_bytes(value: object) -> bytes | None:
    """Return the 20 bytes of an address in any form and letter case, or None if the value is not an address."""
    if isinstance(value, HasAddress):
        value = value.address
    if isinstance(value, str):
        return bytes.fromhex(value[2:]) if ADDRESS_TEXT.fullmatch(value) else None
    return bytes(value) if isinstance(value, bytes | bytearray) and len(value) == ADDRESS_BYTES else None


def _as_number(value: object) -> int | None:
    """Return the value of a word from the chain, of 0 or of "0x0". An ENS name and a bool are slips."""
    if isinstance(value, str) and ENS_NAME.fullmatch(value):
        reject_slip(
            f"an address never equals the ENS name {value!r}, which is not resolved: write its address"
        )
        return None
    if isinstance(value, bool):
        reject_slip(f"an address never equals {value}: {FLAG_REMEDY}")
        return None
    if isinstance(value, ComparableBytes) and len(value) == WORD_BYTES:
        return int.from_bytes(value)
    if isinstance(value, HexText):
        return number_in(f"0x{value}")
    return number_in(value)


def _by_value(compare: Callable[[Any, Any], bool]) -> Callable[[Any, object], bool]:
    def method(self: Any, other: object) -> bool:
        own = address_bytes(self)
        others = address_bytes(other)
        if own is not None and others is not None:
            return compare(own, others)
        if (
            own is not None
            and compare in (operator.eq, operator.ne)
            and (number := _as_number(other)) is not None
        ):
            return compare(int.from_bytes(own), number)
        fallback: bool = getattr(super(ComparesAsAddress, self), f"__{compare.__name__}__")(other)
        return fallback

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
    """Convert an address or a word, also in a list, to a type that compares by value. Its hash and text stay.

    Other bytes stay plain, because they may be a document, and some parsers reject subclasses.
    """
    if type(value) is bytes and len(value) == WORD_BYTES:
        return ComparableBytes(value)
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
