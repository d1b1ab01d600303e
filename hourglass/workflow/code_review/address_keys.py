"""Finds lookups in sets and dicts that miss an equal address, because its forms have different hashes."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto

from hourglass.workflow.addresses import address_bytes
from hourglass.workflow.code_review.contract_uses import chain_method
from hourglass.workflow.code_review.names import NameResolver
from hourglass.workflow.identifiers import Address


class _Form(Enum):
    """The forms of an address that share a hash."""

    BYTES = auto()
    CHECKSUMMED = auto()
    OTHER_CASE = auto()


def find_mixed_address_lookups(function: ast.AST, names: NameResolver) -> Iterator[ast.expr]:
    """Yield each lookup whose key is an address in a form that none of the container's addresses has."""
    forms = _Forms(names, set())
    forms.find_decoded_names(function)
    for node in ast.walk(function):
        match node:
            case (
                ast.Compare(key, [ast.In() | ast.NotIn()], [container])  # codespell:ignore
                | ast.Subscript(value=container, slice=key)
                | ast.Call(func=ast.Attribute(value=container, attr="get"), args=[key, *_])
            ):
                stored, wanted = forms.of_keys(container), forms.of(key)
                if wanted is not None and any(wanted not in each for each in stored):
                    yield node


@dataclass(frozen=True, slots=True)
class _Forms:
    names: NameResolver
    decoded: set[str]
    """The variables that hold values from calls or events."""

    def find_decoded_names(self, function: ast.AST) -> None:
        pairs: list[tuple[ast.expr, ast.expr]] = []
        for node in ast.walk(function):
            match node:
                case (
                    ast.Assign(targets=[target], value=value)
                    | ast.AnnAssign(target=target, value=ast.expr() as value)
                    | ast.NamedExpr(target=target, value=value)
                    | ast.For(target=target, iter=value)
                    | ast.comprehension(target=target, iter=value)
                ):
                    pairs.append((target, value))
        count = -1
        while count < len(self.decoded):
            count = len(self.decoded)
            for target, value in pairs:
                if self._is_decoded(value) and not isinstance(target, ast.Subscript | ast.Attribute):
                    self.decoded.update(each.id for each in ast.walk(target) if isinstance(each, ast.Name))

    def of_keys(self, container: ast.expr) -> list[set[_Form]]:
        """Return the forms in which a set or a dict holds each of its addresses."""
        match self.names.follow_assignments(container):
            case ast.Set(elts=items) | ast.Dict(keys=items):
                keys = [self.names.resolve_constant(item) for item in items if item is not None]
            case other:
                value = self.names.resolve_constant(other)
                keys = list(value) if isinstance(value, set | frozenset | dict) else []
        forms: dict[bytes, set[_Form]] = {}
        for key in keys:
            if (raw := address_bytes(key)) is not None:
                forms.setdefault(raw, set()).add(_form_of(key, raw))
        return list(forms.values())

    def of(self, key: ast.expr) -> _Form | None:
        """Return the form of an expression if it is an address, or None if that is unknown."""
        value = self.names.resolve_constant(key)
        if (raw := address_bytes(value)) is not None:
            return _form_of(value, raw)
        match self.names.follow_assignments(key):
            case ast.Attribute(attr="emitter" | "operator"):
                return _Form.BYTES
            case ast.Call(func=ast.Name(id="str"), args=[inner]) if self.of(inner) is not None:
                return _Form.CHECKSUMMED
        return _Form.CHECKSUMMED if self._is_decoded(key) else None

    def _is_decoded(self, node: ast.expr) -> bool:
        match node:
            case ast.Name(id=name):
                return name in self.decoded
            case ast.Await(value=inner) | ast.Attribute(value=inner) | ast.Subscript(value=inner):
                return self._is_decoded(inner)
            case ast.Call(func=ast.Attribute(attr="args")):
                return True
        return chain_method(node, self.names) in ("call", "read")


def _form_of(address: object, raw: bytes) -> _Form:
    if isinstance(address, bytes):
        return _Form.BYTES
    return _Form.CHECKSUMMED if str(address) == str(Address(raw)) else _Form.OTHER_CASE
