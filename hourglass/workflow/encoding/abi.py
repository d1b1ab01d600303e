"""A Solidity ABI codec: compiles type strings, and encodes and decodes values.

Types map to Python as follows:

- `uint8` to `int256`: int. `bool`: bool. `string`: str.
- `address`: Address. The encoder also accepts a string with a valid checksum.
- `bytes`, `bytes1` to `bytes32`: bytes. The encoder also accepts a "0x" string.
- Tuples and arrays: tuple. The encoder also accepts a list.

Each type is compiled once into a specialized encoder and decoder, because nodes decode return data and events for every
phase. eth-abi is ten times slower and takes too long to import in a handler process.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from struct import Struct
from struct import error as StructError
from typing import Any

from hourglass.workflow.encoding.abi_declarations import ELEMENTARY_TYPE, Parameter
from hourglass.workflow.encoding.solidity_parser import parse_type_name
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, to_address

WORD = 32
MAX_DECODED_BYTES = 2**21
"""The limit on the bytes that one decoding may read. For longer data, the limit is the data's length.

Many offsets can point to the same bytes. Without a limit, a few kilobytes could decode to hundreds of megabytes.
"""
UINT64 = "24xQ"
UINT_FORMATS = {8: "31xB", 16: "30xH", 32: "28xI", 64: UINT64}
"""Maps the bit width of an unsigned integer to its format string for the `struct` module."""


def identity_decoder(value: Any) -> Any:
    """Return the value unchanged. This is the decoder for types that `struct` unpacks directly."""
    return value


@dataclass(frozen=True, slots=True)
class AbiType:
    """A compiled ABI type with its encoder and decoder."""

    name: str
    """The canonical name used in signatures: `uint256`, not `uint`."""
    encode: Callable[[Any], bytes] = field(repr=False, compare=False)
    """Encodes a value. Raises ValueError if the value does not match the type."""
    decode: Callable[..., Any] = field(repr=False, compare=False)
    """The function that decodes a value of this type. It raises ValueError for invalid data.

    For a static type, the function takes the fields that `struct` unpacked. For a dynamic type, it takes the encoded
    data and the value's byte offset.
    """
    layout: str = f"{WORD}s"
    """The `struct` format of the value's head, such as "24xQ" for a uint64."""
    padding_mask: int = 0
    """A bit mask that selects the padding bits of the encoded value. Padding must be zero. `struct` skips padding, so
    the decoder checks it with this mask.
    """
    size: int = WORD
    """The size of the value's head in bytes."""
    is_dynamic: bool = False
    """True if the head holds only an offset to the value."""
    item: AbiType | None = None
    """An array's item type, or None for any other type."""
    parts: tuple[AbiType, ...] = ()
    """The component types of a tuple."""
    max_unsigned: int = -1
    """The largest value of this type if it is an unsigned integer type, and -1 otherwise."""


def encode(types: Sequence[str], values: Sequence[Any]) -> bytes:
    """Encode values like Solidity's `abi.encode`. Raises ValueError if a value does not match its type."""
    return _parse_tuple_type(tuple(types)).encode(values)


def decode(types: Sequence[str], data: bytes) -> tuple[Any, ...]:
    """Decode strictly: raise ValueError unless `data` is the canonical encoding of the values.

    Each value then has exactly one accepted encoding, so different decoders cannot disagree about it.
    """
    abi_type = _parse_tuple_type(tuple(types))
    values: tuple[Any, ...] = abi_type.decode(_BudgetedData.with_budget(data, len(data)))
    if abi_type.encode(values) != data:
        raise ValueError("the data is not a canonical ABI encoding")
    return values


