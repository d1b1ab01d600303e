"""The bytes that handlers read from a chain, which compare by value with hexadecimal text, numbers and addresses.

Arguments, filters and mocks accept all these forms, so authors write their constants in any of them. Each type keeps
the hash and the text of its base class, on which earlier programs rely.
"""

import re
from dataclasses import fields, replace
from typing import Any

from hourglass.workflow.encoding.builtin_types import PassesAsBuiltin
from hourglass.workflow.encoding.slips import FLAG_REMEDY, reject_slip
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, HasAddress

HEX_DIGITS = re.compile(r"(?P<prefix>0[xX])?(?P<digits>[0-9a-fA-F]*)")


def number_in(value: object) -> int | None:
    """Return the value of an int, an address or text such as "0x0", or None for anything else."""
    if isinstance(value, str):
        written = HEX_DIGITS.fullmatch(value)
        return int(value, 16) if written and written["prefix"] and written["digits"] else None
    if isinstance(value, Address | HasAddress):
        return int.from_bytes(bytes(value))
    return value if isinstance(value, int) else None


class NegatesEquality:
    """A mixin that derives `!=` from `==`. A subclass of a built-in type would inherit that type's `!=`."""

    __slots__ = ()

    def __ne__(self, other: object) -> Any:
        is_equal = self.__eq__(other)
        return is_equal if is_equal is NotImplemented else not is_equal


class HexText(NegatesEquality, str, metaclass=PassesAsBuiltin):
    """The result of `hex()`. It equals the same digits with `0x`, which hexbytes before 1.0 and ethers include."""

    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> Any:
        if isinstance(other, str) and (written := HEX_DIGITS.fullmatch(other)):
            is_padded = len(self) == 2 * WORD_BYTES and len(written["digits"]) == 2 * ADDRESS_BYTES
            return str.__eq__(self, written["digits"].lower().zfill(len(self) * is_padded))
        return str.__eq__(self, other)

    def __getitem__(self, key: Any) -> str:
        if key == slice(2, None):
            return _HexSuffix(super().__getitem__(key))
        return (_HexPrefix if getattr(key, "stop", None) else HexText)(super().__getitem__(key))

    def lower(self) -> str:
        """Return the digits, which are in lowercase already."""
        return self

    def startswith(self, prefix: Any, *bounds: Any) -> bool:
        """Return True if the digits start with the prefix, with or without `0x`. Alone, `0x` is no prefix."""
        if isinstance(prefix, tuple):
            return any(self.startswith(option, *bounds) for option in prefix)
        is_hex = isinstance(prefix, str) and number_in(prefix) is not None
        return super().startswith(prefix[2:].lower() if is_hex else prefix, *bounds)


class ComparableBytes(NegatesEquality, bytes, metaclass=PassesAsBuiltin):
    """Bytes that equal their hexadecimal text and their number. A word also equals the address that it holds."""

    __slots__ = ()
    __hash__ = bytes.__hash__

    def __eq__(self, other: object) -> Any:
        if isinstance(other, str):
            return self._equals_text(other)
        if isinstance(other, bool):
            reject_slip(
                f"bytes from the chain are not a bool, so they cannot be compared with {other}: {FLAG_REMEDY}"
            )
            return self._equals_flag(other)
        if isinstance(other, int):
            return int.from_bytes(self, signed=other < 0) == other
        if isinstance(other, Address | HasAddress):
            return len(self) in (ADDRESS_BYTES, WORD_BYTES) and int.from_bytes(self) == number_in(other)
        return bytes.__eq__(self, other)

    def __getitem__(self, key: Any) -> Any:
        part = super().__getitem__(key)
        if isinstance(key, slice):
            return _RawPrefix(part) if key.stop else RawBytes(part)
        return part

    def hex(self, *arguments: Any, **named: Any) -> str:
        """Return the hexadecimal digits, without `0x`."""
        digits = super().hex(*arguments, **named)
        return digits if arguments or named else HexText(digits)

    def lower(self) -> bytes:
        """Return the bytes with ASCII letters in lowercase, which no longer have the original's hexadecimal text."""
        return _LowercaseBytes(super().lower())

    def _equals_flag(self, flag: bool) -> bool:
        # A handler may mark a failed or missing read with False, which a zero word must not match.
        return flag and int.from_bytes(self) == 1

    def _equals_text(self, text: str) -> bool:
        written = HEX_DIGITS.fullmatch(text)
        if written and len(written["digits"]) == 2 * len(self):
            return bytes.hex(self) == written["digits"].lower()
        if written and (written["prefix"] or not text):
            return len(self) == WORD_BYTES and int.from_bytes(self) == number_in(text)
        # The text is not quoted, because the error is published and the text may be a secret.
        reject_slip(
            'bytes from the chain never equal text, unless it is hexadecimal such as "0x12ab". For a `bytes32` name, '
            'compare with `text.encode().ljust(32, b"\\0")`. For a role or an indexed string, which are hashes, '
            "compare with `key_id(text)`"
        )
        return False


