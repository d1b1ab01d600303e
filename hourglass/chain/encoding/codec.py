"""ABI encoding and decoding of a contract's calls, return values, events and errors.

Selectors and types are precomputed from the bundled ABI, because agents encode and decode before every signature.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from importlib import resources
from typing import Any

from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding.abi import WORD, decode_leniently, encode

SELECTOR_BYTES = 4
PANIC_SELECTOR = bytes.fromhex("4e487b71")
ERROR_SELECTOR = bytes.fromhex("08c379a0")


@dataclass(frozen=True, slots=True)
class _Function:
    selector: bytes
    inputs: tuple[str, ...]
    outputs: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Event:
    name: str
    fields: tuple[str, ...]
    """The field names, with indexed fields first."""
    indexed: tuple[str, ...]
    non_indexed: tuple[str, ...]


class Contract:
    """A contract's ABI and bytecode. Functions, events and errors are looked up by their Solidity names."""

    def __init__(self, abi: list[dict[str, Any]], bytecode: bytes) -> None:
        """Index the functions, events and errors of a compiler-generated ABI."""
        self.abi = abi
        self.bytecode = bytecode
        self._functions: dict[str, _Function] = {}
        self._events: dict[bytes, _Event] = {}
        self._named_events: dict[str, tuple[bytes, _Event]] = {}
        self._errors: dict[bytes, tuple[str, tuple[str, ...]]] = {}
        self.constructor: tuple[str, ...] = ()
        self.constructor_inputs: tuple[dict[str, Any], ...] = ()
        """The ABI entries of the constructor's arguments, with their names and their structs' members."""
        for entry in abi:
            self._add_abi_entry(entry)

    def _add_abi_entry(self, entry: dict[str, Any]) -> None:
        inputs = tuple(canonical_type(parameter) for parameter in entry.get("inputs", ()))
        signature = f"{entry.get('name')}({','.join(inputs)})".encode()
        match entry["type"]:
            case "function":
                outputs = tuple(canonical_type(parameter) for parameter in entry["outputs"])
                selector = keccak(signature)[:SELECTOR_BYTES]
                self._functions[entry["name"]] = _Function(selector, inputs, outputs)
            case "event":
                indexed = [parameter for parameter in entry["inputs"] if parameter["indexed"]]
                plain = [parameter for parameter in entry["inputs"] if not parameter["indexed"]]
                event = _Event(
                    entry["name"],
                    tuple(parameter["name"] for parameter in indexed + plain),
                    tuple(map(canonical_type, indexed)),
                    tuple(map(canonical_type, plain)),
                )
                self._events[keccak(signature)] = event
                self._named_events[event.name] = keccak(signature), event
            case "error":
                self._errors[keccak(signature)[:SELECTOR_BYTES]] = (entry["name"], inputs)
            case "constructor":
                self.constructor = inputs
                self.constructor_inputs = tuple(entry.get("inputs", ()))

    def has_function(self, name: str) -> bool:
        """Return True if the ABI has a function with this name."""
        return name in self._functions

    def selector(self, function: str) -> bytes:
        """Return a function's selector. Raises KeyError if the function is not in the ABI."""
        return self._functions[function].selector

    def encode_call(self, function: str, *arguments: Any) -> bytes:
        """Return the calldata for calling `function` with the given arguments."""
        function_abi = self._functions[function]
        return function_abi.selector + encode(function_abi.inputs, arguments)

    def decode_arguments(self, function: str, data: bytes) -> tuple[Any, ...]:
        """Decode the arguments from calldata. Raises ValueError if `data` is not a valid call to `function`."""
        function_abi = self._functions[function]
        if data[:SELECTOR_BYTES] != function_abi.selector:
            raise ValueError(f"the calldata does not start with the selector of {function}")
        try:
            return decode_leniently(function_abi.inputs, data[SELECTOR_BYTES:])
        except ValueError as error:
            raise ValueError(f"not a valid call of {function}: {len(data)} bytes") from error

    def decode_call(self, data: bytes) -> tuple[str, tuple[Any, ...]]:
        """Decode calldata into a function name and arguments. Raises ValueError if the selector is not in the ABI."""
        for name, function_abi in self._functions.items():
            if data[:SELECTOR_BYTES] == function_abi.selector:
                return name, self.decode_arguments(name, data)
        raise ValueError(f"no function has the selector 0x{data[:SELECTOR_BYTES].hex()}")

    def decode_result(self, function: str, data: bytes) -> tuple[Any, ...]:
        """Decode a function's return values. Raises ValueError if the data is malformed."""
        try:
            return decode_leniently(self._functions[function].outputs, data)
        except ValueError as error:
            raise ValueError(f"invalid return data from {function}: {len(data)} bytes") from error

    def encode_result(self, function: str, *values: Any) -> bytes:
        """Return the data with which a function returns these values."""
        return encode(self._functions[function].outputs, values)

    def encode_creation_code(self, *arguments: Any) -> bytes:
        """Return the creation bytecode followed by the encoded constructor arguments."""
        return self.bytecode + encode(self.constructor, arguments)

    def event(self, topics: list[bytes], data: bytes) -> tuple[str, dict[str, Any]] | None:
        """Decode a log into an event name and fields. Returns None if the event is not in the ABI."""
        event_abi = self._events.get(topics[0]) if topics else None
        if event_abi is None:
            return None
        words = b"".join(topics[1:])
        if len(words) != len(event_abi.indexed) * WORD:
            raise ValueError(f"expected {len(event_abi.indexed)} indexed fields in a {event_abi.name} log")
        values = decode_leniently(event_abi.indexed, words) + _decode_fields(event_abi.non_indexed, data)
        return event_abi.name, dict(zip(event_abi.fields, values, strict=True))

    def encode_log(self, name: str, fields: Mapping[str, Any]) -> tuple[tuple[bytes, ...], bytes]:
        """Encode an event as log topics and data. Raises KeyError if the event is not in the ABI."""
        signature_topic, event_abi = self._named_events[name]
        values = [fields[name] for name in event_abi.fields]
        topics = [encode([kind], [value]) for kind, value in zip(event_abi.indexed, values, strict=False)]
        return (signature_topic, *topics), encode(event_abi.non_indexed, values[len(topics) :])

    def event_topic(self, event: str) -> bytes:
        """Return an event's signature hash (topic 0). Raises KeyError if the event is not in the ABI."""
        return self._named_events[event][0]

    def decode_error(self, data: bytes) -> tuple[str, tuple[Any, ...]]:
        """Decode revert data into an error name and fields.

        The name is "Panic" or "Error" for Solidity's built-in errors, and empty for an unknown selector.
        """
        selector = data[:SELECTOR_BYTES]
        rest = data[SELECTOR_BYTES:]
        name, kinds = self._errors.get(
            selector,
            {PANIC_SELECTOR: ("Panic", ("uint256",)), ERROR_SELECTOR: ("Error", ("string",))}.get(
                selector, ("", ())
            ),
        )
        try:
            return name, _decode_fields(kinds, rest)
        except ValueError:
            return name, ()

    def encode_revert(self, name: str, *fields: Any) -> bytes:
        """Encode a custom error as revert data. Raises KeyError if the error is not in the ABI."""
        selector = self.error_selector(name)
        return selector + encode(self._errors[selector][1], fields)

    def error_selector(self, name: str) -> bytes:
        """Return the selector of a custom error. Raises KeyError if the error is not in the ABI."""
        selectors = {known: selector for selector, (known, _) in self._errors.items()}
        return selectors[name]

    def error_name(self, selector: bytes) -> str:
        """Return the name of the custom error with this selector, or the selector in hexadecimal if it is unknown."""
        return self._errors[selector][0] if selector in self._errors else "0x" + selector.hex()