def decode_leniently(types: Sequence[str], data: bytes) -> tuple[Any, ...]:
    """Decode return data, event data or calldata as leniently as Solidity does. Raises ValueError if invalid.

    Offsets may point anywhere in the data, and unused bytes are ignored.
    """
    abi_type = _parse_tuple_type(tuple(types))
    if abi_type.is_dynamic:
        data = _BudgetedData.with_budget(data, max(len(data), MAX_DECODED_BYTES))
    values: tuple[Any, ...] = abi_type.decode(data)
    return values


# ── Parsing types ─────────────────────────────────────────────────────────────────────────────────────


@lru_cache(1_024)
def parse_type(text: str) -> AbiType:
    """Parse a type string such as "uint" or "(bytes32,uint8[])[2]". Raises ValueError if it is invalid."""
    return _compile(parse_type_name(text))


@lru_cache(1_024)
def _parse_tuple_type(types: tuple[str, ...]) -> AbiType:
    return _tuple_type(tuple(map(parse_type, types)))


def _compile(parameter: Parameter) -> AbiType:
    if parameter.item is not None:
        return _array_type(_compile(parameter.item), parameter.length)
    if parameter.components:
        return _tuple_type(tuple(map(_compile, parameter.components)))
    return _elementary_type(parameter.type)


# ── Tuples and arrays ───────────────────────────────────────────────────────────────────────────────────


class _BudgetedData(bytes):
    """Encoded data with a limit on the total number of bytes read. The limit stops crafted offsets from making the
    decoder read the same bytes many times.
    """

    remaining_bytes: int
    """The remaining read budget in bytes."""

    @classmethod
    def with_budget(cls, data: bytes, left: int) -> _BudgetedData:
        encoded = cls(data)
        encoded.remaining_bytes = left
        return encoded

    def consume(self, end: int, size: int) -> None:
        """Charge `size` bytes to the budget. Raises ValueError if `end` is out of bounds or the budget is exceeded."""
        if end > len(self):
            raise ValueError("the ABI data is truncated")
        self.remaining_bytes -= size
        if self.remaining_bytes < 0:
            raise ValueError(
                "the ABI data expands too much when decoded, because its offsets point to the same bytes "
                "repeatedly"
            )


def _tuple_type(parts: tuple[AbiType, ...]) -> AbiType:
    name = f"({','.join(part.name for part in parts)})"
    size = sum(part.size for part in parts)
    count = len(parts)
    encoders = [(part.max_unsigned, part.encode) for part in parts]
    dynamic = [index for index, part in enumerate(parts) if part.is_dynamic]
    layout = _compile_struct([part.layout for part in parts])
    unused = 0
    for part in parts:
        unused = unused << 8 * part.size | part.padding_mask
    decoders = [
        (index, part.decode, part.is_dynamic)
        for index, part in enumerate(parts)
        if part.decode is not identity_decoder
    ]

    def encode(values: Any) -> bytes:
        if type(values) is not tuple or len(values) != count:
            _require_items(name, values, count)
        encoded = [
            value.to_bytes(WORD, "big") if type(value) is int and 0 <= value <= highest else encoder(value)
            for (highest, encoder), value in zip(encoders, values, strict=True)
        ]
        return _join_head_and_tail(encoded, dynamic, size) if dynamic else b"".join(encoded)

    def decode(data: Any, offset: int = 0) -> tuple[Any, ...]:
        if dynamic:
            data.consume(offset + size, size)
        heads = data[offset : offset + size]
        if len(heads) < size:
            raise ValueError("the ABI data is truncated")
        if int.from_bytes(heads) & unused:
            raise _type_mismatch_error(name, heads)
        values = list(layout.unpack(heads))
        for index, decoder, is_dynamic in decoders:
            values[index] = decoder(data, offset + values[index]) if is_dynamic else decoder(values[index])
        return tuple(values)

    if dynamic:
        return _dynamic_type(name, encode, decode, parts=parts)
    return AbiType(name, encode, decode, f"{size}s", size=size, parts=parts)


