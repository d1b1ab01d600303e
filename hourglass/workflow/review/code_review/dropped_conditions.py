"""Finds conditions that are joined with `and` or `or`, of which Python keeps only one."""

import ast
from collections.abc import Iterator

from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.handler.context import PhaseReference
from hourglass.workflow.review.code_review.names import ResolvedName
from hourglass.workflow.review.code_review.review import CodeFinding, ReadSource, SourceCache
from hourglass.workflow.review.code_review.rules import DROPPED_CONDITION

CONSTRUCTORS = "hourglass.workflow.authoring.triggers"


def review_conditions(workflow: Workflow, read: ReadSource) -> Iterator[CodeFinding]:
    """Yield a finding for each phase or condition that the file of a conditional phase uses as a truth value."""
    sources = SourceCache(read)
    reviewed = set()
    for phase in workflow.phases:
        function = ResolvedName("", phase.handler).python_function() if phase.trigger_condition else None
        if function is None or (file := function.__code__.co_filename) in reviewed:
            continue
        reviewed.add(file)
        if sources.find_function_node(function) is None:
            continue
        tree = sources.trees[file]
        names = function.__globals__
        # Inside a function, only a decorator's condition is certain to be one, whatever its variables are.
        conditions = {
            part for argument in _condition_arguments(tree) for part in _outside_functions(argument)
        }
        for node in ast.walk(tree):
            if not isinstance(node, ast.BoolOp) or sources.is_suppressed(file, node, DROPPED_CONDITION):
                continue
            is_local = node in conditions and any(_is_local(operand, names) for operand in node.values[:-1])
            is_known = any(_is_condition(operand, names) for operand in node.values[:-1])
            if is_local or (is_known and (node in conditions or node in _outside_functions(tree))):
                is_error = any(other._branch for other in workflow.phases)
                yield CodeFinding(file, node.lineno, ast.unparse(node), DROPPED_CONDITION, None, is_error)


def _condition_arguments(tree: ast.AST) -> Iterator[ast.expr]:
    for call in ast.walk(tree):
        if isinstance(call, ast.Call) and getattr(call.func, "attr", "") in (
            "when",
            "otherwise",
            "conditional",
        ):
            given = (*call.args[:1], *(keyword.value for keyword in call.keywords if keyword.arg == "when"))
            yield from (argument for argument in given if not isinstance(argument, ast.Lambda))


def _is_local(node: ast.expr, names: dict[str, object]) -> bool:
    return not isinstance(node, ast.Name) or node.id not in names


def _outside_functions(node: ast.AST) -> Iterator[ast.AST]:
    yield node
    is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    for child in getattr(node, "decorator_list", ()) if is_function else ast.iter_child_nodes(node):
        yield from _outside_functions(child)


def _is_condition(node: ast.expr, names: dict[str, object]) -> bool:
    match node:
        case ast.Name(name):
            return isinstance(names.get(name), PhaseReference | Condition)
        case ast.Call(ast.Name(name)):
            return getattr(names.get(name), "__module__", None) == CONSTRUCTORS
        case _:
            return False
