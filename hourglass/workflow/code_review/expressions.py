"""Detects coroutines that are never awaited, and code that depends on the iteration order of a set.

A coroutine that is never awaited does not run, and Python only logs a warning. The order of a set of strings or bytes
differs between processes because of hash randomization.
"""

import ast
import inspect
from collections.abc import Iterator, Mapping

from hourglass.workflow.code_review.names import Meaning, Names

MAY_AWAIT = (
    ast.Await,
    ast.Call,
    ast.Return,
    ast.Starred,
    ast.keyword,
)
"""Parent node types through which a coroutine may still be awaited."""

AWAIT_NOTHING = (
    "builtins.",
    "decimal.",
    "fractions.",
    "hashlib.",
    "json.",
    "math.",
    "statistics.",
    "struct.",
)
"""Modules whose functions expect plain values and never await a coroutine argument."""
STORING = ("builtins.dict.", "builtins.list.", "builtins.set.")
"""Container methods such as `list.append`, which store a coroutine that may be awaited later."""
COLLECTING = frozenset(
    f"builtins.{name}"
    for name in ("dict", "enumerate", "iter", "list", "next", "reversed", "set", "tuple", "zip")
)
"""Functions that pass the items of a collection on unchanged."""
AWAITABLE = ("Awaitable", "Coroutine", "Future", "Task")

Parents = Mapping[ast.AST, ast.AST]


def not_awaited(function: ast.AST, names: Names) -> Iterator[ast.expr]:
    """Yield the calls in `function` whose coroutine is never awaited."""
    parents = {child: node for node in ast.walk(function) for child in ast.iter_child_nodes(node)}
    for node in ast.walk(function):
        if not isinstance(node, ast.Call) or not _is_coroutine(names.meaning(node.func)):
            continue
        if _is_lost(node, parents, names):
            yield node


def _is_coroutine(called: Meaning) -> bool:
    return inspect.iscoroutinefunction(called.value) or called.text == "asyncio.gather"


def _is_lost(node: ast.expr, parents: Parents, names: Names) -> bool:
    match parents.get(node):
        case ast.Assign(targets=[ast.Name(id=name)]):
            return all(_is_lost(use, parents, names) for use in _uses(name, parents))
        case ast.Return() as returned:
            return isinstance(_function_around(returned, parents), ast.AsyncFunctionDef)
        case ast.Call(func=called) if called is not node:
            return _needs_values(names.meaning(called))
        case ast.IfExp(test=test) as choice if test is not node:
            return _is_lost(choice, parents, names)
        case ast.GeneratorExp() | ast.ListComp() | ast.SetComp() | ast.DictComp() as collection:
            return _is_collection_lost(collection, parents, names)
        case ast.Dict() | ast.List() | ast.Set() | ast.Tuple() as collection:
            return _is_result(collection, parents)
        case parent:
            return parent is not None and not isinstance(parent, (*MAY_AWAIT, ast.Lambda, ast.NamedExpr))


def _is_collection_lost(collection: ast.expr, parents: Parents, names: Names) -> bool:
    """Return True if a comprehension's coroutines are discarded, returned unawaited, or used as plain values."""
    match parents.get(collection):
        case ast.Expr():
            return True
        case ast.Assign(targets=[ast.Name(id=name)]):
            return all(_is_collection_lost(use, parents, names) for use in _uses(name, parents))
        case ast.Call(func=called) as call if names.meaning(called).names & COLLECTING:
            return _is_collection_lost(call, parents, names)
        case ast.Call(func=called):
            return _needs_values(names.meaning(called))
        case _:
            return _is_result(collection, parents)


def _needs_values(called: Meaning) -> bool:
    return any(name.startswith(AWAIT_NOTHING) and not name.startswith(STORING) for name in called.names)


def _uses(name: str, parents: Parents) -> Iterator[ast.Name]:
    return (
        node
        for node in parents
        if isinstance(node, ast.Name) and node.id == name and isinstance(node.ctx, ast.Load)
    )


def _is_result(collection: ast.expr, parents: Parents) -> bool:
    """Return True if an async function returns this collection and its annotation declares no awaitable type."""
    function = _function_around(collection, parents)
    if not isinstance(parents.get(collection), ast.Return) or not isinstance(function, ast.AsyncFunctionDef):
        return False
    return function.returns is not None and not any(
        type_name in ast.unparse(function.returns) for type_name in AWAITABLE
    )


def _function_around(node: ast.AST, parents: Parents) -> ast.AST | None:
    ancestor = parents.get(node)
    while ancestor is not None and not isinstance(
        ancestor, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda
    ):
        ancestor = parents.get(ancestor)
    return ancestor


ORDERLESS = frozenset(
    f"builtins.{name}"
    for name in ("all", "any", "bool", "frozenset", "len", "max", "min", "set", "sorted", "sum")
)
"""Built-in functions whose result does not depend on the iteration order of their argument."""
ORDERED = frozenset(
    f"builtins.{name}" for name in ("enumerate", "iter", "list", "next", "tuple", "zip", "map")
)
GIVE_SETS = ("copy", "difference", "intersection", "symmetric_difference", "union")


def sets_in_order(function: ast.AST, names: Names) -> Iterator[ast.expr]:
    """Yield the set expressions in `function` whose iteration order can affect the result."""
    local = _local_sets(function, names)

    def is_set(node: ast.expr) -> bool:
        return _is_set(node, names, local)

    order_independent = {
        id(argument)
        for node in ast.walk(function)
        if isinstance(node, ast.Call) and names.meaning(node.func).names & ORDERLESS
        for argument in node.args
    }
    for node in ast.walk(function):
        match node:
            case ast.For(iter=source) if is_set(source):
                yield source
            case ast.ListComp(generators=parts) | ast.GeneratorExp(generators=parts) if (
                id(node) not in order_independent
            ):
                yield from (generator.iter for generator in parts if is_set(generator.iter))
            case ast.Call(func=ast.Attribute(value=owner, attr="pop"), args=[]) if is_set(owner):
                yield node
            case ast.Call(func=ast.Attribute(attr="join"), args=[source]) if is_set(source):
                yield source
            case ast.Call(args=arguments) if (
                id(node) not in order_independent and names.meaning(node.func).names & ORDERED
            ):
                yield from (argument for argument in arguments if is_set(argument))
            case ast.Starred(value=source) if is_set(source):
                yield source


def _local_sets(function: ast.AST, names: Names) -> frozenset[str]:
    """Return the local variables that are only ever assigned sets."""
    sets: set[str] = set()
    others: set[str] = set()
    for node in ast.walk(function):
        match node:
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value)
            ):
                (sets if _is_set(value, names, frozenset(sets)) else others).add(name)
            case ast.For(target=ast.Name(id=name)) | ast.comprehension(target=ast.Name(id=name)):
                others.add(name)
    return frozenset(sets - others)


def _is_set(node: ast.expr, names: Names, local: frozenset[str]) -> bool:
    match node:
        case ast.Set() | ast.SetComp():
            return True
        case ast.Name(id=name) if name in local:
            return True
        case ast.BinOp(left=left, op=ast.BitOr() | ast.BitAnd() | ast.BitXor() | ast.Sub(), right=right):
            return _is_set(left, names, local) or _is_set(right, names, local)
        case ast.Call(func=ast.Attribute(value=owner, attr=method)) if method in GIVE_SETS:
            return _is_set(owner, names, local)
    meaning = names.meaning(node)
    return meaning.is_instance and meaning.value in (set, frozenset)