def _array_type(item: AbiType, length: int | None) -> AbiType:
    name = f"{item.name}[{length or ''}]"
    is_dynamic = length is None or item.is_dynamic
    highest = item.max_unsigned
    encoder = item.encode
    decoder = item.decode
    layout = _compile_struct([item.layout])

    def encode(values: Any) -> bytes:
        _require_items(name, values, length)
        encoded = [
            value.to_bytes(WORD, "big") if type(value) is int and 0 <= value <= highest else encoder(value)
            for value in values
        ]
        heads = range(len(values) if item.is_dynamic else 0)
        items = _join_head_and_tail(encoded, heads, len(values) * WORD)
        return items if length else len(values).to_bytes(WORD, "big") + items

    def decode(data: Any, offset: int = 0) -> tuple[Any, ...]:
        count = length
        if count is None:
            count = int.from_bytes(data[offset : offset + WORD])
            offset = offset + WORD
        size = count * item.size
        if is_dynamic:
            data.consume(offset + size, size)
        heads = data[offset : offset + size]
        if len(heads) < size:
            raise ValueError("the ABI data is truncated")
        if item.padding_mask and int.from_bytes(heads) & int.from_bytes(
            item.padding_mask.to_bytes(item.size) * count
        ):
            raise _type_mismatch_error(name, heads)
        values = [element for (element,) in layout.iter_unpack(heads)]
        if decoder is identity_decoder:
            return tuple(values)
        return tuple(
            [decoder(data, offset + element) if item.is_dynamic else decoder(element) for element in values]
        )

    if is_dynamic:
        return _dynamic_type(name, encode, decode, item=item)
    size = (length or 0) * item.size
    return AbiType(name, encode, decode, f"{size}s", size=size, item=item)


def _dynamic_type(
    name: str, encode: Callable[[Any], bytes], decode: Callable[..., Any], **of: Any
) -> AbiType:
    """Build a dynamic ABI type. In the encoding, an offset points to the value. The offset is read as a uint64."""
    return AbiType(name, encode, decode, UINT64, _bit_mask(64, 8 * WORD), is_dynamic=True, **of)


def _compile_struct(heads: Iterable[str]) -> Struct:
    try:
        return Struct(">" + "".join(heads))
    except StructError as error:
        raise ValueError("the ABI type is too large to fit in memory") from error


def _bit_mask(first: int, end: int) -> int:
    """Return a mask of the bits from `first` up to but excluding `end`. Bit 0 is the least significant."""
    return (1 << end) - (1 << first)


def _require_items(name: str, values: Any, count: int | None) -> None:
    if not isinstance(values, list | tuple):
        raise _type_mismatch_error(name, values)
    if count is not None and len(values) != count:
        raise ValueError(f"expected {count} values, found {len(values)}")


def _join_head_and_tail(encoded: list[bytes], dynamic: Iterable[int], offset: int) -> bytes:
    """Join encoded values into one ABI encoding. Each value at one of the `dynamic` indices goes to the end, and an
    offset takes its place.
    """
    for index in dynamic:
        value = encoded[index]
        encoded[index] = offset.to_bytes(WORD, "big")
        encoded.append(value)
        offset += len(value)
    return b"".join(encoded)


# ── Single values ─────────────────────────────────────────────────────────────────────────────────────


def _elementary_type(name: str) -> AbiType:
    if (named := ELEMENTARY_TYPE.fullmatch(name)) is None:
        raise ValueError(f"values of type {name} are not supported")
    base, size = named.groups()
    if size:
        return _fixed_bytes_type(int(size)) if base == "bytes" else _integer_type(base, int(size))
    return {"bool": BOOL, "address": ADDRESS, "bytes": BYTES, "string": STRING}[name]


