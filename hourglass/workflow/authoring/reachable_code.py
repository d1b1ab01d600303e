"""Follows a condition's function into its helpers, default arguments and collections, to see what it may return.

The definitions of releases 0.8.0 and 0.9.0 depend only on `named_phases`, which reads the function's own code.
"""

import inspect
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from functools import cache, partial
from itertools import takewhile
from types import CodeType, FunctionType, MemberDescriptorType, SimpleNamespace
from typing import Any

from hourglass.workflow.authoring import triggers
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.instructions import list_instructions
from hourglass.workflow.authoring.named_phases import UNDEFINED, Use, code_names, list_uses, list_variables
from hourglass.workflow.conditions.leaf_kinds import list_authored_tests
from hourglass.workflow.conditions.trigger_conditions import (
    Condition,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_rules import chain_events
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.encoding.abi_signatures import EventSignature, parse_event_signature
from hourglass.workflow.encoding.calls import Contract
from hourglass.workflow.function_signatures import read_signature

MAX_VALUES = 10_000
"""The search ends after this many values, which only a library's code or a large table reaches."""
COLLECTIONS = (list, tuple, set, frozenset)
FIELD_DESCRIPTORS = (MemberDescriptorType, type(Use.value))
"""The types of a slot, and of a named tuple's field."""
WRAPPERS = (SimpleNamespace, type(cache(print)))
"""Types of the standard library whose objects can hold the author's code or conditions."""
INPUTS = ("payload", "payload_as", "event", "chain", "http", "execution_id", "attempt", "deadline")
"""The attributes of a context, other than results, that a function can decide by."""
EVENT_SOURCES = ("contract", "getattr")
"""The functions with which code can get an event that it does not name."""
CONSTANTS = ("to_decimal", "decimals")
"""The attributes of a phase that code can use without its result."""
HELD = "(held)"
"""The `method` of a value from a collection or a default argument, whose use the bytecode does not show."""


@dataclass(frozen=True, slots=True)
class Reach:
    """The functions that a function may call, beginning with itself, and the variables that they use."""

    functions: list[FunctionType]
    uses: list[Use]
    has_choice: bool = False
    """True if the code uses a collection of phases, conditions or functions, of which it may choose only some."""

    @classmethod
    def of(cls, function: object) -> Reach:
        """Return the reach of a function, a method or a `partial`. That of another kind of callable is empty."""
        functions = list[FunctionType]()
        uses = list[Use]()
        seen = set[tuple[int, str | None]]()
        pending = [Use(function, HELD, None)]
        has_choice = False
        for use in pending:  # the list grows
            if len(uses) == MAX_VALUES:
                uses.append(Use(UNDEFINED, None, None))  # stands for the unknown rest
                break
            if (members := _open(use)) is None:
                uses.append(use)
            elif (key := (id(use.value), use.attribute)) not in seen:
                seen.add(key)
                functions += [use.value] if isinstance(use.value, FunctionType) else []
                has_choice = has_choice or _offers_choice(use.value)
                pending += members
        return cls(functions, uses, has_choice)

    def uses_name(self, name: str) -> bool:
        """Return True if one of the functions uses this attribute or global name."""
        return any(name in code_names(function.__code__) for function in self.functions)

    def split_phases(self, phases: Sequence[Phase[Any]]) -> tuple[list[Phase[Any]], list[Phase[Any]]]:
        """Return the phases that the code names without calling `has_result` for them, and those for which it may."""
        may_check = self.uses_name("has_result")
        named = [use for use in self.uses if isinstance(use.value, Phase) and use.attribute not in CONSTANTS]
        named += [Use(phase, HELD, None) for phase in self.list_compared(phases)]
        # In doubt the function runs, because reading a missing result raises an error, whereas a skip is silent.
        checked = {use.value for use in named if may_check and use.method != "result" and not use.attribute}
        required = {use.value for use in named} - checked
        return [phase for phase in phases if phase in required], [
            phase for phase in phases if phase in checked
        ]

    def list_compared(self, phases: Sequence[Phase[Any]]) -> list[Phase[Any]]:
        """Return those of a workflow's phases that the conditions which the code names refer to."""
        conditions = (use.value for use in self.uses if isinstance(use.value, Condition))
        named = {
            (test.workflow, test.phase_index)
            for condition in conditions
            for test in list_authored_tests(condition)
        }
        return [phase for phase in phases if named & {(phase.workflow, phase.index), ("", phase.index)}]

    @property
    def names_constructor(self) -> bool:
        """True if the code names a function that tests a result, such as `result_below` or `found`."""
        names = (use.value.__name__ for use in self.uses if _is_constructor(use.value))  # type: ignore[attr-defined]
        return any(name.startswith("result_") or name in ("found", "delivered") for name in names)

    def reads_inputs(self, workflow: str) -> bool:
        """Return True if the code may decide by something other than the results of this workflow's phases."""
        is_upstream = any(
            isinstance(use.value, Phase) and use.value.workflow != workflow for use in self.uses
        )
        return is_upstream or any(map(self.uses_name, INPUTS))

    @property
    def polls(self) -> bool:
        """True if the code builds no wait, but reads something that can change while its phase waits."""
        builds_no_wait = not self.builds_condition or (self.is_known and not self.may_wait)
        return builds_no_wait and (self.uses_name("chain") or self.uses_name("http"))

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
    def may_wait(self) -> bool:
        """True if the code may build a condition that earlier results do not decide."""
        return not self.functions or any(_is_wait(use.value) for use in self.uses)

    @property
    def may_short_circuit(self) -> bool:
        """True if the code may return without evaluating all of its expressions."""
        is_joined = any(
            len(list(leaves_of(use.value))) > 1 for use in self.uses if isinstance(use.value, Condition)
        )
        names = ("any", "all", "any_of", "all_of")
        has_operator = any(map(self.uses_name, names))
        return self.has_jump or is_joined or has_operator or self.has_choice or self.catches_errors

    @property
    def has_jump(self) -> bool:
        """True if the code makes a decision of its own, as with `if` or `or`."""
        return any(map(_is_branching, self._list_operations()))

    @property
    def begins_with_result(self) -> bool:
        """True if the code names a phase or a condition before its first decision, so every path needs a result."""
        leading = self.functions[:1]
        for function in leading:  # the list grows
            for value in _list_leading_values(function):
                if isinstance(value, Phase | Condition):
                    return True
                if isinstance(value, FunctionType) and value in self.functions and value not in leading:
                    leading.append(value)
        return False

    @property
    def catches_errors(self) -> bool:
        """True if the code has an `except` clause or a `with` statement, with which it may handle a missing result."""
        return "PUSH_EXC_INFO" in self._list_operations()

    def _list_operations(self) -> set[str]:
        codes = (code for function in self.functions for code in _with_nested(function.__code__))
        return {step.opname for code in codes for step in list_instructions(code)}

    def list_awaited_topics(self) -> list[bytes] | None:
        """Return the first topic of each event that the code may wait for, or None if it may be any event."""
        if not self.is_known:
            return None
        conditions = (use.value for use in self.uses if isinstance(use.value, Condition))
        topics = [event.topics[0] for condition in conditions for event in chain_events(condition)]
        if not any(use.value is triggers.chain_event for use in self.uses):
            return topics
        if any(map(self.uses_name, EVENT_SOURCES)):
            return None
        named = [event.topic for event in self._list_named_events()]
        return topics + named if named else None

    def _list_named_events(self) -> Iterator[EventSignature]:
        """Yield the events that the code names, except to decode one, as in `ctx.event.args(shop.Ordered)`."""
        uses = [use for use in self.uses if use.method != "args"]
        codes = [code for function in self.functions for code in _with_nested(function.__code__)]
        decoded = {use.attribute for use in self.uses} - {use.attribute for use in uses}
        names = {name for code in codes for name in code.co_names} - decoded
        for value in (
            *(use.value for use in uses),
            *(constant for code in codes for constant in code.co_consts),
        ):
            members = (
                [value[name] for name in value._abi.events if name in names]
                if isinstance(value, Contract)
                else [value]
            )
            for member in members:
                if isinstance(member, EventSignature) or (isinstance(member, str) and "(" in member):
                    with suppress(ValueError):
                        yield parse_event_signature(member)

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
    if inspect.ismethod(value) and _is_authors_object(value.__self__):
        return _list_members(value.__self__, value.__func__)
    if use.attribute is not None and _is_authors_object(value):
        return _list_members(value, read_attribute(value, use.attribute))
    if isinstance(value, partial):
        return list(_hold((value.func, *value.args, *value.keywords.values())))
    if isinstance(value, dict):
        return [*_hold(value), *_hold(value.values())]
    return list(_hold(value)) if isinstance(value, COLLECTIONS) else None


def _offers_choice(value: object) -> bool:
    members = [*value, *value.values()] if isinstance(value, dict) else value
    return isinstance(members, COLLECTIONS) and any(
        isinstance(member, (Phase, Condition, dict, *COLLECTIONS)) or callable(member) for member in members
    )


def _is_branching(operation: str) -> bool:
    return "JUMP" in operation and "_IF_" in operation


def _list_leading_values(function: FunctionType) -> Iterator[object]:
    """Yield the variables and default arguments that a function loads before its first conditional jump."""
    parameters = read_signature(function, follow_wrapped=False).parameters
    defaults = {name: given.default for name, given in parameters.items()}
    variables = list_variables(function)
    for step in takewhile(lambda step: not _is_branching(step.opname), list_instructions(function.__code__)):
        if step.opname.startswith("LOAD_FAST"):
            # From Python 3.13 on, one instruction can load two variables.
            yield from map(defaults.get, step.argval if isinstance(step.argval, tuple) else [step.argval])
        elif step.opname in ("LOAD_GLOBAL", "LOAD_DEREF"):
            yield defaults.get(step.argval, variables.get(step.argval))


def _list_members(owner: object, first: object) -> list[Use]:
    """Return a member of an object or a class, with the other members that its methods name."""
    members = [first]
    names = set[str]()
    for member in members:  # the list grows
        added = sorted(code_names(member.__code__) - names) if isinstance(member, FunctionType) else []
        names.update(added)
        members += [other for name in added if (other := read_attribute(owner, name)) is not UNDEFINED]
    return list(_hold(members))


def read_attribute(owner: object, name: str) -> object:
    """Return an attribute's value or function, or UNDEFINED, without running the author's code."""
    member = inspect.getattr_static(owner, name, UNDEFINED)
    if isinstance(member, staticmethod | classmethod):
        return member.__func__
    if isinstance(member, property):
        return member.fget
    if isinstance(member, FIELD_DESCRIPTORS) and not inspect.isclass(owner):
        with suppress(AttributeError):
            return member.__get__(owner)  # type: ignore[attr-defined]
    return member


def _list_imported(function: FunctionType) -> list[object]:
    """Return what the import statements within a function may bind."""
    if not any(step.opname == "IMPORT_NAME" for step in list_instructions(function.__code__)):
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


def _is_authors_object(value: object) -> bool:
    """Return True for a class of the author's, an object of one, or a namespace."""
    module = (value if inspect.isclass(value) else type(value)).__module__
    return isinstance(value, SimpleNamespace) or not (_is_standard(module) or _is_ours(module))


def _is_constructor(value: object) -> bool:
    return isinstance(value, FunctionType) and value.__module__ == triggers.__name__


def _is_wait(value: object) -> bool:
    if isinstance(value, Condition):
        return is_left_to_operators(value)
    name = getattr(value, "__name__", "") if _is_constructor(value) else "always"
    return not name.startswith("result_") and name not in ("always", "found", "all_of", "any_of", "not_")


def _with_nested(code: CodeType) -> list[CodeType]:
    nested = (constant for constant in code.co_consts if isinstance(constant, CodeType))
    return [code, *(inner for constant in nested for inner in _with_nested(constant))]


def _is_opaque(value: object) -> bool:
    if inspect.ismodule(value):
        return not _is_standard(value.__name__)
    if value is UNDEFINED or inspect.ismethod(value) or isinstance(value, WRAPPERS):
        return True
    if isinstance(value, Enum):
        return False
    owner = value if inspect.isroutine(value) or inspect.isclass(value) else type(value)
    module = getattr(owner, "__module__", None)
    return not _is_standard(module) and not _is_ours(module)
