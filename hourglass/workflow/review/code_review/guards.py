"""Finds the code whose failure need not fail its function."""

import ast
from collections.abc import Iterator

from hourglass.workflow.review.code_review.names import NameResolver

COLLECTS_ERRORS = frozenset({"return_exceptions", "as_completed", "wait"})
"""The keyword and the functions with which asyncio runs coroutines without raising their errors."""


def find_guarded_nodes(function: ast.AST, names: NameResolver) -> set[ast.AST]:
    """Return the nodes whose errors may be caught, and those that a constant may switch off."""
    guarded = list(_guarded_parts(function, names))
    if guarded:  # a nested function may be called there
        functions = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda
        guarded += [
            node for node in ast.walk(function) if isinstance(node, functions) and node is not function
        ]
    return {node for part in guarded for node in ast.walk(part)}


def _guarded_parts(function: ast.AST, names: NameResolver) -> Iterator[ast.AST]:
    for node in ast.walk(function):
        match node:
            case ast.Try(body=body, handlers=[_, *_]) | ast.TryStar(body=body):
                yield from body
            case ast.With(items=items) if any("suppress" in ast.unparse(item) for item in items):
                yield node
            case ast.If(test=test) | ast.IfExp(test=test):
                if not any(isinstance(each, ast.Name) and names.is_local(each.id) for each in ast.walk(test)):
                    yield from (child for child in ast.iter_child_nodes(node) if child is not test)
            case ast.keyword(arg=name) | ast.Attribute(attr=name) if name in COLLECTS_ERRORS:
                yield function