def _integer_type(base_name: str, bits: int) -> AbiType:
    name = f"{base_name}{bits}"
    is_signed = base_name == "int"
    size = bits // 8
    lowest, highest = (-(1 << bits - 1), (1 << bits - 1) - 1) if is_signed else (0, (1 << bits) - 1)

    def encode(value: Any) -> bytes:
        if not isinstance(value, int) or isinstance(value, bool) or not lowest <= value <= highest:
            raise _type_mismatch_error(name, value)
        return value.to_bytes(WORD, "big", signed=is_signed)

    def decode_signed(word: bytes) -> int:
        value = int.from_bytes(word, signed=True)
        if not lowest <= value <= highest:
            raise _type_mismatch_error(name, value)
        return value

    if is_signed:
        return AbiType(name, encode, decode_signed)
    if bits in UINT_FORMATS:
        return AbiType(
            name,
            encode,
            identity_decoder,
            UINT_FORMATS[bits],
            _bit_mask(bits, 8 * WORD),
            max_unsigned=highest,
        )
    layout = f"{WORD - size}x{size}s"
    return AbiType(name, encode, int.from_bytes, layout, _bit_mask(bits, 8 * WORD), max_unsigned=highest)


def _fixed_bytes_type(size: int) -> AbiType:
    name = f"bytes{size}"
    padding = bytes(WORD - size)

    def encode(value: Any) -> bytes:
        raw = value if type(value) is bytes else _coerce_bytes(name, value)
        if len(raw) != size:
            raise _type_mismatch_error(name, value)
        return raw + padding

    return AbiType(name, encode, identity_decoder, f"{size}s{WORD - size}x", _bit_mask(0, 8 * (WORD - size)))


def _encode_bool(value: Any) -> bytes:
    if not isinstance(value, bool):
        raise _type_mismatch_error("bool", value)
    return value.to_bytes(WORD, "big")


ADDRESS_PADDING = bytes(WORD - ADDRESS_BYTES)


def _encode_address(value: Any) -> bytes:
    return ADDRESS_PADDING + (value if isinstance(value, Address) else to_address(value))


_decode_address = lru_cache(1_024)(Address)
"""A cached `Address` constructor, because nodes decode the same few addresses repeatedly."""


def _encode_bytes(value: Any) -> bytes:
    raw = value if type(value) is bytes else _coerce_bytes("bytes", value)
    return len(raw).to_bytes(WORD, "big") + raw + bytes(-len(raw) % WORD)


def _decode_bytes(data: _BudgetedData, offset: int) -> bytes:
    start = offset + WORD
    end = start + int.from_bytes(data[offset:start])
    data.consume(end, end - start)
    return data[start:end]


class RawString(bytes):
    """The bytes of a `string` value, which need not be UTF-8."""


def _encode_string(value: Any) -> bytes:
    if isinstance(value, RawString):
        return _encode_bytes(bytes(value))
    if not isinstance(value, str):
        raise _type_mismatch_error("string", value)
    return _encode_bytes(value.encode("utf-8"))


def _coerce_bytes(name: str, value: Any) -> bytes:
    if isinstance(value, str) and value.startswith("0x"):
        try:
            return bytes.fromhex(value[2:])
        except ValueError:
            raise _type_mismatch_error(name, value) from None
    if not isinstance(value, bytes | bytearray):
        raise _type_mismatch_error(name, value)
    return bytes(value)


def _type_mismatch_error(name: str, value: object) -> ValueError:
    return ValueError(f"{value!r} is not a value of type {name}")


BOOL = AbiType("bool", _encode_bool, bool, UINT_FORMATS[8], _bit_mask(1, 8 * WORD))
ADDRESS = AbiType(
    "address",
    _encode_address,
    _decode_address,
    f"{WORD - ADDRESS_BYTES}x{ADDRESS_BYTES}s",
    _bit_mask(8 * ADDRESS_BYTES, 8 * WORD),
)
BYTES = _dynamic_type("bytes", _encode_bytes, _decode_bytes)
STRING = _dynamic_type(
    "string", _encode_string, lambda data, offset: _decode_bytes(data, offset).decode("utf-8")
)