class _ChecksLength:
    """A mixin for a slice with an end. In ethers, `data[:10] == "0xa9059cbb"` works because the data is text."""

    __slots__ = ()

    def __eq__(self: Any, other: object) -> Any:
        if (
            isinstance(other, str)
            and len(other) == len(self) >= len("0xa9059cbb")
            and number_in(other) is not None
        ):
            reject_slip(
                f"the slice counts the characters of the text, with `0x`, but that text has {len(other) // 2 - 1} "
                'bytes: slice the bytes themselves, as in `data[:4] == "0xa9059cbb"`'
            )
            return False
        return super().__eq__(other)

    def __hash__(self) -> int:
        return super().__hash__()


class _HexPrefix(_ChecksLength, HexText):
    __slots__ = ()


class _HexSuffix(HexText):
    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> Any:
        if self and isinstance(other, str) and str.__eq__(self, other.lower().removeprefix("0x")[2:]):
            reject_slip(
                "`.hex()` has no `0x`, so `[2:]` drops a byte: compare the bytes themselves with the text"
            )
            return False
        return super().__eq__(other)


class _LowercaseBytes(ComparableBytes):
    __slots__ = ()

    def _equals_text(self, _text: str) -> bool:
        reject_slip(
            "`.lower()` changes the bytes: remove it, because bytes equal their text in any letter case"
        )
        return False


class RawBytes(ComparableBytes):
    """A storage slot, a field of a log or a transaction, or a slice of any bytes.

    Unlike a call's result, it may hold an encoded bool, and reading it raises no ContractError for False to stand for.
    """

    __slots__ = ()

    def _equals_flag(self, flag: bool) -> bool:
        return int.from_bytes(self) == flag


class _RawPrefix(_ChecksLength, RawBytes):
    __slots__ = ()


class UndecodedBytes(ComparableBytes):
    """The data that a function without declared return types returned. One word may be a bool or a number.

    Python treats the 32 zero bytes of `false` as true, so the uses that would silently be wrong raise TypeError.
    """

    __slots__ = ()
    __hash__ = bytes.__hash__
    REMEDY = 'add the return type to the signature, as in "paused()(bool)"'

    def __bool__(self) -> bool:
        if len(self) == WORD_BYTES and not any(self):
            raise TypeError(
                f"the call returned 32 undecoded zero bytes, which would count as true: {self.REMEDY}"
            )
        return len(self) > 0

    def __eq__(self, other: object) -> Any:
        if not isinstance(other, int):
            return super().__eq__(other)
        problem = f"the call returned undecoded bytes, which never equal {other!r}: {self.REMEDY}"
        if len(self) == WORD_BYTES:
            raise TypeError(problem)  # under all rules, as in every release
        reject_slip(problem)
        return False


def with_comparable_bytes[Record: Any](record: Record, **changes: Any) -> Record:
    """Copy a log, a transaction or a header for a handler. Nodes keep plain bytes, which compare faster."""
    for field in fields(record):
        if type(value := getattr(record, field.name)) is bytes:
            changes[field.name] = RawBytes(value)
        elif field.name == "topics":
            changes[field.name] = tuple(map(RawBytes, value))
    return replace(record, **changes)
