"""Finds lookups in sets and dicts that can miss an equal address, because its forms have different hashes.

A missed key is a wrong branch that all operators sign. A lookup that involves an address is therefore reported unless
the key is known to have the form of the container's keys. `FormInference` infers the forms that an expression may hold.
"""

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum, auto
from typing import Any

from hourglass.workflow.encoding.addresses import address_bytes
from hourglass.workflow.identifiers import Address
from hourglass.workflow.review.code_review.contract_uses import Violation, chain_method
from hourglass.workflow.review.code_review.names import NOTHING, NameResolver
from hourglass.workflow.review.code_review.rules import ADDRESS_CASE, ADDRESS_KEY, HEX_KEY

HEX_KEY_TEXT = re.compile(r"0x([0-9a-fA-F]{8}|[0-9a-fA-F]{64})")
"""A selector or a word."""
_DICT_METHODS = ("get", "pop", "setdefault")
_SET_METHODS = ("difference", "discard", "intersection", "isdisjoint", "issubset", "issuperset", "remove")
_LOOKUPS = _DICT_METHODS + _SET_METHODS
_HASHED_TYPES = ("Counter", "defaultdict", "dict", "frozenset", "set")

MAX_CONSTANT_DEPTH = 4


class Form(Enum):
    """The form of the addresses in a value or a collection."""

    BYTES = auto()
    CHECKSUMMED = auto()
    LOWERCASE = auto()
    OTHER_CASE = auto()
    UNKNOWN = auto()


Forms = frozenset[tuple[Form, bool]]
"""Each possible form, with True if the value is known to be an address, and False if it may be one."""
UNKNOWN: Forms = frozenset({(Form.UNKNOWN, False)})
_ADDRESS: Forms = frozenset({(Form.BYTES, True)})
DECODED: Forms = frozenset({(Form.CHECKSUMMED, False)})
_CONTRACT: Forms = frozenset({(Form.CHECKSUMMED, True)})
_RESULTS = {
    **dict.fromkeys(("hourglass.contract_address", "hourglass.Address", "hourglass.Address.parse"), _ADDRESS),
    "hourglass.contract": _CONTRACT,
}
_COLLECTORS = frozenset({"dict", "frozenset", "gather", "list", "reversed", "set", "sorted", "tuple", "zip"})
"""Functions whose result holds their arguments, or the items of those."""


def form_of(address: object, raw: bytes) -> Form:
    """Return the form of a value that is the address `raw`."""
    if isinstance(address, bytes):
        return Form.BYTES
    if str(address) == str(Address(raw)):
        return Form.CHECKSUMMED
    return Form.LOWERCASE if str(address) == f"0x{raw.hex()}" else Form.OTHER_CASE


def addresses_in(value: object, depth: int = MAX_CONSTANT_DEPTH) -> Iterable[tuple[object, bytes]]:
    """Yield each address in a constant, with its bytes. Of a dict, only the keys are searched."""
    if (raw := address_bytes(value)) is not None:
        yield value, raw
    elif depth and isinstance(value, list | tuple | set | frozenset | dict):
        for item in value:
            yield from addresses_in(item, depth - 1)
    elif depth and is_dataclass(value) and not isinstance(value, type):
        yield from addresses_in([getattr(value, field.name, None) for field in fields(value)], depth)


