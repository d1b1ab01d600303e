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
from dataclasses import dataclass
from types import FunctionType, ModuleType
from typing import Any, get_type_hints

NOTHING = object()
FUNCTIONS = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda
PUBLIC_MODULE_NAMES = {"io": "builtins", "_io": "builtins", "posix": "os"}
"""Maps implementation modules to the public modules that export their functions."""


@dataclass(frozen=True, slots=True)
class ResolvedName:
    """The result of statically resolving an expression."""

    qualified_name: str
    """The qualified name, such as `datetime.datetime.now`, or an empty string if unknown."""
    value: object = NOTHING
    is_instance: bool = False
    """True if the expression is an instance of the class `value`, rather than `value` itself."""

    @property
    def qualified_names(self) -> frozenset[str]:
        """The dotted names of the object, such as `time.time`. Lint rules are matched against these names.

        There are up to two. The first is the name that the checked code uses. The second is based on the module that
        defines the object.
        """
        return frozenset(
            {self.qualified_name, "" if self.value is NOTHING else _qualified_name(self.value)} - {""}
        )

    def python_function(self) -> FunctionType | None:
        """Return the underlying function if it is implemented in Python, otherwise None."""
        resolved = inspect.unwrap(self.value) if callable(self.value) and not self.is_instance else None
        resolved = getattr(resolved, "__func__", resolved)
        return resolved if isinstance(resolved, FunctionType) else None


UNKNOWN = ResolvedName("")


class NameResolver:
    """Resolves names within the scope of one function."""

    def __init__(self, function: FunctionType, node: ast.AST) -> None:
        self.function = function
        self.node = node
        self.parents = {child: parent for parent in ast.walk(node) for child in ast.iter_child_nodes(parent)}
        stored = Counter(_assigned_names(node))
        self._locals = dict.fromkeys(stored, UNKNOWN) | dict(_local_imports(node))
        """The function's local names and what they resolve to."""
        self._pending_assignments = {
            name: value for name, value in _iter_assignments(node) if stored[name] == 1
        }
        """Local variables with exactly one assignment that are waiting to be resolved, each with its expression."""
        for argument in (descendant for descendant in ast.walk(node) if isinstance(descendant, ast.arg)):
            self._locals[argument.arg] = self._resolve_annotation(argument.annotation)
            self._pending_assignments.pop(argument.arg, None)
        self._assignments = _without_cycles(self._pending_assignments)
        """The expression of every local variable with exactly one assignment."""

    def resolve(self, expression: ast.AST | None) -> ResolvedName:
        """Resolve a name, an attribute access, or a call to a class or to a function with a return annotation."""
        match expression:
            case ast.Name(id=name):
                if name in self._pending_assignments:
                    # Pop the entry first to avoid infinite recursion: the assigned expression may refer to the same
                    # name.
                    self._locals[name] = self.resolve(self._pending_assignments.pop(name))
                return self._locals[name] if name in self._locals else self._resolve_nonlocal(name)
            case ast.Attribute(value=owner, attr=name):
                return _resolve_attribute(self.resolve(owner), name)
            case ast.Call(func=called):
                return _resolve_call_result(self.resolve(called))
            case ast.Await(value=awaited):
                return self.resolve(awaited)
        return UNKNOWN

    def resolve_constant(self, expression: ast.expr) -> object:
        """Return the value of a literal, a nonlocal name or a module's attribute, or NOTHING if it is unknown."""
        match self.follow_assignments(expression):
            case ast.Constant(value=value):
                return value
            case ast.Name(id=name) if name in self.function.__code__.co_freevars or name not in self._locals:
                return nonlocal_value(self.function, name)
            case ast.Attribute(value=ast.Name(id=owner), attr=name) if owner not in self._locals:
                if isinstance(module := self.function.__globals__.get(owner), ModuleType):
                    return vars(module).get(name, NOTHING)
        return NOTHING

    def follow_assignments(self, expression: ast.expr) -> ast.expr:
        """Return the expression that a local variable is assigned once, or any other expression unchanged."""
        for _ in self._assignments:
            if isinstance(expression, ast.Name):
                expression = self._assignments.get(expression.id, expression)
        return expression

    def reads_of(self, name: str) -> list[ast.Name]:
        """Return the nodes that read a variable."""
        uses = (node for node in self.parents if isinstance(node, ast.Name) and node.id == name)
        return [use for use in uses if isinstance(use.ctx, ast.Load)]

    def is_local(self, name: str) -> bool:
        """Return True if the name is a parameter or a variable of the function."""
        return name in self._locals

    def is_defined(self, name: str) -> bool:
        """Return True if the name is defined as a local, closure variable, global or builtin."""
        return (
            name in self._locals
            or name in self.function.__code__.co_freevars
            or name in self.function.__globals__
            or hasattr(builtins, name)
        )

    def _resolve_nonlocal(self, name: str) -> ResolvedName:
        if (value := nonlocal_value(self.function, name)) is not NOTHING:
            return _resolve_value(name, value)
        if hasattr(builtins, name) and name not in self.function.__code__.co_freevars:
            return _resolve_value(f"builtins.{name}", getattr(builtins, name))
        return UNKNOWN

    def _resolve_annotation(self, annotation: ast.expr | None) -> ResolvedName:
        if isinstance(annotation, ast.Constant) and isinstance(annotation.value, str):
            try:
                annotation = ast.parse(annotation.value, mode="eval").body
            except SyntaxError:
                return UNKNOWN
        if isinstance(annotation, ast.Subscript):
            annotation = annotation.value
        resolved = self.resolve(annotation)
        return (
            ResolvedName(resolved.qualified_name, resolved.value, True)
            if isinstance(resolved.value, type)
            else UNKNOWN
        )


