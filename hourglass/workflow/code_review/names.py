"""Resolves the names in a function's source code without running the function.

Resolution follows Python's scoping: local imports, then the closure, then module globals. An alias such as `from time
import time as now` is recognized, and an unrelated method named `time` is not mistaken for the clock.
"""

import ast
import builtins
import inspect
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from types import FunctionType, ModuleType
from typing import Any, get_type_hints

NOTHING = object()
OFFERED_BY = {"io": "builtins", "_io": "builtins", "posix": "os"}
"""Maps implementation modules to the public modules that export their functions."""


@dataclass(frozen=True, slots=True)
class Meaning:
    """The result of statically resolving an expression."""

    text: str
    """The qualified name, such as `datetime.datetime.now`, or an empty string if unknown."""
    value: object = NOTHING
    is_instance: bool = False
    """True if the expression is an instance of the class `value`, rather than `value` itself."""

    @property
    def names(self) -> frozenset[str]:
        """The qualified names to match rules against: the path used in the source, and the name at the definition."""
        return frozenset({self.text, "" if self.value is NOTHING else _name_of(self.value)} - {""})

    def in_python(self) -> FunctionType | None:
        """Return the underlying function if it is implemented in Python, otherwise None."""
        resolved = inspect.unwrap(self.value) if callable(self.value) and not self.is_instance else None
        resolved = getattr(resolved, "__func__", resolved)
        return resolved if isinstance(resolved, FunctionType) else None


UNKNOWN = Meaning("")


@dataclass(slots=True)
class Names:
    """Resolves names within the scope of one function."""

    function: FunctionType
    node: ast.AST
    _own: dict[str, Meaning] = field(init=False)
    """The function's local names and what they resolve to."""
    _given: dict[str, ast.expr] = field(init=False)
    """The expressions of locals that are assigned exactly once and have not been resolved yet."""

    def __post_init__(self) -> None:
        stored = Counter(_stored(self.node))
        self._own = dict.fromkeys(stored, UNKNOWN) | dict(_imported(self.node))
        self._given = {name: value for name, value in _given(self.node) if stored[name] == 1}
        for argument in _arguments(self.node):
            resolved = UNKNOWN if argument.annotation is None else self._annotated(argument.annotation)
            self._own[argument.arg] = resolved
            self._given.pop(argument.arg, None)

    def meaning(self, expression: ast.AST) -> Meaning:
        """Resolve a name, an attribute access, or a call to a class or to a function with a return annotation."""
        match expression:
            case ast.Name(id=name):
                if name in self._given:
                    # Pop the entry first to avoid infinite recursion: the assigned expression may refer to the same
                    # name.
                    self._own[name] = self.meaning(self._given.pop(name))
                return self._own[name] if name in self._own else self._outer(name)
            case ast.Attribute(value=owner, attr=name):
                return _attribute(self.meaning(owner), name)
            case ast.Call(func=called):
                return _result(self.meaning(called))
            case ast.Await(value=awaited):
                return self.meaning(awaited)
        return UNKNOWN

    def value(self, expression: ast.AST) -> object:
        """Return the value of a literal or a global name, or NOTHING if it cannot be determined."""
        match expression:
            case ast.Constant(value=value):
                return value
            case ast.Name(id=name) if name not in self._own:
                return self.function.__globals__.get(name, NOTHING)
        return NOTHING

    def knows(self, name: str) -> bool:
        """Return True if the name is defined as a local, closure variable, global or builtin."""
        return (
            name in self._own
            or name in self.function.__code__.co_freevars
            or name in self.function.__globals__
            or hasattr(builtins, name)
        )

    def _outer(self, name: str) -> Meaning:
        code, cells = self.function.__code__, self.function.__closure__ or ()
        if name in code.co_freevars:
            try:
                return _known(name, cells[code.co_freevars.index(name)].cell_contents)
            except ValueError:  # the variable has no value yet
                return UNKNOWN
        if name in self.function.__globals__:
            return _known(name, self.function.__globals__[name])
        return _known(f"builtins.{name}", getattr(builtins, name)) if hasattr(builtins, name) else UNKNOWN

    def _annotated(self, annotation: ast.expr) -> Meaning:
        if isinstance(annotation, ast.Constant) and isinstance(annotation.value, str):
            try:
                annotation = ast.parse(annotation.value, mode="eval").body
            except SyntaxError:
                return UNKNOWN
        if isinstance(annotation, ast.Subscript):
            annotation = annotation.value
        resolved = self.meaning(annotation)
        return Meaning(resolved.text, resolved.value, True) if isinstance(resolved.value, type) else UNKNOWN


