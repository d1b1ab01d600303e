"""Finds code that tests a phase itself where it means the phase's result."""

import ast
from collections.abc import Iterator
from decimal import Decimal
from enum import Enum, EnumType

from hourglass.workflow.authoring.named_phases import list_variables
from hourglass.workflow.authoring.reachable_code import COLLECTIONS, read_attribute
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.handler.context import PhaseReference
from hourglass.workflow.review.code_review.review import CodeFinding, ReadSource, SourceCache, body_of
from hourglass.workflow.review.code_review.rules import PHASE_AS_VALUE
from hourglass.workflow.rules import Rules

PLAIN_TYPES = (int, float, str, bytes, Decimal, Enum)


def review_phase_values(workflow: Workflow, read: ReadSource) -> Iterator[CodeFinding]:
    """Yield a finding for each phase or condition that the code uses as a truth value, or compares with a constant."""
    sources = SourceCache(read)
    is_error = workflow._rules >= Rules.CHECKED
    for function, tree in sources.list_workflow_functions(workflow):
        file = function.__code__.co_filename
        variables = list_variables(function)
        nodes = [node for statement in body_of(tree) for node in ast.walk(statement)]
        own = {*function.__code__.co_varnames, *function.__code__.co_cellvars, *_list_bound(nodes)}
        outer = {name: value for name, value in variables.items() if name not in own}
        for name in (
            tested for node in nodes for tested in _list_tested(node, outer) if isinstance(tested, ast.Name)
        ):
            is_phase = isinstance(outer.get(name.id), PhaseReference | Condition)
            if is_phase and not sources.is_suppressed(file, name, PHASE_AS_VALUE):
                yield CodeFinding(file, name.lineno, name.id, PHASE_AS_VALUE, None, is_error)


def _list_bound(nodes: list[ast.AST]) -> Iterator[str]:
    """Yield the names that nested functions and comprehensions bind."""
    for node in nodes:
        match node:
            case ast.Name(name, ast.Store()) | ast.arg(name):
                yield name


def _list_tested(node: ast.AST, variables: dict[str, object]) -> list[ast.expr]:
    match node:
        case ast.BoolOp(values=[*tested, _]):
            return tested
        case ast.If(test) | ast.IfExp(test) | ast.While(test) | ast.UnaryOp(ast.Not(), test):
            return test.values[-1:] if isinstance(test, ast.BoolOp) else [test]
        case ast.Compare(left, [ast.Is() | ast.IsNot()], [ast.Constant(bool())]):
            return [left]
        case ast.Compare(left, [ast.Eq() | ast.NotEq() | ast.In() | ast.NotIn()], [right]):
            return [left] if _is_plain(right, variables) else [right] if _is_plain(left, variables) else []
        case _:
            return []


def _is_plain(node: ast.expr, variables: dict[str, object]) -> bool:
    """Return True for a literal or a global constant that could be a result, or for a collection with one."""
    if isinstance(node, ast.Set | ast.Tuple | ast.List):
        return any(_is_plain(member, variables) for member in node.elts)
    value = _look_up(node, variables)
    members = value if isinstance(value, (dict, *COLLECTIONS)) else [value]
    return any(isinstance(member, PLAIN_TYPES) for member in members)


def _look_up(node: ast.expr, variables: dict[str, object]) -> object:
    match node:
        case ast.Constant(literal):
            return literal
        case ast.Name(name):
            return variables.get(name)
        case ast.Attribute(owner, name):
            value = _look_up(owner, variables)
            return value.__members__.get(name) if isinstance(value, EnumType) else read_attribute(value, name)
        case _:
            return None
