"""Finds the JSON keys that a function prints or serves, without running it.

Most commands need a chain and money, so running them all would take minutes. Instead, dictionary literals are followed
through variables, arguments and return values to `echo(json.dumps(…))` and `json_response(…)`. Keys that are computed
at run time are not found.
"""

import ast
import importlib
import inspect
import sys
from annotationlib import Format, get_annotations
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import fields, is_dataclass
from functools import cache
from typing import Any, is_typeddict

from surface.sources import is_project_code, module_tree, project_modules

Keys = frozenset[str]
"""The key paths of a value, such as `phases.name`. A list has the keys of its items."""
NO_KEYS: Keys = frozenset()
FIELD = "@"
"""Marks a field of a dataclass, which becomes a key only through `asdict`."""
WRITERS = ("echo", "print", "write")
CONTEXT_WRITERS = ("Context.show_record", "Context.print_rows")
"""Methods that a module may call through a subclass, without naming their class."""
PASS_THROUGH = ("dumps", "run", "list", "tuple", "sorted", "reversed", "next", "filter", "cast")
MUTATORS = ("append", "extend", "insert", "update")
DEVTOOLS = "hourglass.devtools"
BENCH = f"{DEVTOOLS}.bench"
Definition = ast.FunctionDef | ast.AsyncFunctionDef


def printed_keys(command: Any) -> Keys:
    """Return the keys that a command's function prints."""
    return _output_keys(command, "printed")


def served_keys(code: Any) -> Keys:
    """Return the keys in the HTTP responses of a function, or of any method of a class."""
    functions = vars(code).values() if inspect.isclass(code) else (code,)
    paths = _union(_output_keys(function, "served") for function in functions)
    # Servers call their nodes through protocols, so the nesting can't be determined.
    return frozenset(path.rpartition(".")[2] for path in paths)


def _output_keys(code: Any, sink: str) -> Keys:
    function = _plain_function(code)
    keys = _inside(sink, _analyze(function, ())[1]) if function else NO_KEYS
    return frozenset(key for key in keys if key and FIELD not in key)


def _inside(key: str, keys: Keys) -> Keys:
    return frozenset(path.removeprefix(f"{key}.") for path in keys if path.startswith(f"{key}."))


def _pair_up(targets: list[ast.expr], values: list[ast.expr]) -> bool:
    return len(targets) == len(values) and not any(isinstance(node, ast.Starred) for node in targets + values)


def _signature(function: Any) -> inspect.Signature:
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def _return_annotation(function: Any) -> object:
    return get_annotations(function, format=Format.FORWARDREF).get("return")


def _union(sets: Iterable[Keys]) -> Keys:
    return NO_KEYS.union(*sets)


def _nested(key: str, keys: Keys) -> Keys:
    return frozenset({key, *(f"{key}.{inner}" for inner in keys)})


def _field_keys(kind: Any, positional: list[Keys], named: dict[str, Keys]) -> Keys:
    """Return the fields of a new dataclass instance, each with the keys of the dictionaries that it holds."""
    names = [field.name for field in fields(kind)]
    values = dict(zip(names, positional, strict=False)) | named
    return _union(
        _nested(FIELD + name, frozenset(key for key in values.get(name, NO_KEYS) if FIELD not in key))
        for name in names
    )


def _plain_function(value: Any) -> Any:
    function = inspect.unwrap(getattr(value, "__func__", value)) if callable(value) else None
    return function if inspect.isfunction(function) and is_project_code(function) else None


@cache
def _definitions(module: str) -> dict[int, Definition]:
    nodes = (node for node in ast.walk(module_tree(module)) if isinstance(node, Definition))
    return {min(part.lineno for part in (node, *node.decorator_list)): node for node in nodes}


@cache
def _methods() -> dict[str, list[Any]]:
    found = defaultdict(list)
    for module in project_modules():
        for owner in vars(module).values():
            if inspect.isclass(owner) and owner.__module__ == module.__name__:
                for name, member in vars(owner).items():
                    if function := _plain_function(member):
                        found[name].append(function)
    return found


_in_progress: set[Any] = set()


@cache
def _analyze(function: Any, arguments: tuple[tuple[str, Keys], ...]) -> tuple[Keys, Keys]:
    """Return the keys that the function returns, and the keys that it prints."""
    definition = _definitions(function.__module__).get(function.__code__.co_firstlineno)
    if definition is None:  # generated, as by dataclasses
        return NO_KEYS, NO_KEYS
    _in_progress.add(function)
    flow = _Flow(function, dict(arguments))
    for statement in definition.body:
        flow.keys(statement)
    _in_progress.remove(function)
    return flow.returned, flow.printed


