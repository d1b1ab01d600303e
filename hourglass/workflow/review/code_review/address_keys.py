"""Finds lookups in sets and dicts that can miss an equal address, because its forms have different hashes.

A missed key is a wrong branch that all operators sign. A lookup that involves an address is therefore reported unless
the key is known to have the form of the container's keys.
"""

import ast
import re
from collections.abc import Iterable, Iterator
from typing import Any

from hourglass.workflow.encoding.addresses import address_bytes
from hourglass.workflow.review.code_review.address_forms import (
    DECODED,
    Form,
    FormInference,
    addresses_in,
    form_of,
)
from hourglass.workflow.review.code_review.contract_uses import Violation
from hourglass.workflow.review.code_review.names import NameResolver
from hourglass.workflow.review.code_review.rules import ADDRESS_CASE, ADDRESS_KEY, HEX_KEY

HEX_KEY_TEXT = re.compile(r"0x([0-9a-fA-F]{8}|[0-9a-fA-F]{64})")
"""A selector or a word."""
_DICT_METHODS = ("get", "pop", "setdefault")
_SET_METHODS = ("difference", "discard", "intersection", "isdisjoint", "issubset", "issuperset", "remove")
_LOOKUPS = _DICT_METHODS + _SET_METHODS
_HASHED_TYPES = ("Counter", "defaultdict", "dict", "frozenset", "set")


def find_mixed_address_lookups(names: NameResolver) -> Iterator[Violation]:
    """Yield each lookup in which an address or a word may have another form than the container's keys."""
    forms = FormInference(names)
    for node in ast.walk(names.node):
        match node:
            case ast.Compare(
                ast.Call(func=ast.Attribute(attr="lower") | ast.Name(id="str")) as key,
                [ast.Eq() | ast.NotEq()],
                [constant],
            ):
                if type(names.resolve_constant(constant)) is str and _can_miss(key, constant, forms, names):
                    yield node, ADDRESS_CASE
                continue
            case (
                ast.Compare(key, [ast.In() | ast.NotIn()], [container])  # codespell:ignore
                | ast.Subscript(value=container, slice=key)
            ):
                pass
            case ast.Call(func=ast.Attribute(value=container, attr=method), args=[key, *_]) if (
                method in _LOOKUPS
            ):
                pass
            case ast.BinOp(key, ast.BitAnd() | ast.Sub(), container) | ast.Compare(key, [_], [container]) if (
                _is_hashed(key, names)
            ):
                pass
            case _:
                continue
        # Only a mapping takes an address as its index.
        is_mapping = (Form.BYTES, True) in forms.of(key) and _is_indexing(node)
        if (is_mapping or _is_hashed(container, names)) and _can_miss(key, container, forms, names):
            yield node, ADDRESS_KEY
        elif (
            _is_hashed(container, names) and forms.of(key) == DECODED and _has_hex_key(key, container, names)
        ):
            yield node, HEX_KEY


def _has_hex_key(wanted: ast.expr, container: ast.expr, names: NameResolver) -> bool:
    parts = ast.walk(names.follow_assignments(wanted))
    is_word = any(getattr(part, "attr", "") in ("storage", "topics") for part in parts)
    match names.follow_assignments(container):
        case ast.Set(elts=written) | ast.Dict(keys=written):
            keys: Any = [names.resolve_constant(key) for key in written if key]
        case _:
            keys = names.resolve_constant(container)
    return isinstance(keys, Iterable) and any(
        isinstance(key, str) and (HEX_KEY_TEXT.fullmatch(key) or (is_word and address_bytes(key)))
        for key in keys
    )


def _is_indexing(node: ast.expr) -> bool:
    return isinstance(node, ast.Subscript) or (
        isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "get"
    )


def _is_hashed(container: ast.expr, names: NameResolver) -> bool:
    match names.follow_assignments(container):
        case ast.Set() | ast.Dict() | ast.SetComp() | ast.DictComp():
            return True
        case ast.Call(func=ast.Attribute(value=owner, attr="keys" | "copy")):
            return isinstance(names.resolve_constant(owner), set | dict)
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)):
            return name in _HASHED_TYPES
    return isinstance(names.resolve_constant(container), set | frozenset | dict)


def _can_miss(key: ast.expr, container: ast.expr, forms: FormInference, names: NameResolver) -> bool:
    wanted, stored = forms.of(key), forms.of(container)
    if not (wanted and stored and any(is_address for _, is_address in wanted | stored)):
        return False
    wanted_forms = {form for form, _ in wanted}
    held: dict[bytes, set[Form]] = {}
    for address, raw in addresses_in(names.resolve_constant(container)):
        # An address without letters is both checksummed and lowercase.
        held.setdefault(raw, set()).update(
            {form_of(address, raw), *([Form.LOWERCASE] * (str(address) == f"0x{raw.hex()}"))}
        )
    if held:
        return any(not wanted_forms <= each for each in held.values())
    return len(wanted_forms | {form for form, _ in stored}) > 1
