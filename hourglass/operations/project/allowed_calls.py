"""Reads a forwarder's list of calls in `hourglass.yaml`.

calls:
  - $Target.performUpkeep(bytes)
  - $Token.approve(address,uint256): [$Pool]    # the leading arguments are fixed
"""

import re
from collections.abc import Callable, Sequence
from typing import Any

from hourglass.workflow.abi import AbiType, encode, parse_type
from hourglass.workflow.abi_signatures import parse_function_signature

ALLOWED_CALL = "AllowedCalls.AllowedCall"
CALLS_KEY = "calls"
ENTRY = re.compile(r"\s*(\$[\w-]+|0x\w+)\.(.+)", re.DOTALL)
EXAMPLE = "$Target.performUpkeep(bytes)"


def parse_allowed_calls(given: object, path: str) -> list[list[Any]]:
    """Return each entry as its target and its prefix, which lists the signature and the fixed arguments.

    Raises ValueError.
    """
    if not isinstance(given, list) or not given:
        raise ValueError(f"`{path}` must list at least one call, such as {EXAMPLE}")
    return [_parse_entry(entry, f"{path}[{index}]") for index, entry in enumerate(given)]


def _parse_entry(entry: object, path: str) -> list[Any]:
    text, fixed = next(iter(entry.items())) if isinstance(entry, dict) and len(entry) == 1 else (entry, [])
    if not isinstance(text, str) or not (match := ENTRY.fullmatch(text)):
        raise ValueError(f"`{path}` is {entry}: write a contract and a function, such as {EXAMPLE}")
    if text.count("(") > text.count(")"):
        raise ValueError(
            f"`{path}` is {text}: YAML splits a list in brackets at each comma, so quote the entry"
        )
    try:
        function = parse_function_signature(match[2])
    except ValueError as error:
        raise ValueError(f"`{path}`: {error}") from error
    if not isinstance(fixed, list) or len(fixed) > len(function.input_types):
        raise ValueError(
            f"`{path}` must be followed by a list of the leading arguments of {function.signature}"
        )
    for kind in function.input_types[: len(fixed)]:
        if re.search(r"\[\]|\b(bytes|string)\b", kind):
            raise ValueError(
                f"`{path}` fixes an argument of type {kind}, but only types of a fixed size can be fixed"
            )
    return [match[1], [function.signature, *fixed]]


def encode_prefix(given: Sequence[Any], convert: Callable[[AbiType, Any], Any]) -> bytes:
    """Return a function's selector, followed by its leading arguments. Raises ValueError."""
    function = parse_function_signature(given[0])
    kinds = function.input_types[: len(given) - 1]
    values = [convert(parse_type(kind), value) for kind, value in zip(kinds, given[1:], strict=True)]
    return function.selector + encode(kinds, values)
