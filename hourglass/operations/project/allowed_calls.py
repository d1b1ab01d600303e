"""Reads a forwarder's list of calls in `hourglass.yaml`.

calls:
  - $Target.performUpkeep(bytes)
  - $Token.approve(address,uint256): [$Pool]    # the leading arguments are fixed
"""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any

from hourglass.workflow.encoding.abi import AbiType, encode, parse_type
from hourglass.workflow.encoding.abi_declarations import Parameter
from hourglass.workflow.encoding.abi_signatures import FunctionSignature, parse_function_signature

ALLOWED_CALL = "AllowedCalls.AllowedCall"
CALLS_KEY = "calls"
ENTRY = re.compile(r"\s*(\$[\w-]+|0x\w+)\.(.+)", re.DOTALL)
ADDRESS = re.compile(r"0x[0-9a-fA-F]{40}")
EXAMPLE = "$Target.performUpkeep(bytes)"
WRITTEN_VALUE = re.compile(r"""[(,\s=](\$[\w-]+|-?\d[\w.]*|true\b|false\b|["'][^,)]*)""")
FIX_ARGUMENTS = "fix the leading arguments as in `$Token.approve(address,uint256): [$Pool]`"


def parse_allowed_calls(given: object, path: str) -> list[list[Any]]:
    """Return each entry as its target and its prefix, which lists the signature and the fixed arguments.

    Raises ValueError.
    """
    if not isinstance(given, list) or not given:
        raise ValueError(f"`{path}` must list at least one call, such as {EXAMPLE}")
    return [_parse_entry(entry, f"{path}[{index}]") for index, entry in enumerate(given)]


def _split_entry(entry: object) -> tuple[Any, Any]:
    return next(iter(entry.items())) if isinstance(entry, dict) and len(entry) == 1 else (entry, [])


def _parse_entry(entry: object, path: str) -> list[Any]:
    text, fixed = _split_entry(entry)
    if not isinstance(text, str) or not (match := ENTRY.fullmatch(text)):
        raise ValueError(f"`{path}` is {entry}: write a contract and a function, such as {EXAMPLE}")
    if text.count("(") > text.count(")"):
        raise ValueError(
            f"`{path}` is {text}: YAML splits a list in brackets at each comma, so quote the entry"
        )
    if "(" not in match[2]:
        raise ValueError(f"`{path}` is {text}: add the types of the function's parameters, as in {EXAMPLE}")
    if not match[1].startswith("$") and not ADDRESS.fullmatch(match[1]):
        raise ValueError(
            f"`{path}` has the target {match[1]}: write an address of 40 digits, or a name such as $Target"
        )
    try:
        function = parse_function_signature(match[2])
    except ValueError as error:
        value = WRITTEN_VALUE.search(match[2])
        cause = f"a signature has only types, not the value {value[1]}: {FIX_ARGUMENTS}" if value else error
        raise ValueError(f"`{path}`: {cause}") from error
    inputs = function.declaration.inputs
    fixed = fixed or []
    if not isinstance(fixed, list):
        raise ValueError(
            f"`{path}` must be followed by a list of the leading arguments of {function.signature}: write [{fixed}]"
        )
    values = [_order_members(parameter, value, path) for parameter, value in zip(inputs, fixed, strict=False)]
    if len(fixed) > len(inputs):
        raise ValueError(f"`{path}` fixes {len(fixed)} arguments, but {function.signature} has {len(inputs)}")
    return [match[1], [function.signature, *values]]


def _order_members(parameter: Parameter, value: object, path: str) -> object:
    """Return a fixed argument, with each struct as a list. Raises ValueError if its shape does not fit the type."""
    kind = parameter.type
    names = [member.name for member in parameter.components]
    if parse_type(kind).is_dynamic:
        raise ValueError(
            f"`{path}` fixes an argument of type {kind}, but only types of a fixed size can be fixed"
        )
    members = parameter.components or ((parameter.item,) * (parameter.length or 0) if parameter.item else ())
    if isinstance(value, dict) and names and sorted(value) == sorted(names):
        value = [value[name] for name in names]
    if not members and not isinstance(value, list | dict):
        return value
    if members and isinstance(value, list) and len(value) == len(members):
        return [_order_members(member, item, path) for member, item in zip(members, value, strict=True)]
    remedy = f"a list of its {len(members)} members, in brackets of their own" if members else "one value"
    remedy += f", or the names {', '.join(names)}" if names and all(names) else ""
    raise ValueError(f"`{path}` fixes an argument of type {kind} to {value}: write {remedy}")


def explain_open_arguments(entry: object, contracts: Collection[str]) -> Iterator[str]:
    """Yield each way in which a valid entry only seems to fix an argument, as a sentence without its subject."""
    text, fixed = _split_entry(entry)
    inputs = parse_function_signature(text.partition(".")[2]).declaration.inputs
    if isinstance(entry, dict) and inputs and not fixed:
        yield f"has nothing after its colon, so it allows any arguments: {FIX_ARGUMENTS}, or remove the colon"
    pending = list(inputs[len(fixed) :])
    for parameter in pending:
        pending += filter(None, (*parameter.components, parameter.item))
        name = parameter.name
        is_address = "address" in parameter.type
        if name.startswith("$") or name.lower() in ("true", "false") or (is_address and name in contracts):
            yield (
                f"has `{parameter}`, in which {name} is only the parameter's name, so it allows any value there: "
                f"{FIX_ARGUMENTS}, or remove the name"
            )


def listed_functions(given: object) -> list[FunctionSignature]:
    """Return the functions in a list of calls, or none if the list is invalid."""
    try:
        return [parse_function_signature(prefix[0]) for _, prefix in parse_allowed_calls(given, CALLS_KEY)]
    except ValueError:
        return []


def encode_prefix(given: Sequence[Any], convert: Callable[[AbiType, Any], Any]) -> bytes:
    """Return a function's selector, followed by its leading arguments. Raises ValueError."""
    function = parse_function_signature(given[0])
    kinds = function.input_types[: len(given) - 1]
    values = [convert(parse_type(kind), value) for kind, value in zip(kinds, given[1:], strict=True)]
    return function.selector + encode(kinds, values)