class FormInference:
    """Follows addresses through one function's variables, in any order of statements.

    A collection has the forms of its items, and a dict those of its keys.
    """

    def __init__(self, names: NameResolver) -> None:
        self._names = names
        self._sources: dict[str, list[ast.expr | None]] = defaultdict(list)
        """The expressions that each variable is assigned or collects. None stands for an unknown value."""
        for node in ast.walk(names.node):
            self._record(node)
        self._variables: dict[str, Forms] = dict.fromkeys(self._sources, frozenset())
        is_changed = True
        while is_changed:
            before = dict(self._variables)
            for name, sources in self._sources.items():
                self._variables[name] |= self._union(sources)
            is_changed = before != self._variables

    def of(self, node: ast.expr | None) -> Forms:
        """Return the forms of an expression. They are empty if it holds no address."""
        if node is None:
            return UNKNOWN
        stored = self._variables.get(node.id) if isinstance(node, ast.Name) else None
        if (value := self._names.resolve_constant(node)) is not NOTHING:
            return _of_constant(value) | (stored or frozenset())
        match node:
            case ast.Name():
                return UNKNOWN if stored is None else stored
            case ast.Attribute(attr="emitter" | "operator"):
                return _ADDRESS
            case ast.Attribute(attr="topics" | "transaction_hash"):
                return DECODED
            case ast.Attribute(value=owner) | ast.Subscript(value=owner):
                return self._of_part(owner)
            case (
                ast.Await(value=inner)
                | ast.Starred(value=inner)
                | ast.NamedExpr(value=inner)
                | ast.ListComp(elt=inner)
                | ast.SetComp(elt=inner)
                | ast.GeneratorExp(elt=inner)
                | ast.DictComp(key=inner)
            ):
                return self.of(inner)
            case (
                ast.List(elts=items)
                | ast.Tuple(elts=items)
                | ast.Set(elts=items)
                | ast.Dict(keys=items)
                | ast.BoolOp(values=items)
            ):
                return self._union(items)
            case ast.IfExp(body=left, orelse=right) | ast.BinOp(left, ast.BitOr() | ast.BitAnd(), right):
                return self._union([left, right])
            case ast.BinOp(left, ast.Sub()):
                return self.of(left)
            case ast.Call():
                return self._of_call(node)
        return UNKNOWN

    def _of_part(self, owner: ast.expr) -> Forms:
        value = self._names.resolve_constant(owner)
        if value is not NOTHING:
            return _of_constant(list(value.values()) if isinstance(value, Mapping) else value) or UNKNOWN
        if isinstance(self._names.follow_assignments(owner), ast.Dict | ast.DictComp):
            return UNKNOWN
        # Only a decoded value or a contract object is known to have parts in its own form.
        forms = self.of(owner)
        return forms if forms and forms <= DECODED | _CONTRACT else UNKNOWN

    def _of_call(self, node: ast.Call) -> Forms:
        if chain_method(node, self._names) in ("call", "read", "storage", "transaction"):
            return DECODED
        if known_names := self._names.resolve(node.func).qualified_names & _RESULTS.keys():
            return _RESULTS[min(known_names)]
        match node:
            case ast.Call(func=ast.Attribute(attr="args" | "hex")):
                return DECODED
            case ast.Call(func=ast.Attribute(value=ast.Name(id="Address"), attr="parse")):
                return _ADDRESS
            case ast.Call(func=ast.Attribute(value=inner, attr="lower" | "casefold")):
                return _converted(self.of(inner), Form.LOWERCASE)
            case ast.Call(func=ast.Attribute(value=inner, attr="upper")):
                return _converted(self.of(inner), Form.OTHER_CASE)
            case ast.Call(func=ast.Attribute(value=inner, attr="keys" | "copy")):
                return self.of(inner)
            case ast.Call(func=ast.Name(id="bytes"), args=[inner]):
                return _converted(self.of(inner), Form.BYTES)
            case ast.Call(func=ast.Name(id="str"), args=[inner]):
                return frozenset(
                    (Form.CHECKSUMMED if form in (Form.BYTES, Form.UNKNOWN) else form, is_address)
                    for form, is_address in self.of(inner)
                )
            case ast.Call(
                func=ast.Name(id="Counter" | "defaultdict") | ast.Attribute(attr="Counter" | "defaultdict")
            ):
                return self._union(node.args[_name_of(node.func) == "defaultdict" :])
        return self._union(node.args) if _name_of(node.func) in _COLLECTORS else UNKNOWN

    def _union(self, nodes: Iterable[ast.expr | None]) -> Forms:
        return frozenset().union(*map(self.of, nodes))

    def _record(self, node: ast.AST) -> None:
        match node:
            case ast.arg(arg=name):
                self._sources[name].append(None)
            case ast.Assign(targets=targets, value=value):
                for target in targets:
                    self._bind(target, value)
            case (
                ast.AnnAssign(target=target, value=ast.expr() as value)
                | ast.AugAssign(target=target, value=value)
                | ast.NamedExpr(target=target, value=value)
                | ast.For(target=target, iter=value)
                | ast.comprehension(target=target, iter=value)
            ):
                self._bind(target, value)
            case ast.Call(
                func=ast.Attribute(
                    value=ast.Name(id=name), attr="add" | "append" | "extend" | "setdefault" | "update"
                ),
                args=[item, *_],
            ):
                self._sources[name].append(item)

    def _bind(self, target: ast.expr, value: ast.expr | None) -> None:
        match target:
            case ast.Name(id=name):
                self._sources[name].append(value)
            case ast.Subscript(value=ast.Name(id=name), slice=key):
                self._sources[name].append(key)
            case ast.Starred(value=inner):
                self._bind(inner, value)
            case ast.Tuple(elts=targets) | ast.List(elts=targets):
                parts = _unpacked(value)
                for element, part in zip(
                    targets, parts if len(parts) == len(targets) else [value] * len(targets), strict=True
                ):
                    self._bind(element, part)


def _unpacked(value: ast.expr | None) -> list[ast.expr | None]:
    """Return the source of each item of a tuple, or nothing if the items are not written out."""
    match value:
        case ast.Await(value=inner):
            return _unpacked(inner)
        case ast.Tuple(elts=items):
            return [*items]
        case ast.Call(func=ast.Attribute(value=owner, attr="items")):
            return [owner, None]
        case ast.Call(func=function, args=items) if _name_of(function) in ("gather", "zip"):
            return [*items]
        case ast.Call(func=ast.Name(id="enumerate"), args=[items_source, *_]):
            return [ast.Constant(0), items_source]
    return []


def _name_of(function: ast.expr) -> str:
    return function.id if isinstance(function, ast.Name) else getattr(function, "attr", "")


def _of_constant(value: object) -> Forms:
    return frozenset((form_of(address, raw), True) for address, raw in addresses_in(value))


def _converted(forms: Forms, form: Form) -> Forms:
    return frozenset((form, is_address) for _, is_address in forms)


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
    wanted = forms.of(key)
    stored = forms.of(container)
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
        return any(not wanted_forms <= held_forms for held_forms in held.values())
    return len(wanted_forms | {form for form, _ in stored}) > 1