class _Flow:
    """One pass over a function, in which every branch is taken."""

    def __init__(self, function: Any, arguments: dict[str, Keys]) -> None:
        local = {*function.__code__.co_varnames, *function.__code__.co_cellvars}
        self.names = {name: value for name, value in function.__globals__.items() if name not in local}
        self.variables = defaultdict(frozenset, arguments)
        self.instances: dict[str, type] = {}
        self.returned = self.printed = NO_KEYS

    def keys(self, node: ast.AST | None) -> Keys:
        """Return the keys of an expression, or apply a statement."""
        match node:
            case None | ast.Constant():
                return NO_KEYS
            case ast.Name(id=name):
                # A function in a table or an argument stands for its result.
                function = _plain_function(self.names.get(name))
                return self.variables[name] or (self._enter(function, [], {}) if function else NO_KEYS)
            case ast.Dict():
                return _union(map(self._item, node.keys, node.values, strict=True))
            case ast.Call():
                return self._call(node)
            case ast.IfExp():
                self.keys(node.test)
                return self.keys(node.body) | self.keys(node.orelse)
            case ast.ListComp() | ast.GeneratorExp():
                for loop in node.generators:
                    self._assign(loop.target, self.keys(loop.iter))
                    _union(map(self.keys, loop.ifs))
                return self.keys(node.elt)
            case ast.Subscript(slice=ast.Constant(value=str(key))):
                return _inside(key, self.keys(node.value))
            case ast.Attribute():
                return _inside(FIELD + node.attr, self.keys(node.value))
            case ast.JoinedStr() | ast.Compare() | ast.DictComp():
                _union(map(self.keys, ast.iter_child_nodes(node)))
                return NO_KEYS
            case _:
                return self._statement(node)

    def _statement(self, node: ast.AST) -> Keys:
        match node:
            case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)) if _pair_up(
                targets, values
            ):
                # Each target gets only the keys of its own value.
                for target, keys in zip(targets, list(map(self.keys, values)), strict=True):
                    self._assign(target, keys)
            case ast.Assign(targets=[target]) | ast.AnnAssign(target=target) | ast.AugAssign(target=target):
                self._assign(target, self.keys(node.value))
                if isinstance(target, ast.Name) and node.value is not None:
                    self._bind(target.id, node.value)
            case ast.NamedExpr():
                self._assign(node.target, self.keys(node.value))
                return self.keys(node.target)
            case ast.Return() | ast.Yield() | ast.YieldFrom():
                self.returned |= self.keys(node.value)
            case ast.For() | ast.AsyncFor():
                self._iterate(node.target, node.iter)
                _union(map(self.keys, (*node.body, *node.orelse)))
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                outer, self.returned = self.returned, NO_KEYS
                _union(map(self.keys, node.body))
                self.variables[node.name], self.returned = self.returned, outer
            case ast.ImportFrom(module=str(module), level=0):
                imported = vars(importlib.import_module(module))
                self.names |= {item.asname or item.name: imported.get(item.name) for item in node.names}
            case _:
                return _union(map(self.keys, ast.iter_child_nodes(node)))
        return NO_KEYS

    def _iterate(self, target: ast.expr, items: ast.expr) -> None:
        for item in items.elts if isinstance(items, ast.Tuple) else (items,):
            if isinstance(target, ast.Tuple) and isinstance(item, ast.Tuple):
                for variable, value in zip(target.elts, item.elts, strict=False):
                    self._assign(variable, self.keys(value))
            else:
                self._assign(target, self.keys(item))

    def _bind(self, name: str, value: ast.expr) -> None:
        """Remember the class of a new instance, or the function or module that a variable stands for."""
        if isinstance(value, ast.Call) and inspect.isclass(owner := self._resolved(value.func)):
            self.instances[name] = owner
        elif inspect.ismodule(code := self._resolved(value)) or _plain_function(code):
            self.names[name] = code

    def _item(self, key: ast.expr | None, value: ast.expr) -> Keys:
        if key is None:  # {**other}
            return self.keys(value)
        return self._under(key, self.keys(value))

    def _under(self, key: ast.expr, keys: Keys) -> Keys:
        text = self.names.get(key.id) if isinstance(key, ast.Name) else getattr(key, "value", None)
        return _nested(text, keys) if isinstance(text, str) else NO_KEYS

    def _assign(self, target: ast.expr, keys: Keys) -> None:
        match target:
            case ast.Name(id=name):
                self.variables[name] |= keys
            case ast.Subscript(value=owner, slice=key):
                self._assign(owner, self._under(key, keys))
            case ast.Tuple(elts=parts):
                for part in parts:
                    self._assign(part, keys)

    def _call(self, call: ast.Call) -> Keys:
        positional = [self.keys(argument) for argument in call.args]
        named = {keyword.arg or "": self.keys(keyword.value) for keyword in call.keywords}
        passed = _union(positional)
        name = getattr(call.func, "attr", None) or getattr(call.func, "id", "")
        if name == "json_response" or (name in WRITERS and "dumps(" in ast.unparse(call)):
            self.printed |= _nested("served" if name == "json_response" else "printed", passed)
            return NO_KEYS
        if name == "Response" and "application/json" in ast.unparse(
            call
        ):  # written in parts, from the arguments
            self.printed |= _nested("served", _union(self.variables.values()))
        if isinstance(call.func, ast.Attribute):
            self.keys(call.func.value)
            if name in MUTATORS:
                self._assign(call.func.value, passed)
        target = self._resolved(call.func)
        is_benchmark = name == "_show" and self.names["__package__"] == BENCH
        if is_benchmark and isinstance(call.args[3], ast.Lambda):
            self.printed |= _nested("printed", self.keys(call.args[3].body))
            return NO_KEYS
        if is_benchmark:  # Release 0.9.0 names the benchmark in a string.
            module, _, function = ast.literal_eval(call.args[3]).partition(".")
            measure = getattr(importlib.import_module(f"{BENCH}.{module}"), function or "measure")
            self.printed |= _nested("printed", self._enter(measure, [], {}))
            return NO_KEYS
        if name == "_deploy_extension":  # also prints the setting that it names
            self.printed |= _nested("printed", frozenset({ast.literal_eval(call.args[1])}))
        if name == "dict" or is_typeddict(target):
            return passed | _union(_nested(key, keys) if key else keys for key, keys in named.items())
        if name == "asdict":
            return frozenset(key.replace(FIELD, "") for key in passed)
        if is_dataclass(target):
            return _field_keys(target, positional, named)
        if function := _plain_function(target):
            return self._enter(function, positional, named)
        if (
            target is None
            and isinstance(call.func, ast.Attribute)
            and (methods := self._candidates(call.func))
        ):
            return _union(self._enter(method, [NO_KEYS, *positional], named) for method in methods)
        if name in PASS_THROUGH:
            return passed
        return self.variables[name] if isinstance(call.func, ast.Name) else NO_KEYS  # a nested function

    def _resolved(self, node: ast.expr) -> Any:
        match node:
            case ast.Name(id=name):
                return self.names.get(name)
            case ast.Attribute():
                return getattr(self._resolved(node.value) or object, node.attr, None)
            case ast.Call(args=[ast.Constant(value=str(name))]):  # a lazy import of a sibling module
                return sys.modules.get(f"{self.names['__package__']}.{name}")
        return None

    def _candidates(self, call: ast.Attribute) -> list[Any]:
        """Return the methods that a call may mean: those of classes that the module knows, or that return JSON."""
        name, owner = call.attr, self.instances.get(getattr(call.value, "id", ""))
        if owner is not None:
            return [method] if (method := _plain_function(getattr(owner, name, None))) else []
        # The product never imports the developer tools, although their methods may have the same names.
        is_tool = self.names["__name__"].startswith(DEVTOOLS)
        methods = [
            method
            for method in _methods().get(name, ())
            if is_tool or not method.__module__.startswith(DEVTOOLS)
            if method.__qualname__.partition(".")[0] in self.names
            or method.__qualname__ in CONTEXT_WRITERS
            or "dict[str, " in str(_return_annotation(method))
            or is_typeddict(_return_annotation(method))
        ]
        # A tool's own method hides the product's methods of the same name.
        return [method for method in methods if method.__module__.startswith(DEVTOOLS)] or methods

    def _enter(self, function: Any, positional: list[Keys], named: dict[str, Keys]) -> Keys:
        if function in _in_progress:
            return NO_KEYS
        bound = dict(zip(_signature(function).parameters, positional, strict=False)) | named
        returned, printed = _analyze(function, tuple(item for item in bound.items() if item[1]))
        self.printed |= printed
        return returned
