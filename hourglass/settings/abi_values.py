"""Parses and ABI-encodes command-line values, such as `(5,"hello")`, and calls, such as `setCap(uint256)` with `5`.

The notation follows Foundry: tuples in parentheses, arrays in brackets, strings with optional quotes and no escapes,
bytes in hexadecimal, and numbers as 10, 0x10, 1e18 or "1.5 ether". A task's payload is encoded like the single argument
of a function.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from hourglass.common.amounts import parse_number
from hourglass.settings.hex_text import parse_hex_option
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.encoding.abi import AbiType, encode, parse_type
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.identifiers import WORD_BYTES, to_address

DELIMITERS = ",)]"
QUOTES = "\"'"
PLAIN_DECIMAL = re.compile(r"[+-]?[0-9]+\.[0-9]+")
HEX = re.compile(r"0[xX](?:[0-9a-fA-F]{2})*|(?:[0-9a-fA-F]{2})+")


def encode_value(signature: str, text: str) -> bytes:
    """Parse and encode `text` as the ABI type `signature`. Raises ConfigError(INVALID_CONFIG) for invalid input."""
    try:
        kind = parse_type(signature)
    except ValueError as error:
        raise invalid_config_error(
            f"signature={signature} is not an ABI type: write one type, such as (uint256,string) or bytes32."
        ) from error
    try:
        is_bare = kind.name == "string" and text[:1] not in tuple(QUOTES)
        value = text.rstrip() if is_bare else parse_value(kind, text)
        return encode([kind.name], [value])
    except ValueError as error:
        raise invalid_config_error(
            f"args={text} is not a value of type {signature}: {str(error).rstrip('.')}."
        ) from error


def parse_value(kind: AbiType, text: str) -> Any:
    """Parse `text` into the Python value that the ABI encoder expects for `kind`. Raises ValueError."""
    return _ValueParser(text).parse(kind)


@dataclass(slots=True)
class _ValueParser:
    text: str
    position: int = 0

    def parse(self, kind: AbiType) -> Any:
        """Parse the whole text as one value."""
        value = self._parse_value(kind)
        self._skip_whitespace()
        if self.position != len(self.text):
            raise ValueError(f"unexpected text at the end: {self.text[self.position :]!r}")
        return value

    def _parse_value(self, kind: AbiType) -> Any:
        self._skip_whitespace()
        if (item := kind.item) is not None:
            return self._parse_sequence("[", "]", lambda _: self._parse_value(item))
        if parts := kind.parts:
            values = self._parse_sequence("(", ")", lambda index: self._parse_member(parts, index))
            if len(values) != len(parts):
                raise ValueError(f"expected {len(parts)} values, found {len(values)}")
            return tuple(values)
        return _parse_scalar(kind.name, self._read_token())

    def _parse_member(self, parts: tuple[AbiType, ...], index: int) -> Any:
        if index >= len(parts):
            raise ValueError(f"the tuple has more than {len(parts)} values")
        return self._parse_value(parts[index])

    def _parse_sequence(self, opening: str, closing: str, value: Callable[[int], Any]) -> list[Any]:
        self._expect(opening)
        values: list[Any] = []
        self._skip_whitespace()
        while self._peek() != closing:
            if values:
                self._expect(",")
            values.append(value(len(values)))
            self._skip_whitespace()
        self.position += 1
        return values

    def _read_token(self) -> str:
        if (quote := self._peek()) in QUOTES:
            end = self.text.find(quote, self.position + 1)
            if end < 0:
                raise ValueError(f"the closing quote {quote} is missing")
            value = self.text[self.position + 1 : end]
            self.position = end + 1
            return value
        start = self.position
        while self.position < len(self.text) and self.text[self.position] not in DELIMITERS:
            self.position += 1
        return self.text[start : self.position].strip()

    def _expect(self, character: str) -> None:
        self._skip_whitespace()
        if self._peek() != character:
            raise ValueError(f"{character!r} is missing at {self.text[self.position :] or 'the end'!r}")
        self.position += 1

    def _peek(self) -> str:
        if self.position >= len(self.text):
            raise ValueError("the value is incomplete")
        return self.text[self.position]

    def _skip_whitespace(self) -> None:
        while self.position < len(self.text) and self.text[self.position].isspace():
            self.position += 1


def _parse_scalar(name: str, word: str) -> Any:
    match name:
        case "string":
            return word
        case "bool":
            if word not in ("true", "false"):
                raise ValueError(f"{word!r}: expected true or false")
            return word == "true"
        case "address":
            return to_address(word if word[:2] in ("0x", "0X") else f"0x{word}")
        case _ if name.startswith("bytes"):
            return _parse_bytes(word, name.removeprefix("bytes"))
        case _:
            return _parse_number(word)


def _parse_number(word: str) -> int:
    if not word.isascii() or (parsed := parse_number(word)) is None:
        raise ValueError(f"{word!r} is not a number: write 10, 0x10, 1e18 or 1.5 ether")
    number, _ = parsed
    # Whoever writes 1.0 probably means a whole token, not one wei.
    if number.denominator != 1 or PLAIN_DECIMAL.fullmatch(word):
        raise ValueError(f"{word!r} is not a whole number: an amount needs its unit, as in 1.5 ether")
    return int(number)


def _parse_bytes(word: str, size: str) -> bytes:
    if HEX.fullmatch(word) is None:
        raise ValueError(f"{word!r} is not hexadecimal with two digits per byte")
    parsed = bytes.fromhex(word[2:] if word[:2] in ("0x", "0X") else word)
    if size and len(parsed) != int(size):
        raise ValueError(f"{word} has {len(parsed)} bytes instead of {size}")
    return parsed


def build_calldata(call: str, arguments: str = "") -> bytes:
    """Build calldata for a function call. Raises ConfigError(INVALID_CONFIG).

    Args:
        call: A function signature, or complete calldata in hexadecimal.
        arguments: The function's arguments, separated by commas.
    """
    if call.startswith("0x") and not arguments:
        return parse_hex_option(call, "--call")
    try:
        abi_function = parse_function_signature(call)
    except ValueError as error:
        raise invalid_config_error(
            f'--call {call} is not a function: write it with the types of its arguments, as "pause()".'
        ) from error
    if not abi_function.input_types:
        if arguments:
            raise invalid_config_error(f"--args {arguments}: {call} has no arguments.")
        return abi_function.selector
    types = abi_function.signature[abi_function.signature.index("(") :]
    encoded = encode_value(types, f"({arguments})")
    # The arguments were encoded as a single tuple. Strip the offset word that precedes a dynamic tuple.
    is_dynamic = any(parse_type(kind).is_dynamic for kind in abi_function.input_types)
    return abi_function.selector + (encoded[WORD_BYTES:] if is_dynamic else encoded)
