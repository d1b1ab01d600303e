"""Finds code that tests a phase itself where it means the phase's result."""

import ast
import inspect
from collections.abc import Iterator

from hourglass.workflow.authoring.named_phases import list_variables
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.handler.context import PhaseReference
from hourglass.workflow.review.code_review.review import CodeFinding, ReadSource, SourceCache
from hourglass.workflow.review.code_review.rules import PHASE_AS_VALUE
from hourglass.workflow.rules import Rules


def review_phase_values(workflow: Workflow, read: ReadSource) -> Iterator[CodeFinding]:
    """Yield a finding for each phase or condition that the code uses as a truth value, or compares with a constant."""
    sources, is_error = SourceCache(read), workflow._rules >= Rules.CHECKED
    codes = (code for phase in workflow.phases for code in (phase.handler, phase.watch, phase.when))
    roots = map(inspect.unwrap, filter(None, codes))
    for function in dict.fromkeys(helper for root in roots for helper in Reach.of(root).functions):
        tree = sources.find_function_node(function)
        if not isinstance(tree, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda):
            continue
        file, variables = function.__code__.co_filename, list_variables(function)
        body = tree.body if isinstance(tree.body, list) else [tree.body]
        nodes = [node for statement in body for node in ast.walk(statement)]
        own = {*function.__code__.co_varnames, *function.__code__.co_cellvars, *_list_bound(nodes)}
        for name in (
            tested for node in nodes for tested in _list_tested(node) if isinstance(tested, ast.Name)
        ):
            is_phase = name.id not in own and isinstance(variables.get(name.id), PhaseReference | Condition)
            if is_phase and not sources.is_suppressed(file, name, PHASE_AS_VALUE):
                yield CodeFinding(file, name.lineno, name.id, PHASE_AS_VALUE, None, is_error)


def _list_bound(nodes: list[ast.AST]) -> Iterator[str]:
    """Yield the names that nested functions and comprehensions bind."""
    for node in nodes:
        match node:
            case ast.Name(name, ast.Store()) | ast.arg(name):
                yield name


def _list_tested(node: ast.AST) -> list[ast.expr]:
    match node:
        case ast.BoolOp(values=[*tested, _]):
            return tested
        case ast.If(test) | ast.IfExp(test) | ast.While(test) | ast.UnaryOp(ast.Not(), test):
            return test.values[-1:] if isinstance(test, ast.BoolOp) else [test]
        case ast.Compare(left, [ast.Eq() | ast.NotEq()], [ast.Constant()]):
            return [left]
        case ast.Compare(left, [ast.Is() | ast.IsNot()], [ast.Constant(bool())]):
            return [left]
        case ast.Compare(
            left, [ast.In() | ast.NotIn()], [ast.Set(members) | ast.Tuple(members) | ast.List(members)]
        ):
            return [left] if any(isinstance(member, ast.Constant) for member in members) else []
        case _:
            return []
