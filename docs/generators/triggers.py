"""Generates the reference page for trigger conditions: their constructors, semantics and on-chain encoding."""

import ast
import inspect
import typing
from collections.abc import Iterator
from dataclasses import fields

import hourglass
from generators.docstrings import render_function
from generators.prose import NOTE, table
from hourglass.cli.config.json_schema import attribute_docstrings, collapse_to_one_line
from hourglass.workflow.authoring import triggers
from hourglass.workflow.conditions import trigger_conditions, trigger_encoding, trigger_rules
from hourglass.workflow.conditions.trigger_conditions import Comparison, Condition, TriggerConditionType
from hourglass.workflow.conditions.trigger_description import COMPARISON_PHRASES, describe_condition
from hourglass.workflow.conditions.trigger_encoding import CHILDREN_ABI, ENVELOPE_ABI, LEAVES
from hourglass.workflow.identifiers import WORD_BYTES, Address

EXAMPLES = (
    "always()",
    "value_above(0)",
    "value_below(10)",
    "price_above(5_000)",
    "price_below(5_000)",
    "at_time(datetime(2027, 1, 1, tzinfo=UTC))",
    "data_hash(keccak(b'data'))",
    "approved_by(alice, bob, required=1)",
    "oracle_within(5_000, 50)",
    "at_block(21_000_000)",
    "result_above(0, 5_000)",
    "result_at_least(0, 5_000)",
    "result_below(0, 5_000)",
    "result_at_most(0, 5_000)",
    "result_equals(0, 5_000)",
    "result_differs(0, 5_000)",
    "found(0)",
    "chain_event(token, 'Transfer(address,address,uint256)', None, alice)",
    "call_returns_true(token, 'paused()')",
    "delivered(0)",
    "all_of(price_above(5_000), at_block(21_000_000))",
    "any_of(price_above(5_000), at_block(21_000_000))",
    "not_(price_above(5_000))",
)
"""One example call per constructor."""
ENCODING_EXAMPLE = "price_above(5_000)"
ALICE, BOB, TOKEN = Address(b"\xa1" * 20), Address(b"\xb0" * 20), Address(b"\x70" * 20)
COMPOSITE_PARAMS = {
    TriggerConditionType.ALL: f"({', '.join(CHILDREN_ABI)})",
    TriggerConditionType.ANY: f"({', '.join(CHILDREN_ABI)})",
    TriggerConditionType.NOT: "the child's encoding, without further wrapping",
}
COMPOSITE_CLASSES = {
    TriggerConditionType.ALL: trigger_conditions.AllOf,
    TriggerConditionType.ANY: trigger_conditions.AnyOf,
    TriggerConditionType.NOT: trigger_conditions.Not,
}

INTRODUCTION = """\
A trigger condition determines when a CONDITIONAL phase runs. Build conditions with the [constructors](#constructors)
and pass one as the phase's `when` option:

```python compile-only
@workflow.conditional(
    operator_set=1,
    threshold="67%",
    timeout="1h",
    after=[price],
    when=all_of(result_above(price, 5_000), at_block(21_000_000)),
)
async def alert(ctx: Context) -> int:
    return ctx.result(price)
```

On-chain, a condition is the canonical encoding `abi.encode(uint8 type, bytes params)`. The
[protocol](../protocol.md#7-conditions) specifies how operators and the contract evaluate it.
"""
ARGUMENTS = """\
Import the constructors from `hourglass`. A constructor raises `TriggerError`, a subclass of `DefinitionError`, for
arguments that the contract would reject. Addresses and hashes may be bytes or `0x` strings. The *watched* value is the
one that the phase's `watch` function returns or, without `watch`, the result of the first phase in `after`. With
`triggered_by="source"`, the trigger source supplies the value instead.

A phase in `after` that returns `bool` can be used as a condition, including inside `not_`, `all_of` and `any_of`. The
condition holds if that phase returned True.
"""
DELIVERIES = """\
`delivered` is encoded as a CHAIN_EVENT. Its emitter is the zero address, which stands for the network's `Deliveries`
contract. Its topics are those of the `Delivered` event: the event's signature hash, a wildcard for the execution, and
2²⁵⁵ plus the phase index. An optional fourth topic is the destination chain's ID. Operators match only deliveries of
the current execution.
"""
DYNAMIC_CONDITIONS = """\
`when` also accepts a function that takes the `Context` and returns a condition, so that each execution can have its own
condition. Likewise, `chain_event` accepts a `where` predicate on the event's arguments. A definition cannot contain
functions, so in both cases it stores a placeholder: a CHAIN_EVENT that never occurs, with the zero address as its
emitter and the topic `0x{mark}`.
Operators run the workflow's code to obtain the real condition, and then evaluate it. The same limits apply. A
condition that contains `call_returns_true` is stored as the same placeholder.
"""
COMPARED_RESULTS = """\
A compared result must be a single 32-byte word, which is read as an `int256`. If the phase has no result, or its result
has a different length, the condition does not hold.
"""