def nonlocal_value(function: FunctionType, name: str) -> object:
    """Return the value of a closure variable or a global, or NOTHING if it has none."""
    cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
    try:
        return cells[name].cell_contents if name in cells else function.__globals__.get(name, NOTHING)
    except ValueError:  # the variable has no value yet
        return NOTHING


def _resolve_value(name: str, value: object) -> ResolvedName:
    if isinstance(value, ModuleType):
        return ResolvedName(value.__name__, value)
    if isinstance(value, type) or callable(value):
        return ResolvedName(_qualified_name(value) or name, value)
    return ResolvedName(_qualified_name(type(value)), type(value), True)


def _resolve_attribute(owner: ResolvedName, name: str) -> ResolvedName:
    if not owner.qualified_name:
        return UNKNOWN
    text = f"{owner.qualified_name}.{name}"
    if isinstance(owner.value, ModuleType):
        value = getattr(owner.value, name, NOTHING)
        if value is NOTHING or isinstance(value, ModuleType | type) or callable(value):
            return ResolvedName(text, value)
        return ResolvedName(text, type(value), True)
    if not isinstance(owner.value, type):
        return ResolvedName(text)
    value = inspect.getattr_static(owner.value, name, NOTHING)
    if isinstance(value, property):
        return _resolve_call_result(ResolvedName(text, value.fget))
    return ResolvedName(text, getattr(value, "__func__", value))


def _resolve_call_result(called: ResolvedName) -> ResolvedName:
    """Infer the type of a call's result: the called class, or the called function's return annotation."""
    if isinstance(called.value, type):
        return ResolvedName(called.qualified_name, called.value, True)
    if called.qualified_name.startswith("pathlib."):
        # Most `Path` methods return a `Path` but have no return annotation.
        return ResolvedName("pathlib.Path", vars(sys.modules["pathlib"])["Path"], True)
    function = called.python_function()
    if function is None:
        return UNKNOWN
    try:
        declared: Any = get_type_hints(function).get("return")
    except Exception:  # annotations can raise anything
        return UNKNOWN
    declared = getattr(declared, "__origin__", declared)
    return ResolvedName(_qualified_name(declared), declared, True) if isinstance(declared, type) else UNKNOWN


def _qualified_name(value: object) -> str:
    """Return a value's qualified name, using the top-level package if that package exports the value."""
    owner = getattr(value, "__self__", None)
    module = getattr(value, "__module__", None) or type(owner).__module__
    # `random.choice` is a bound method of a private `Random` instance in its module.
    is_bound_method = owner is not None and not isinstance(owner, ModuleType | type)
    name = getattr(value, "__name__" if is_bound_method else "__qualname__", "")
    if not isinstance(module, str) or not isinstance(name, str) or not name:
        return ""
    package = PUBLIC_MODULE_NAMES.get(module, module.partition(".")[0])
    # Use `hasattr` instead of `vars`, because `hourglass` loads its exports lazily.
    is_exported = hasattr(sys.modules.get(package), name.partition(".")[0])
    return f"{package if is_exported else module}.{name}"


def _assigned_names(node: ast.AST) -> Iterator[str]:
    for child in ast.walk(node):
        match child:
            case ast.Name(id=name, ctx=ast.Store()):
                yield name
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef() if child is not node:
                yield child.name
            case ast.ExceptHandler() | ast.MatchAs() | ast.MatchStar() if child.name:
                yield child.name
            case ast.MatchMapping(rest=str(name)):
                yield name


def _iter_assignments(node: ast.AST) -> Iterator[tuple[str, ast.expr]]:
    for child in ast.walk(node):
        match child:
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value)
            ):
                yield name, value
            case ast.withitem(context_expr=value, optional_vars=ast.Name(id=name)):
                yield name, value


def _without_cycles(assignments: dict[str, ast.expr]) -> dict[str, ast.expr]:
    """Drop the variables that depend on themselves, as in `x = bytes(x)`. Following one would never end."""
    used = {
        name: {node.id for node in ast.walk(value) if isinstance(node, ast.Name)} & assignments.keys()
        for name, value in assignments.items()
    }
    kept: dict[str, ast.expr] = {}
    while ready := [name for name in used.keys() - kept.keys() if used[name] <= kept.keys()]:
        kept |= {name: assignments[name] for name in ready}
    return kept


def _local_imports(node: ast.AST) -> Iterator[tuple[str, ResolvedName]]:
    for child in ast.walk(node):
        match child:
            case ast.Import(names=names):
                for alias in names:
                    name = alias.name if alias.asname else alias.name.partition(".")[0]
                    yield alias.asname or name, ResolvedName(name, sys.modules.get(name, NOTHING))
            case ast.ImportFrom(module=str(module), names=names, level=0):
                owner = ResolvedName(module, sys.modules.get(module, NOTHING))
                for alias in names:
                    yield alias.asname or alias.name, _resolve_attribute(owner, alias.name)
