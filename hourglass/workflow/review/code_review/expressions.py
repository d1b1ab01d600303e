"""Detects coroutines that are never awaited, and code that depends on the iteration order of a set.

A coroutine that is never awaited does not run, and Python only logs a warning. The order of a set of strings or bytes
differs between processes because of hash randomization.
"""

import ast
import inspect
from collections.abc import Iterator
from functools import partial

from hourglass.workflow.handler.chain_reads import ChainReader
from hourglass.workflow.review.code_review.contract_uses import chain_method
from hourglass.workflow.review.code_review.names import FUNCTIONS, NameResolver, ResolvedName

AWAITING_PARENT_NODES = (
    ast.Await,
    ast.Call,
    ast.Return,
    ast.Starred,
    ast.keyword,
)
"""AST node types that may contain a coroutine call without a warning. In these positions, the coroutine may still be
awaited later.
"""

NON_AWAITING_MODULES = (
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
CONTAINER_METHOD_PREFIXES = ("builtins.dict.", "builtins.list.", "builtins.set.")
"""Container methods such as `list.append`, which store a coroutine that may be awaited later."""
PASS_THROUGH_BUILTINS = frozenset(
    f"builtins.{name}"
    for name in ("dict", "enumerate", "iter", "list", "next", "reversed", "set", "tuple", "zip")
)
"""Functions that pass the items of a collection on unchanged."""
AWAITABLE = ("Awaitable", "Coroutine", "Future", "Task")


def find_unawaited_calls(names: NameResolver) -> Iterator[ast.expr]:
    """Yield the calls in the function whose coroutine is never awaited."""
    for node in ast.walk(names.node):
        if isinstance(node, ast.Call) and _is_coroutine(node, names) and _is_never_awaited(node, names):
            yield node


def _is_coroutine(call: ast.Call, names: NameResolver) -> bool:
    called = names.resolve(call.func)
    # A helper's `ctx` often has no annotation.
    function = getattr(ChainReader, chain_method(call, names), called.value)
    return inspect.iscoroutinefunction(function) or called.qualified_name == "asyncio.gather"


def _is_never_awaited(node: ast.expr, names: NameResolver) -> bool:
    match names.parents.get(node):
        case ast.Assign(targets=[ast.Name(id=name)]):
            return all(_is_never_awaited(use, names) for use in names.reads_of(name))
        case ast.Return() as returned:
            return isinstance(_enclosing_function(returned, names), ast.AsyncFunctionDef)
        case ast.Call(func=called) if called is not node:
            return _expects_plain_values(names.resolve(called))
        case ast.IfExp(test=test) as choice if test is not node:
            return _is_never_awaited(choice, names)
        case ast.GeneratorExp() | ast.ListComp() | ast.SetComp() | ast.DictComp() as collection:
            return _is_collection_never_awaited(collection, names)
        case ast.Dict() | ast.List() | ast.Set() | ast.Tuple() as collection:
            return _is_returned_unawaited(collection, names)
        case parent:
            return parent is not None and not isinstance(
                parent, (*AWAITING_PARENT_NODES, ast.Lambda, ast.NamedExpr)
            )


def _is_collection_never_awaited(collection: ast.expr, names: NameResolver) -> bool:
    """Return True if a comprehension's coroutines are discarded, returned unawaited, or used as plain values."""
    match names.parents.get(collection):
        case ast.Expr():
            return True
        case ast.Assign(targets=[ast.Name(id=name)]):
            return all(_is_collection_never_awaited(use, names) for use in names.reads_of(name))
        case ast.For(target=ast.Name(id=name)) | ast.comprehension(target=ast.Name(id=name)):
            return all(_is_never_awaited(use, names) for use in names.reads_of(name))
        case ast.Call(func=ast.Name(id="zip"), args=zipped) as call if isinstance(
            target := getattr(names.parents.get(call), "target", None), ast.Tuple
        ) and len(target.elts) == len(zipped):
            uses = names.reads_of(ast.unparse(target.elts[zipped.index(collection)]))
            return all(_is_never_awaited(use, names) for use in uses)
        case ast.Call(func=called) as call if names.resolve(called).qualified_names & PASS_THROUGH_BUILTINS:
            return _is_collection_never_awaited(call, names)
        case ast.Call(func=called):
            return _expects_plain_values(names.resolve(called))
        case _:
            return _is_returned_unawaited(collection, names)


def _expects_plain_values(called: ResolvedName) -> bool:
    return any(
        name.startswith(NON_AWAITING_MODULES) and not name.startswith(CONTAINER_METHOD_PREFIXES)
        for name in called.qualified_names
    )


def _is_returned_unawaited(collection: ast.expr, names: NameResolver) -> bool:
    """Return True if an async function returns this collection of coroutines, although its return type is not
    awaitable.
    """
    parent = names.parents.get(collection)
    function = _enclosing_function(collection, names)
    if not isinstance(parent, ast.Return) or not isinstance(function, ast.AsyncFunctionDef):
        return False
    return function.returns is not None and not any(
        type_name in ast.unparse(function.returns) for type_name in AWAITABLE
    )


def _enclosing_function(node: ast.AST, names: NameResolver) -> ast.AST | None:
    parent = names.parents.get(node)
    return parent if parent is None or isinstance(parent, FUNCTIONS) else _enclosing_function(parent, names)


ORDER_INDEPENDENT_BUILTINS = frozenset(
    f"builtins.{name}"
    for name in ("all", "any", "bool", "frozenset", "len", "max", "min", "set", "sorted", "sum")
)
"""Built-in functions whose result does not depend on the iteration order of their argument."""
ORDER_DEPENDENT_BUILTINS = frozenset(
    f"builtins.{name}" for name in ("enumerate", "iter", "list", "next", "tuple", "zip", "map")
)
SET_RETURNING_METHODS = ("copy", "difference", "intersection", "symmetric_difference", "union")


def find_order_dependent_sets(names: NameResolver) -> Iterator[ast.expr]:
    """Yield the set expressions in the function whose iteration order can affect the result."""
    is_set = partial(_is_set, names=names, local=_local_sets(names))
    order_independent = {
        id(argument)
        for node in ast.walk(names.node)
        if isinstance(node, ast.Call)
        and names.resolve(node.func).qualified_names & ORDER_INDEPENDENT_BUILTINS
        for argument in node.args
    }
    for node in ast.walk(names.node):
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
                id(node) not in order_independent
                and names.resolve(node.func).qualified_names & ORDER_DEPENDENT_BUILTINS
            ):
                yield from (argument for argument in arguments if is_set(argument))
            case ast.Starred(value=source) if is_set(source):
                yield source


def _local_sets(names: NameResolver) -> frozenset[str]:
    """Return the local variables that are only ever assigned sets."""
    sets: set[str] = set()
    others: set[str] = set()
    for node in ast.walk(names.node):
        match node:
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value)
            ):
                (sets if _is_set(value, names, frozenset(sets)) else others).add(name)
            case ast.For(target=ast.Name(id=name)) | ast.comprehension(target=ast.Name(id=name)):
                others.add(name)
    return frozenset(sets - others)


def _is_set(node: ast.expr, names: NameResolver, local: frozenset[str]) -> bool:
    match node:
        case ast.Set() | ast.SetComp():
            return True
        case ast.Name(id=name) if name in local:
            return True
        case ast.BinOp(left=left, op=ast.BitOr() | ast.BitAnd() | ast.BitXor() | ast.Sub(), right=right):
            return _is_set(left, names, local) or _is_set(right, names, local)
        case ast.Call(func=ast.Attribute(value=owner, attr=method)) if method in SET_RETURNING_METHODS:
            return _is_set(owner, names, local)
    meaning = names.resolve(node)
    return meaning.is_instance and meaning.value in (set, frozenset)