def page() -> str:
    """Render docs/reference/triggers.md."""
    lines = [
        NOTE + "# Trigger conditions\n",
        INTRODUCTION,
        "## Types\n",
    ]
    lines += table(("Type", "Holds when", "ABI types of `params`"), _type_rows())
    lines += ["## Constructors\n", ARGUMENTS]
    lines += table(("Constructor", "Example", "Meaning of the example", "Encoded bytes"), _constructor_rows())
    for name in constructors():
        lines += [f"### `{name}`\n", *render_function(getattr(triggers, name))]
    lines += [
        "## Delivery conditions\n",
        DELIVERIES,
        "## Conditions computed by code\n",
        DYNAMIC_CONDITIONS.format(mark=trigger_conditions.DECIDED_BY_CODE.hex()),
        "## Comparisons\n",
    ]
    lines += table(
        ("Value", "Name", "Holds when the result"),
        ((member.value, member.name, COMPARISON_PHRASES[member]) for member in Comparison),
    )
    lines += [
        COMPARED_RESULTS,
        "## Trigger data\n",
        (trigger_rules.__doc__ or "").partition("\n\n")[2].strip() + "\n",
        "## Limits\n",
    ]
    lines += table(("Limit", "Maximum", "Notes"), _limit_rows())
    lines += [
        "## Encoding example\n",
        f"`{ENCODING_EXAMPLE}` encodes to these 32-byte words:\n",
        "```",
        *_encoded_words(ENCODING_EXAMPLE),
        "```",
        "",
    ]
    return "\n".join(lines)


def constructors() -> tuple[str, ...]:
    """Return the names of the public condition constructors, in source order."""
    return tuple(
        name
        for name, value in vars(triggers).items()
        if name in hourglass.__all__
        and inspect.isfunction(value)
        and value.__module__ == triggers.__name__
        and _may_return_condition(value)
    )


def _may_return_condition(function: object) -> bool:
    returned = typing.get_type_hints(function).get("return")
    return returned in (Condition, Condition | triggers.NonEmptyResult)


def _type_rows() -> Iterator[tuple[object, ...]]:
    for kind in TriggerConditionType:
        leaf = LEAVES.get(kind)
        value = COMPOSITE_CLASSES[kind] if leaf is None else leaf.python_type
        description = collapse_to_one_line(value.__doc__)
        shape = (
            COMPOSITE_PARAMS[kind] if leaf is None else f"({', '.join(_named_params(value, leaf.params))})"
        )
        yield f"{kind.value} {kind.name}", description, f"`{shape}`" if shape.startswith("(") else shape


def _named_params(value: type, types: tuple[str, ...]) -> Iterator[str]:
    names = (field.name for field in fields(value) if field.compare)
    yield from (f"{kind} {name}" for kind, name in zip(types, names, strict=True))


def _constructor_rows() -> Iterator[tuple[str, ...]]:
    for example in EXAMPLES:
        condition = evaluate_example(example)
        encoded, _ = trigger_encoding.encode_filtered_condition(condition)
        yield (
            f"[`{constructor_name(example)}`](#{constructor_name(example)})",
            f"`{example}`",
            describe_condition(condition),
            f"{len(encoded)}",
        )


def _encoded_words(example: str) -> Iterator[str]:
    data = trigger_encoding.encode(evaluate_example(example))
    yield from (data[start : start + WORD_BYTES].hex() for start in range(0, len(data), WORD_BYTES))


def evaluate_example(example: str) -> Condition:
    """Evaluate an example expression and return the condition that it builds."""
    from datetime import UTC, datetime

    from eth_hash.auto import keccak

    names = {"alice": ALICE, "bob": BOB, "token": TOKEN, "UTC": UTC, "datetime": datetime, "keccak": keccak}
    condition: Condition = eval(example, {**vars(triggers), **names})
    return condition


def constructor_name(example: str) -> str:
    """Return the name of the outermost constructor in an example expression."""
    call = ast.parse(example, mode="eval").body
    assert isinstance(call, ast.Call)
    assert isinstance(call.func, ast.Name)
    return call.func.id


def _limit_rows() -> Iterator[tuple[object, ...]]:
    yield "Encoded size, in bytes", f"{trigger_encoding.MAX_CONDITION_BYTES:,}", ""
    notes = attribute_docstrings(trigger_encoding) | attribute_docstrings(trigger_conditions)
    for label, name in (
        ("Nesting depth", "MAX_DEPTH"),
        ("Total number of conditions", "MAX_CONDITIONS"),
    ):
        yield label, getattr(trigger_encoding, name), notes.get(name, "")
    for label, name in (
        ("Children of ALL or ANY", "MAX_CHILDREN"),
        ("Signers of a MULTI_SIG", "MAX_SIGNERS"),
        ("Topics of a CHAIN_EVENT", "MAX_TOPICS"),
    ):
        yield label, getattr(trigger_conditions, name), notes.get(name, "")
    yield "Price threshold or expected value", "2²⁵⁵ − 1", notes["MAX_VALUE"]


assert len(ENVELOPE_ABI) == 2, "INTRODUCTION describes an envelope of two fields"
