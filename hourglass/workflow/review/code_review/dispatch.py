"""Finds the functions that code selects at run time: from `globals()`, with `getattr`, or from a table."""

import ast
from collections.abc import Iterator, Mapping
from types import FunctionType, ModuleType

from hourglass.workflow.review.code_review.names import NameResolver


def find_dispatched_functions(names: NameResolver) -> Iterator[tuple[FunctionType, bool]]:
    """Yield each function that the code may select, and True if nothing in the code narrows the choice."""
    for node in ast.walk(names.node):
        match node:
            case ast.Call(func=called, args=[]) if names.resolve(called).qualified_name == "builtins.globals":
                yield from _select(names.function.__globals__, _find_key(node, names.parents))
            case ast.Call(func=called, args=[owner, key, *_]) if (
                names.resolve(called).qualified_name == "builtins.getattr"
            ):
                if isinstance(value := names.resolve(owner).value, ModuleType | type):
                    yield from _select(vars(value), key)
                elif ast.unparse(owner) == "sys.modules[__name__]":
                    yield from _select(names.function.__globals__, key)
            case ast.Name(ctx=ast.Load()):
                # Other phases may use other entries of the table.
                yield from ((entry, True) for entry in _functions_in(names.resolve_constant(node)))


def _find_key(namespace: ast.AST, parents: Mapping[ast.AST, ast.AST]) -> ast.expr | None:
    """Return the key in `namespace[key]` or `namespace.get(key)`."""
    match parents.get(namespace):
        case ast.Subscript(slice=key):
            return key
        case ast.Attribute(attr="get") as method:
            call = parents.get(method)
            return call.args[0] if isinstance(call, ast.Call) and call.args else None
    return None


def _select(namespace: Mapping[str, object], key: ast.expr | None) -> Iterator[tuple[FunctionType, bool]]:
    prefix = _constant_prefix(key)
    for name, value in namespace.items():
        function = value.__func__ if isinstance(value, staticmethod | classmethod) else value
        is_selected = name == prefix if isinstance(key, ast.Constant) else name.startswith(prefix)
        if is_selected and isinstance(function, FunctionType):
            yield function, not prefix


def _constant_prefix(key: ast.expr | None) -> str:
    match key:
        case ast.Constant(value=str(text)):
            return text
        case ast.BinOp(left=first, op=ast.Add()) | ast.JoinedStr(values=[first, *_]):
            return _constant_prefix(first)
    return ""


def _functions_in(table: object) -> list[FunctionType]:
    entries = table.values() if isinstance(table, dict) else table if isinstance(table, list | tuple) else ()
    return [entry for entry in entries if isinstance(entry, FunctionType)]
