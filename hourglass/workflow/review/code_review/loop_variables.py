"""Finds phases that a loop creates, and that all read the last value of one of the loop's variables."""

import ast
from collections.abc import Iterator
from dataclasses import replace
from types import CodeType, FunctionType
from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.instructions import list_instructions
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.review.code_review.names import ResolvedName, nonlocal_value
from hourglass.workflow.review.code_review.returned_calls import own_nodes
from hourglass.workflow.review.code_review.review import (
    CodeFinding,
    ReadSource,
    SourceCache,
    body_of,
    entry_points_of,
)
from hourglass.workflow.review.code_review.rules import LOOP_RETURN_TYPE, LOOP_VARIABLE

LOOPS = ast.For | ast.While | ast.ListComp | ast.DictComp | ast.GeneratorExp
_SharedRead = tuple[str, ast.Name, int, str]
"""A file, a function's first read of a variable, the identity of the variable's storage, and the value's text."""


def review_loops(workflow: Workflow, read: ReadSource) -> Iterator[CodeFinding]:
    """Yield a finding for each read of a loop's variable that several phases share."""
    sources = SourceCache(read)
    yield from _review_values(workflow, sources)
    yield from _review_return_types(workflow, sources)


def _review_values(workflow: Workflow, sources: SourceCache) -> Iterator[CodeFinding]:
    readers = dict[_SharedRead, list[str]]()
    for phase in workflow.phases:
        for shared in _find_loop_reads([start for start, _, _ in entry_points_of(phase)], sources):
            readers.setdefault(shared, []).append(phase.name)
    for (file, node, _, value), phases in readers.items():
        if len(phases) > 1 and not sources.is_suppressed(file, node, LOOP_VARIABLE):
            explanation = LOOP_VARIABLE.explanation.format(phases=", ".join(phases), value=value)
            rule = replace(
                LOOP_VARIABLE, explanation=explanation, remedy=LOOP_VARIABLE.remedy.format(node.id)
            )
            yield CodeFinding(file, node.lineno, node.id, rule)


def _review_return_types(workflow: Workflow, sources: SourceCache) -> Iterator[CodeFinding]:
    """Find return annotations that name a loop's variable, and gave all their phases one type.

    Python evaluates an annotation when the phase is registered, which can be after the loop has ended.
    """
    definitions = dict[tuple[str, ast.AsyncFunctionDef], list[Phase[Any]]]()
    for phase in workflow.phases:
        handler = ResolvedName("", phase.handler).python_function()
        if handler and isinstance(node := sources.find_user_function(handler, handler), ast.AsyncFunctionDef):
            definitions.setdefault((handler.__code__.co_filename, node), []).append(phase)
    for (file, node), phases in definitions.items():
        types = {phase.value_type.abi for phase in phases}
        if node.returns is None or node.decorator_list or len(phases) == 1 or len(types) > 1:
            continue
        varying = set(_varying_names(sources.trees[file], node, set()))
        names = ", ".join(phase.name for phase in phases)
        explanation = LOOP_RETURN_TYPE.explanation.format(phases=names, abi=types.pop())
        rule = replace(LOOP_RETURN_TYPE, explanation=explanation)
        for use in ast.walk(node.returns):
            if isinstance(use, ast.Name) and use.id in varying and not sources.is_suppressed(file, use, rule):
                yield CodeFinding(file, use.lineno, use.id, rule)


def _find_loop_reads(starts: list[object], sources: SourceCache) -> Iterator[_SharedRead]:
    """Yield the reads by a phase's functions, and by the author's functions that they refer to."""
    functions = [function for start in starts if (function := ResolvedName("", start).python_function())]
    creators = {name for function in functions for name in function.__qualname__.split(".")}
    for function in functions:  # the list grows
        if (node := sources.find_user_function(function, functions[0])) is None:
            continue
        code = function.__code__
        storage = dict.fromkeys(_read_globals(code), id(function.__globals__))
        storage |= zip(code.co_freevars, map(id, function.__closure__ or ()), strict=True)
        values = {name: nonlocal_value(function, name) for name in storage}
        unreported = storage.keys() & _varying_names(sources.trees[code.co_filename], node, creators)
        for use in (
            descendant
            for child in body_of(node)
            for descendant in ast.walk(child)
            if isinstance(descendant, ast.Name)
        ):
            if use.id in unreported:
                unreported.remove(use.id)
                value = values[use.id]
                text = f"the phase {value.name}" if isinstance(value, Phase) else f"{value!r:.60}"
                yield code.co_filename, use, storage[use.id], text
        for value in (*values.values(), *(function.__defaults__ or ())):
            if isinstance(value, FunctionType) and value not in functions:
                functions.append(value)


def _read_globals(code: CodeType) -> Iterator[str]:
    yield from (
        instruction.argval for instruction in list_instructions(code) if instruction.opname == "LOAD_GLOBAL"
    )
    for nested in code.co_consts:
        if isinstance(nested, CodeType):
            yield from _read_globals(nested)


def _varying_names(module: ast.AST, function: ast.AST, creators: set[str]) -> Iterator[str]:
    """Yield the variables that change in the loops that contain the function, or that name one of `creators`."""
    for loop in ast.walk(module):
        if not isinstance(loop, LOOPS) or not any(
            descendant is function or getattr(descendant, "id", getattr(descendant, "name", "")) in creators
            for descendant in ast.walk(loop)
        ):
            continue
        for node in own_nodes(loop):
            if (
                isinstance(node, ast.Name)
                and isinstance(node.ctx, ast.Store)
                and not _is_constant(node, loop)
            ):
                yield node.id
        for node in (child for parent in (loop, *own_nodes(loop)) for child in ast.iter_child_nodes(parent)):
            # Without a decorator or a default, each iteration defines an equivalent function.
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and (
                node.decorator_list or node.args.defaults
            ):
                yield node.name


def _is_constant(target: ast.Name, loop: ast.AST) -> bool:
    """Return True if every iteration assigns the same literal to the target."""
    return any(
        isinstance(statement, ast.Assign)
        and target in statement.targets
        and not any(isinstance(node, ast.Name) for node in ast.walk(statement.value))
        for statement in ast.iter_child_nodes(loop)
    )
