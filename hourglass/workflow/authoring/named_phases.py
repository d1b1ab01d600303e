"""Finds the phases that an author's function names, from its bytecode.

Only global and enclosing names count. A definition's hash depends on the outcome, so it must be the same with every
version of Python.
"""

import builtins
import dis
import inspect
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from types import CodeType, FunctionType
from typing import Any, NamedTuple

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.instructions import find_instructions

READING_METHODS = ("result", "has_result")
UNDEFINED = object()
"""The value of a name that the module has not bound yet."""


class Use(NamedTuple):
    """One load of a global or enclosing variable."""

    value: object
    method: str | None
    """The attribute that is loaded just before it, such as `result` in `ctx.result(price)`."""
    attribute: str | None
    """The attribute that is loaded from it."""

    @property
    def is_bare_phase(self) -> bool:
        """True for a phase that is compared, or passed to a constructor of conditions."""
        return isinstance(self.value, Phase) and self.method not in READING_METHODS and not self.attribute


def list_uses(function: object) -> Iterator[Use]:
    """Yield the variables that a function loads, or nothing for another kind of callable."""
    unwrapped = inspect.unwrap(function) if callable(function) else None
    if not isinstance(unwrapped, FunctionType):
        return
    scopes = {"LOAD_GLOBAL": unwrapped.__globals__, "LOAD_DEREF": _list_enclosed(unwrapped)}
    for scope, name, method, attribute in _list_loads(unwrapped.__code__):
        # A comprehension loads the function's own variables in the same way as enclosing ones.
        if scope == "LOAD_GLOBAL" or name in unwrapped.__code__.co_freevars:
            yield Use(scopes[scope].get(name, getattr(builtins, name, UNDEFINED)), method, attribute)


def list_variables(function: FunctionType) -> dict[str, object]:
    """Return the global and enclosing variables of a function."""
    return function.__globals__ | _list_enclosed(function)


def _list_enclosed(function: FunctionType) -> dict[str, Any]:
    enclosed = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            enclosed[name] = cell.cell_contents
    return enclosed


def results_used_by(
    phase: Phase[Any], earlier: Sequence[Phase[Any]]
) -> tuple[set[Phase[Any]], set[Phase[Any]]]:
    """Return the earlier phases whose results the code reads, and those that the condition's function needs."""
    uses = [use for function in (phase.handler, phase.watch, phase.when) for use in list_uses(function)]
    read = {
        other for other in earlier for use in uses if use.value is other and use.method in READING_METHODS
    }
    return read, set(split_named_phases(phase.when, earlier)[0])


def split_named_phases(
    function: object, earlier: Sequence[Phase[Any]]
) -> tuple[list[Phase[Any]], list[Phase[Any]]]:
    """Return the phases that a function names without calling `has_result` for them, and those for which it does."""
    uses = list(list_uses(function))
    named = [other for other in earlier if any(use.value is other for use in uses)]
    checked = [
        other for other in named if any(use.value is other and use.method == "has_result" for use in uses)
    ]
    return [other for other in named if other not in checked], checked


def names_used_by(function: object) -> set[str]:
    """Return all names that a function uses, also through the functions of its own module."""
    return {name for helper in with_helpers(function) for name in code_names(helper.__code__)}


def code_names(code: CodeType) -> set[str]:
    """Return the names used by a code object and its nested functions."""
    inner = (constant for constant in code.co_consts if isinstance(constant, CodeType))
    return set(code.co_names).union(*map(code_names, inner))


def with_helpers(function: object) -> list[FunctionType]:
    """Return a function with those of its module that it uses, or nothing for another kind of callable."""
    first = inspect.unwrap(function) if callable(function) else None
    functions = [first] if isinstance(first, FunctionType) else []
    for current in functions:  # the list grows
        module = current.__globals__
        for helper in map(module.get, code_names(current.__code__)):
            if isinstance(helper, FunctionType) and helper.__globals__ is module and helper not in functions:
                functions.append(helper)
    return functions


@lru_cache(256)
def _list_loads(code: CodeType) -> tuple[tuple[str, str, str | None, str | None], ...]:
    """Return each load's instruction and variable, with the attributes that are loaded just before and after it."""
    loads = [
        (load.step.opname, load.step.argval, _attribute_of(load.before), _attribute_of(load.after))
        for load in find_instructions(code, ("LOAD_GLOBAL", "LOAD_DEREF"))
    ]
    nested = (constant for constant in code.co_consts if isinstance(constant, CodeType))
    return *loads, *(load for inner in nested for load in _list_loads(inner))


def _attribute_of(step: dis.Instruction | None) -> str | None:
    return step.argval if step is not None and step.opname == "LOAD_ATTR" else None
