"""Follows a condition's function into its helpers, default arguments and collections, to see what it may return.

The definitions of releases 0.8.0 and 0.9.0 depend only on `named_phases`, which reads the function's own code.
"""

import dis
import inspect
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache, partial
from types import FunctionType, SimpleNamespace
from typing import Any

from hourglass.workflow.authoring import triggers
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.named_phases import UNDEFINED, Use, code_names, list_uses
from hourglass.workflow.conditions.trigger_conditions import ChainEvent, Condition, leaves_of

MAX_VALUES = 10_000
"""The search ends after this many values, which only a library's code or a large table reaches."""
COLLECTIONS = (list, tuple, set, frozenset)
WRAPPERS = (SimpleNamespace, type(cache(print)))
"""Types of the standard library whose objects can hold the author's code or conditions."""
HELD = "(held)"
"""The `method` of a value from a collection or a default argument, whose use the bytecode does not show."""


@dataclass(frozen=True, slots=True)
class Reach:
    """The functions that a function may call, beginning with itself, and the variables that they use."""

    functions: list[FunctionType]
    uses: list[Use]

    @classmethod
    def of(cls, function: object) -> "Reach":
        """Return the reach of a function or of a `partial`. That of another kind of callable is empty."""
        functions, uses, seen = list[FunctionType](), list[Use](), set[int]()
        pending = [Use(function, HELD, None)]
        for use in pending:  # the list grows
            if len(uses) == MAX_VALUES:
                uses.append(Use(UNDEFINED, None, None))  # stands for the unknown rest
                break
            if (members := _open(use)) is None:
                uses.append(use)
            elif id(use.value) not in seen or inspect.ismodule(use.value):
                seen.add(id(use.value))
                functions += [use.value] if isinstance(use.value, FunctionType) else []
                pending += members
        return cls(functions, uses)

    def uses_name(self, name: str) -> bool:
        """Return True if one of the functions uses this attribute or global name."""
        return any(name in code_names(function.__code__) for function in self.functions)

    def split_phases(self, phases: Sequence[Phase[Any]]) -> tuple[list[Phase[Any]], list[Phase[Any]]]:
        """Return the phases that the code names without calling `has_result` for them, and those for which it may."""
        is_checked_by_name = any(use.method == "has_result" for use in self.uses)
        checks_variables = self.uses_name("has_result") and not is_checked_by_name
        named = [use for use in self.uses if isinstance(use.value, Phase)]
        checked = {
            use.value
            for use in named
            if use.method == "has_result" or (checks_variables and use.method != "result")
        }
        required = {use.value for use in named} - checked
        return [phase for phase in phases if phase in required], [
            phase for phase in phases if phase in checked
        ]

    @property
    def tested_phases(self) -> list[Phase[Any]]:
        """The phases that the code may compare, or pass to a constructor of conditions."""
        return [use.value for use in self.uses if use.is_bare_phase and isinstance(use.value, Phase)]

    @property
    def builds_condition(self) -> bool:
        """True if the code names a condition or a constructor of one, or compares a phase. Also if it is unknown."""
        if not self.functions or any(
            isinstance(use.value, Condition) or _is_constructor(use.value) for use in self.uses
        ):
            return True
        # A phase may only be on its way to `ctx.result`, through a helper's parameter or a loop's variable.
        is_held = any(use.method == HELD and isinstance(use.value, Phase) for use in self.uses)
        may_only_read = (is_held or len(self.functions) > 1) and self.uses_name("result")
        return bool(self.tested_phases) and not may_only_read

    @property
    def may_await_event(self) -> bool:
        """False only if no `chain_event` can come from the code."""
        return not self.is_known or any(_gives_event(use.value) for use in self.uses)

    @property
    def is_known(self) -> bool:
        """False if the code uses something that cannot be followed, such as an object or a name that is not bound."""
        return bool(self.functions) and not any(_is_opaque(use.value) for use in self.uses)


def _open(use: Use) -> list[Use] | None:
    """Return the values that are reached through this one, or None if it has to be judged as it is."""
    value = use.value
    if isinstance(value, FunctionType) and _is_authors(value):
        defaults = (*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values())
        wrapped = [value.__wrapped__] if hasattr(value, "__wrapped__") else []
        return [*list_uses(value), *_hold((*defaults, *wrapped, *_list_imported(value)))]
    if inspect.ismodule(value) and use.attribute is not None and not _is_standard(value.__name__):
        member = getattr(value, use.attribute, value)
        return None if inspect.ismodule(member) else list(_hold([member]))
    if isinstance(value, partial):
        return list(_hold((value.func, *value.args, *value.keywords.values())))
    if isinstance(value, dict):
        return list(_hold([*value, *value.values()]))
    return list(_hold(value)) if isinstance(value, COLLECTIONS) else None


def _list_imported(function: FunctionType) -> list[object]:
    """Return what the import statements within a function may bind."""
    if not any(step.opname == "IMPORT_NAME" for step in dis.get_instructions(function)):
        return []
    named = (getattr(triggers, name, None) for name in sorted(code_names(function.__code__)))
    return [UNDEFINED, *filter(_is_constructor, named)]


def _hold(values: Iterable[object]) -> Iterator[Use]:
    return (Use(value, HELD, None) for value in values)


def _is_standard(module: object) -> bool:
    return str(module).partition(".")[0] in sys.stdlib_module_names


def _is_ours(module: object) -> bool:
    return str(module).partition(".")[0] == "hourglass"


def _is_authors(function: FunctionType) -> bool:
    module = function.__globals__.get("__name__")
    return not _is_standard(module) and not _is_ours(module)


def _is_constructor(value: object) -> bool:
    return isinstance(value, FunctionType) and value.__module__ == triggers.__name__


def _gives_event(value: object) -> bool:
    if isinstance(value, Condition):
        return any(isinstance(leaf, ChainEvent) for leaf in leaves_of(value))
    return value is triggers.chain_event


def _is_opaque(value: object) -> bool:
    if inspect.ismodule(value):
        return not _is_standard(value.__name__)
    if value is UNDEFINED or inspect.ismethod(value) or isinstance(value, WRAPPERS):
        return True
    owner = value if inspect.isroutine(value) or inspect.isclass(value) else type(value)
    module = getattr(owner, "__module__", None)
    return not _is_standard(module) and not _is_ours(module)
