"""Finds the ABI files that a module passes to `contract`, without running it.

A bundle includes them even from a folder that it omits by default, such as Foundry's `out`.
"""

import ast
import posixpath
from collections import ChainMap
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass

from hourglass.project.contract_objects import is_abi_path

MAX_PATH_PARTS = 64
"""The most expressions from which a path is assembled. Variables that each repeat the next would fill the memory."""
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
_Scope = Mapping[str, ast.expr | None]
"""Maps a variable to the expression of its only assignment, or to None if it gets its value in any other way."""


@dataclass(frozen=True, slots=True)
class AbiUse:
    """The `abi` argument of a call of `contract` that names a file, or may do so."""

    path: str | None
    """The path as the code writes it, or None if only running the code can tell."""
    line: int
    is_in_function: bool
    """True if loading the module may not run the call."""


def find_abi_uses(source: bytes) -> list[AbiUse]:
    """Return a module's uses. Paths may consist of strings, `Path`, `+`, `/`, f-strings and variables of those."""
    if b"hourglass" in source and b"contract" in source:
        # Loading the file reports the cause of an error.
        with suppress(SyntaxError, ValueError, RecursionError, MemoryError):
            tree = ast.parse(source)
            return list(_find_uses(tree, _names_of_contract(tree), {}))
    return []


def bundle_path(written: str, module: str, has_project_file: bool) -> str:
    """Return the path in the project of a file that a module passes to `contract`."""
    return posixpath.normpath(posixpath.join("" if has_project_file else posixpath.dirname(module), written))


def _names_of_contract(tree: ast.Module) -> set[str]:
    aliases = set()
    for node in ast.walk(tree):
        match node:
            case ast.ImportFrom(module="hourglass", names=[ast.alias(name="*")]):
                aliases |= {"contract"} - _bindings(tree).keys()
            case ast.ImportFrom(module="hourglass", names=names):
                aliases |= {alias.asname or "contract" for alias in names if alias.name == "contract"}
            case ast.Import(names=names):
                aliases |= {
                    f"{alias.asname or alias.name}.contract" for alias in names if alias.name == "hourglass"
                }
    return aliases


def _find_uses(owner: ast.AST, functions: set[str], outer: _Scope) -> Iterator[AbiUse]:
    scope = ChainMap(_bindings(owner), outer)  # type: ignore[arg-type]
    for node in _own_nodes(owner):
        if isinstance(node, _FUNCTIONS):
            yield from _find_uses(node, functions, scope)
        elif isinstance(node, ast.Call) and _dotted_name(node.func) in functions:
            given = (*node.args[1:2], *(keyword.value for keyword in node.keywords if keyword.arg == "abi"))
            abi = _follow(given[0], scope) if given else None
            path = _evaluate(abi, scope, iter(range(MAX_PATH_PARTS)))
            is_inline = isinstance(abi, ast.List | ast.Tuple | ast.Dict) or (
                path is not None
                and isinstance(abi, ast.Constant | ast.JoinedStr | ast.BinOp)
                and not is_abi_path(path)
            )
            if not is_inline:
                yield AbiUse(path, node.lineno, isinstance(owner, _FUNCTIONS))


def _own_nodes(owner: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes of a module or function, without the contents of the functions in it."""
    pending = list(ast.iter_child_nodes(owner))
    for node in pending:
        yield node
        if not isinstance(node, _FUNCTIONS):
            pending += ast.iter_child_nodes(node)


def _bindings(owner: ast.AST) -> dict[str, ast.expr | None]:
    values: dict[ast.AST, ast.expr | None] = {}
    bound: dict[str, ast.expr | None] = {}
    for node in _own_nodes(owner):
        match node:
            case ast.Assign(targets=[target], value=value) | ast.AnnAssign(target=target, value=value):
                values[target] = value
            case (
                ast.Name(id=name, ctx=ast.Store())
                | ast.arg(arg=name)
                | ast.FunctionDef(name=name)
                | ast.AsyncFunctionDef(name=name)
            ):
                bound[name] = None if name in bound else values.get(node)
    return bound


def _follow(node: ast.expr | None, scope: _Scope) -> ast.expr | None:
    for _ in range(MAX_PATH_PARTS):
        if isinstance(node, ast.Name):
            node = scope.get(node.id)
    return node


def _evaluate(node: ast.expr | None, scope: _Scope, budget: Iterator[int]) -> str | None:
    """Return the text of a constant string or path, or None for any other expression."""
    if next(budget, None) is None:
        return None
    match _follow(node, scope):
        case ast.Constant(value=str(text)):
            return text
        case ast.FormattedValue(value=value, conversion=-1, format_spec=None):
            return _evaluate(value, scope, budget)
        case ast.JoinedStr(values=parts):
            is_path = False
        case ast.BinOp(left=left, op=ast.Add() | ast.Div() as operator, right=right):
            parts = [left, right]
            is_path = isinstance(operator, ast.Div)
        case ast.Call(func=ast.Name(id="Path") | ast.Attribute(attr="Path"), args=[_, *_] as parts):
            is_path = True
        case _:
            return None
    texts = [literal for part in parts if (literal := _evaluate(part, scope, budget)) is not None]
    if len(texts) < len(parts):
        return None
    return posixpath.join(*texts) if is_path else "".join(texts)


def _dotted_name(node: ast.expr) -> str:
    match node:
        case ast.Name(id=name):
            return name
        case ast.Attribute(value=ast.Name(id=owner), attr=name):
            return f"{owner}.{name}"
    return ""