def _known(name: str, value: object) -> Meaning:
    if isinstance(value, ModuleType):
        return Meaning(value.__name__, value)
    if isinstance(value, type) or callable(value):
        return Meaning(_name_of(value) or name, value)
    return Meaning(_name_of(type(value)), type(value), True)


def _attribute(owner: Meaning, name: str) -> Meaning:
    if not owner.text:
        return UNKNOWN
    text = f"{owner.text}.{name}"
    if isinstance(owner.value, ModuleType):
        value = getattr(owner.value, name, NOTHING)
        if value is NOTHING or isinstance(value, ModuleType | type) or callable(value):
            return Meaning(text, value)
        return Meaning(text, type(value), True)
    if not isinstance(owner.value, type):
        return Meaning(text)
    value = inspect.getattr_static(owner.value, name, NOTHING)
    if isinstance(value, property):
        return _result(Meaning(text, value.fget))
    return Meaning(text, getattr(value, "__func__", value))


def _result(called: Meaning) -> Meaning:
    """Resolve the result of a call to an instance of the called class or of the function's return annotation."""
    if isinstance(called.value, type):
        return Meaning(called.text, called.value, True)
    if called.text.startswith("pathlib."):
        # Most `Path` methods return a `Path` but have no return annotation.
        return Meaning("pathlib.Path", vars(sys.modules["pathlib"])["Path"], True)
    function = called.in_python()
    if function is None:
        return UNKNOWN
    try:
        declared: Any = get_type_hints(function).get("return")
    except Exception:  # annotations can raise anything
        return UNKNOWN
    declared = getattr(declared, "__origin__", declared)
    return Meaning(_name_of(declared), declared, True) if isinstance(declared, type) else UNKNOWN


def _name_of(value: object) -> str:
    """Return a value's qualified name, using the top-level package if that package exports the value."""
    owner = getattr(value, "__self__", None)
    module = getattr(value, "__module__", None) or type(owner).__module__
    # `random.choice` is a bound method of a private `Random` instance in its module.
    is_bound_method = owner is not None and not isinstance(owner, ModuleType | type)
    name = getattr(value, "__name__" if is_bound_method else "__qualname__", "")
    if not isinstance(module, str) or not isinstance(name, str) or not name:
        return ""
    package = OFFERED_BY.get(module, module.partition(".")[0])
    # Use `hasattr` instead of `vars`, because `hourglass` loads its exports lazily.
    is_exported = hasattr(sys.modules.get(package), name.partition(".")[0])
    return f"{package if is_exported else module}.{name}"


def _stored(node: ast.AST) -> Iterator[str]:
    for child in ast.walk(node):
        match child:
            case ast.Name(id=name, ctx=ast.Store()):
                yield name
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name) if (
                child is not node
            ):
                yield name
            case (
                ast.ExceptHandler(name=str(name))
                | ast.MatchAs(name=str(name))
                | ast.MatchStar(name=str(name))
            ):
                yield name
            case ast.MatchMapping(rest=str(name)):
                yield name


def _given(node: ast.AST) -> Iterator[tuple[str, ast.expr]]:
    for child in ast.walk(node):
        match child:
            case ast.Assign(targets=[ast.Name(id=name)], value=value):
                yield name, value
            case ast.withitem(context_expr=value, optional_vars=ast.Name(id=name)):
                yield name, value


def _imported(node: ast.AST) -> Iterator[tuple[str, Meaning]]:
    for child in ast.walk(node):
        match child:
            case ast.Import(names=names):
                for alias in names:
                    name = alias.name if alias.asname else alias.name.partition(".")[0]
                    yield alias.asname or name, Meaning(name, sys.modules.get(name, NOTHING))
            case ast.ImportFrom(module=str(module), names=names, level=0):
                owner = Meaning(module, sys.modules.get(module, NOTHING))
                for alias in names:
                    yield alias.asname or alias.name, _attribute(owner, alias.name)


def _arguments(node: ast.AST) -> Iterator[ast.arg]:
    for child in ast.walk(node):
        if isinstance(child, ast.arguments):
            yield from (*child.posonlyargs, *child.args, *child.kwonlyargs)
            yield from (extra for extra in (child.vararg, child.kwarg) if extra is not None)
