"""An author's declarations are decoded in the aggregator's own process, at a cost that the author cannot choose."""

import sys
import tracemalloc
from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from hourglass.records.names import (
    MAX_DEPTH,
    MAX_SIGNATURE_CHARS,
    MAX_VALUES,
    MAX_VALUES_CHARS,
    NO_NAMES,
    Names,
    _shorten,
)
from hourglass.workflow.encoding import abi, abi_values
from hourglass.workflow.encoding.abi_declarations import Declaration, Parameter, array_of, tuple_of
from hourglass.workflow.encoding.abi_json import read_declarations
from hourglass.workflow.encoding.abi_signatures import EventSignature, FunctionSignature, format_value
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import StartingEvent

TO = Address(b"\x11" * 20)
SAMPLES = {
    "bool": True,
    "uint8": 7,
    "int256": -(2**255),
    "address": TO,
    "bytes4": b"abcd",
    "bytes": b"\x01" * 40,
    "string": "é, a=1",
}
STEPS_PER_VALUE = 40
"""Python calls. Formatting an address takes the most."""


def words(*values: int) -> bytes:
    return b"".join(value.to_bytes(32) for value in values)


def describe_all(inputs: tuple[Parameter, ...], data: bytes) -> Callable[[], list[str | None]]:
    """Return a function that shows the data as a call, an event and an error with these parameters."""
    names = Names.of([Declaration(kind, "f", inputs) for kind in ("function", "event", "error")], {TO: "C"})
    topic = EventSignature(Declaration("event", "f", inputs)).topic
    return lambda: [
        names.describe_call(Call(TO, topic[:4] + data)),
        names.describe_event(StartingEvent(TO, bytes(32), 0, (topic,), data)),
        names.explain(f"0x{(topic[:4] + data).hex()}"),
    ]


def count_steps(action: Callable[[], object]) -> int:
    steps, before = [], sys.getprofile()
    sys.setprofile(lambda _frame, event, _argument: steps.append(event))
    try:
        action()
    finally:
        sys.setprofile(before)
    return steps.count("call")


def random_type(random: Random, depth: int, lengths: list[int | None]) -> Parameter:
    if not depth or random.random() < 0.2:
        return Parameter(random.choice(list(SAMPLES)))
    if random.random() < 0.5:
        return array_of(random_type(random, depth - 1, lengths), random.choice(lengths))
    return tuple_of(random_members(random, depth - 1, lengths))


def random_members(random: Random, depth: int, lengths: list[int | None]) -> tuple[Parameter, ...]:
    names = random.choice([[""], ["a"], ["a", ""], ["a", "b", "c"]])
    return tuple(replace(random_type(random, depth, lengths), name=name) for name in names)


def random_value(random: Random, of: Parameter) -> Any:
    if of.item is not None:
        return [random_value(random, of.item) for _ in range(of.length or random.randrange(3))]
    return [random_value(random, each) for each in of.components] or SAMPLES[of.type]


def test_valid_data_is_shown_as_the_codec_decodes_it() -> None:
    random = Random(1)
    declared = [random_members(random, 4, [None, 1, 2]) for _ in range(100)]
    cases = [(inputs, [random_value(random, each) for each in inputs]) for inputs in declared]
    cases.append(((array_of(Parameter("uint8"), None),), [[1] * 2 * MAX_VALUES]))
    for inputs, values in cases:
        function = FunctionSignature(Declaration("function", "f", inputs))
        data = function.encode_calldata(values)
        expected = "f" + _shorten(format_value(function.decode_arguments(data)))
        assert describe_all(inputs, data[4:])() == [f"C.{expected}", expected, expected]


def test_indexed_arguments_are_read_from_the_topics() -> None:
    declarations = read_declarations("event E(uint8 a, address indexed b, string c, bytes indexed d);")
    event = EventSignature(declarations[0])
    topics, data = event.encode_log([1, TO, "x", b"d"])
    log = StartingEvent(TO, bytes(32), 0, topics, data)
    assert Names.of(declarations, {}).describe_event(log) == f"E(a=1, b={TO}, c='x', d=0x{topics[2].hex()})"


def test_random_types_and_offsets_cost_steps_in_proportion_to_the_data_and_fill_no_cache() -> None:
    random, caches = Random(2), (abi.parse_type, abi._parse_tuple_type, abi_values.named_type)
    misses = sum(cache.cache_info().misses for cache in caches)
    for _ in range(150):
        inputs, size = (
            random_members(random, MAX_DEPTH, [None, None, 2, 2**50]),
            random.choice([0, 4, 32, 256]),
        )
        pool = random.choice([[0], [0, 32], [1, 32, 64], [32, 2**255, 2**256 - 1]])
        describe = describe_all(inputs, words(*random.choices(pool, k=size)))
        if len(Declaration(None, "f", inputs).signature) <= MAX_SIGNATURE_CHARS:
            values = min(MAX_VALUES, (size + 1) * (MAX_DEPTH + 1))
            assert count_steps(describe) <= 3 * STEPS_PER_VALUE * values, inputs
            assert all(len(text or "") < MAX_VALUES_CHARS + 10 for text in describe())
    assert sum(cache.cache_info().misses for cache in caches) - misses <= 2 * len(SAMPLES) + 3


@pytest.mark.parametrize(
    ("parameters", "data"),
    [
        ("bool a, uint256[2000000] b", b""),
        (f"bool a, uint256[{2**50}] b", words(1)),
        (f"bytes[{10**900}] b", words(32, 0)),
        ("uint8[] a", words(32, 2**256 - 1)),
        ("((((((address x))))))[][] a", words(32, 8, *[32 * 8] * 8, 8, *[7] * 8)),
        ("bytes[] a", words(32, 100, *[32 * 100] * 100, 3200, *[7] * 100)),
        ("fixed256x80 a", words(1)),
    ],
    ids=["large", "huge", "digits", "length", "aliased arrays", "aliased bytes", "decimals"],
)
def test_data_that_is_shorter_than_its_values_is_shown_undecoded(parameters: str, data: bytes) -> None:
    describe = describe_all(read_declarations(f"function f({parameters})")[0].inputs, data)
    tracemalloc.start()
    call, event, error = describe()
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert (event, error) == (None, "f(…)")
    assert (call or "").startswith("C.f(0x" if data else "C.f()")
    assert peak < 2**20


@pytest.mark.parametrize(
    "inputs",
    [
        [{"type": "address" + "[]" * (MAX_DEPTH + 1)}],
        [{"type": "bool"}] * 300,
        [{"type": "tuple[]", "components": []}],
        [{"type": "bool[0][]"}],
        [{"type": f"bool[{'9' * 5000}]"}],
    ],
    ids=["deep", "long", "empty tuple", "empty array", "digits"],
)
def test_a_declaration_beyond_the_bounds_gives_no_name(inputs: list[Any]) -> None:
    entries = [{"type": kind, "name": "f", "inputs": inputs} for kind in ("function", "event", "error")]
    assert Names.from_json({"abi": entries, "contracts": {}}, 1) == NO_NAMES


def test_a_response_cannot_bring_solidity_text_whose_structs_expand() -> None:
    assert Names.from_json({"abi": [{"abi": "function f();"}], "contracts": {}}, 1) == NO_NAMES