def _decode_fields(kinds: Sequence[str], data: bytes) -> tuple[Any, ...]:
    """Decode the fields of an event or error. Invalid UTF-8 in a string becomes replacement characters."""
    if "string" not in kinds:
        return decode_leniently(kinds, data)
    values = decode_leniently(["bytes" if kind == "string" else kind for kind in kinds], data)
    return tuple(
        value.decode("utf-8", "replace") if kind == "string" else value
        for kind, value in zip(kinds, values, strict=True)
    )


def canonical_signature(entry: dict[str, Any]) -> str:
    """Return the signature of an ABI's function, event or error, from which its selector is computed."""
    return f"{entry['name']}({','.join(map(canonical_type, entry['inputs']))})"


def canonical_type(entry: dict[str, Any]) -> str:
    """Return the type of an ABI's parameter, with each struct written as a tuple."""
    kind: str = entry["type"]
    if not kind.startswith("tuple"):
        return kind
    parts = ",".join(canonical_type(part) for part in entry["components"])
    return f"({parts}){kind.removeprefix('tuple')}"


def declare_functions(*signatures: str) -> Contract:
    """Return the ABI of a contract that is not bundled, from signatures such as "balanceOf(address)(uint256)"."""
    from hourglass.workflow.encoding.abi_signatures import parse_function_signature

    abi = [
        {
            "type": "function",
            "name": function.declaration.name,
            "inputs": [{"type": kind} for kind in function.input_types],
            "outputs": [{"type": kind} for kind in function.output_types or ()],
        }
        for function in map(parse_function_signature, signatures)
    ]
    return Contract(abi, b"")


def read_contract(text: str) -> Contract:
    """Parse a JSON file from the `abi` directory into a `Contract`."""
    compiled = parse_json(text)
    return Contract(compiled["abi"], bytes.fromhex(compiled["bytecode"].removeprefix("0x")))


@cache
def load_contract(name: str) -> Contract:
    """Load a contract's ABI and bytecode from the package, by contract name."""
    return read_contract(
        resources.files("hourglass.chain").joinpath("abi", f"{name}.json").read_text("utf-8")
    )
