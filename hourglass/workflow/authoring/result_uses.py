"""Finds the phases whose results a handler's own code names, from which a branch derives its `after`."""

import dis
import inspect
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase


def results_used_by(
    phase: Phase[Any], earlier: Sequence[Phase[Any]]
) -> tuple[set[Phase[Any]], set[Phase[Any]]]:
    """Return the earlier phases whose results the code reads, and those that the condition's function needs.

    That function needs each phase that it names, unless it calls `has_result` for it. Only global and enclosing names
    count. The definition's hash depends on the outcome, so it must be the same with every version of Python.
    """
    read, named, checked = set[Phase[Any]](), set[Phase[Any]](), set[Phase[Any]]()
    for function in (phase.handler, phase.watch, phase.when):
        unwrapped = function and inspect.unwrap(function)
        if not isinstance(unwrapped, FunctionType):
            continue
        scopes: dict[str, dict[str, Any]] = {"LOAD_GLOBAL": unwrapped.__globals__, "LOAD_DEREF": {}}
        for name, cell in zip(unwrapped.__code__.co_freevars, unwrapped.__closure__ or (), strict=True):
            with suppress(ValueError):  # the variable has no value yet
                scopes["LOAD_DEREF"][name] = cell.cell_contents
        for method, argument in _instruction_pairs(unwrapped.__code__):
            value = scopes[argument.opname].get(argument.argval) if argument.opname in scopes else None
            used = {other for other in earlier if other is value}
            called = method.argval if method.opname in ("LOAD_METHOD", "LOAD_ATTR") else None
            read |= used if called in ("result", "has_result") else set()
            if function is phase.when:
                (checked if called == "has_result" else named).update(used)
    return read, named - checked


def _instruction_pairs(code: CodeType) -> Iterator[tuple[dis.Instruction, dis.Instruction]]:
    fillers = ("EXTENDED_ARG", "NOP", "PUSH_NULL")
    yield from pairwise(step for step in dis.get_instructions(code) if step.opname not in fillers)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _instruction_pairs(constant)
