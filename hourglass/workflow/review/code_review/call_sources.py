"""Recognizes the calls of contract objects in a function's code, and the results of reading them."""

import ast
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from types import FunctionType, ModuleType

from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.encoding.calls import Call, Contract, ContractFunction, is_read
from hourglass.workflow.function_signatures import read_signature
from hourglass.workflow.handler.chain_reads import ChainReader
from hourglass.workflow.review.code_review.contract_uses import Violation, chain_method, constant_of
from hourglass.workflow.review.code_review.names import NOTHING, NameResolver
from hourglass.workflow.review.code_review.rules import ALWAYS_TRUE, DISCARDED_CALL, DISCARDED_READ, NOT_READ

KnownFunctions = Mapping[str, Sequence[Declaration]]
COMMON_TYPES = (ChainReader, bytearray, dict, list, set, str)

NEED_RESULTS = ("asyncio.gather", "builtins.all", "builtins.any")


class Origins:
    """Follows a function's variables to the expressions that give their values, through assignments, loops and batches.

    An item of an unknown collection is written as `items[0]`.
    """

    def __init__(self, names: NameResolver) -> None:
        self._names = names
        self._origins: dict[ast.AST, ast.expr] = {}
        """The origin of each use of a variable that is bound once in its scope."""
        self._visit(names.node)

    def of(self, node: ast.expr) -> ast.expr:
        """Return a variable's origin, or any other expression unchanged."""
        return self._origins.get(node, node)

    def _visit(self, node: ast.AST) -> None:
        match node:
            case (
                ast.Assign(targets=[target], value=value)
                | ast.AnnAssign(target=target, value=ast.expr() as value)
            ):
                self._bind(target, self.of(value), self._names.node)
            case ast.For() | ast.ListComp() | ast.SetComp() | ast.DictComp() | ast.GeneratorExp():
                for loop in [node] if isinstance(node, ast.For) else node.generators:
                    self._visit(loop.iter)  # It may be a comprehension.
                    self._bind(loop.target, self._item_of(loop.iter), node)
        for child in ast.iter_child_nodes(node):
            self._visit(child)

    def _bind(self, target: ast.expr, value: ast.expr, scope: ast.AST) -> None:
        if isinstance(target, ast.Name):
            uses = [node for node in ast.walk(scope) if isinstance(node, ast.Name) and node.id == target.id]
            is_parameter = (
                scope is self._names.node and target.id in read_signature(self._names.function).parameters
            )
            if not is_parameter and sum(isinstance(use.ctx, ast.Store) for use in uses) == 1:
                self._origins.update((use, value) for use in uses if use is not target)
        elif isinstance(target, ast.Tuple):
            parts = (
                value.elts if isinstance(value, ast.Tuple) else list(map(ast.Await, self._gathered(value)))
            )
            for part, item in zip(target.elts, parts, strict=False):
                self._bind(part, self.of(item), scope)

    def _gathered(self, node: ast.expr) -> list[ast.expr]:
        """Return the arguments of an awaited `gather` that yields nothing but their results."""
        match node:
            case ast.Await(value=ast.Call(func=called, args=reads, keywords=[])):
                return reads if self._names.resolve(called).qualified_name == "asyncio.gather" else []
        return []

    def _item_of(self, collection: ast.expr) -> ast.expr:
        match items := self.of(collection):
            case ast.ListComp(elt=item) | ast.GeneratorExp(elt=item):
                return self.of(item)
            case ast.Await() if len(reads := self._gathered(items)) == 1 and isinstance(
                reads[0], ast.Starred
            ):
                return ast.Await(self._item_of(reads[0].value))
            case ast.Call(func=ast.Name(id="zip"), args=zipped):
                return ast.Tuple(list(map(self._item_of, zipped)))
            case ast.Call(func=ast.Name(id="enumerate"), args=[counted, *_]):
                return ast.Tuple([ast.Constant(0), self._item_of(counted)])
            case ast.Call(func=ast.Attribute(value=mapping, attr="items")):
                match self.of(mapping):
                    case ast.DictComp(key=key, value=value):
                        return ast.Tuple([key, value])
                    case ast.Call(func=ast.Name(id="dict"), args=[pairs]):
                        return self._item_of(pairs)
        return ast.Subscript(items, ast.Constant(0))


@dataclass(frozen=True)
class CallSources:
    """The calls in one function. A variable of unknown type is judged by the name that is called on it."""

    names: NameResolver
    known: KnownFunctions
    find_node: Callable[[FunctionType], ast.AST | None]
    """Returns the syntax tree of another function, if its source is available."""

    def is_call(self, node: ast.expr) -> bool:
        """Return True for a contract's function, called or not, and for a constant `Call`."""
        return bool(self._called_name(node)) or isinstance(
            constant_of(node, self.names), Call | ContractFunction
        )

    def declarations_of(self, node: ast.expr) -> Sequence[Declaration]:
        """Return the functions that an expression may call: its contract's overloads, or else all namesakes."""
        member = constant_of(node.func, self.names) if isinstance(node, ast.Call) else None
        if isinstance(member, ContractFunction):
            return [function.declaration for function in member.functions]
        return self.known.get(self._called_name(node), ())

    def returns_call(self, node: ast.expr) -> bool:
        """Return True for `Call(…)`, and for a function that is annotated with a `Call` or returns one."""
        if not isinstance(node, ast.Call):
            return False
        called = self.names.resolve(node.func)
        if (function := called.python_function()) is None:
            return called.value is Call
        signature = read_signature(function, follow_wrapped=False)
        if signature.return_annotation is not signature.empty:
            return re.search(r"\bCall\b", str(signature.return_annotation)) is not None
        if (
            function.__module__ != self.names.function.__module__
            or (body := self.find_node(function)) is None
        ):
            return False
        returns = (
            statement.value
            for statement in ast.walk(body)
            if isinstance(statement, ast.Return) and statement.value
        )
        return any(map(replace(self, names=NameResolver(function, body)).is_call, returns))

    def gives_no_scalar(self, node: ast.expr) -> bool:
        """Return True for the result of a read, alone or from a batch, that is a tuple or undecoded bytes."""
        value = self.origins.of(node)
        if not isinstance(value, ast.Await):
            return False
        functions: Sequence[Declaration] = ()
        match chain_method(value.value, self.names), value.value:
            case "read" | "simulate", ast.Call(args=[call]):
                functions = self.declarations_of(self.origins.of(call))
            case "call", ast.Call(args=[_, signature, *_]):
                with suppress(ValueError):  # The signature is computed, or the rule `abi` reports it.
                    functions = [parse_function_signature(constant_of(signature, self.names)).declaration]
        return bool(functions) and all(
            function.outputs is None
            or len(function.outputs) > 1
            or any(part.components for part in function.outputs)
            for function in functions
        )

    def _called_name(self, node: ast.expr) -> str:
        match node:
            case ast.Call(
                func=ast.Attribute(value=owner, attr=name)
                | ast.Subscript(value=owner, slice=ast.Constant(value=str(name)))
            ):
                name = name.partition("(")[0]
                kind = self._type_of(owner)
                return (
                    name if kind is Contract or (kind is NOTHING and name in self._distinctive_names) else ""
                )
        return ""

    @cached_property
    def _distinctive_names(self) -> set[str]:
        """The names of the ABIs' functions that neither a built-in type nor a class of the author has."""
        function = self.names.function
        classes = (candidate for candidate in function.__globals__.values() if isinstance(candidate, type))
        kinds = (
            *COMMON_TYPES,
            *(candidate for candidate in classes if candidate.__module__ == function.__module__),
        )
        return set(self.known).difference(*map(dir, kinds))

    def _type_of(self, owner: ast.expr) -> object:
        """Return an expression's type, or NOTHING if it may be a contract object."""
        origin = self.origins.of(owner)
        if isinstance(origin, ast.Subscript) and isinstance(
            items := constant_of(origin.value, self.names), list | tuple
        ):
            return type(items[0]) if items else NOTHING
        kind = self.names.resolve(origin).value
        if kind is NOTHING and isinstance(origin, ast.Call) and isinstance(origin.func, ast.Attribute):
            # A library's function, such as `asyncio.create_task`, returns no contract object.
            return object if isinstance(self.names.resolve(origin.func.value).value, ModuleType) else NOTHING
        return kind

    @cached_property
    def origins(self) -> Origins:
        """The origins of the function's variables."""
        return Origins(self.names)


def find_unused_calls(sources: CallSources) -> Iterator[Violation]:
    """Yield each call that is discarded or stands for its result, and each test of a result that is always true."""
    uses = _Uses(sources)
    for node in uses.parents:
        if not isinstance(node, ast.Call | ast.Name | ast.Attribute | ast.Await):
            continue
        value = sources.origins.of(node)
        is_call = sources.is_call(value)
        if is_call and uses.needs_result(node, any(map(is_read, sources.declarations_of(value)))):
            yield node, NOT_READ
        elif value is node and uses.is_discarded(node) and (is_call or sources.returns_call(node)):
            yield node, DISCARDED_CALL
        elif uses.needs_scalar(node) and sources.gives_no_scalar(node):
            yield node, ALWAYS_TRUE
        elif isinstance(node, ast.Await) and uses.only_simulates(node):
            yield node.value, DISCARDED_READ


class _Uses:
    """Judges an expression by the code around it."""

    def __init__(self, sources: CallSources) -> None:
        self.sources = sources
        self.names = sources.names
        self.parents = sources.names.parents

    def only_simulates(self, node: ast.Await) -> bool:
        """Return True for a statement that reads an action, unless it is a test for a revert."""
        match self.parents[node], node.value:
            case ast.Expr() as statement, read if chain_method(read, self.names) == "call":
                return not isinstance(self.parents[statement], ast.Try | ast.With)
            case ast.Expr() as statement, ast.Call(args=[call]) as read if (
                chain_method(read, self.names) == "read"
            ):
                is_returned = any(
                    isinstance(other, ast.Call) and other is not call and ast.dump(other) == ast.dump(call)
                    for other in self.parents
                )
                is_caught = isinstance(self.parents[statement], ast.Try | ast.With)
                return not (is_returned or is_caught) and any(
                    not is_read(declaration) for declaration in self.sources.declarations_of(call)
                )
        return False

    def is_discarded(self, node: ast.expr) -> bool:
        """Return True if nothing uses the expression's value."""
        match self.parents[node]:
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                return not self.names.reads_of(name)
            case ast.Call(func=ast.Attribute(value=ast.Name(id=name) as calls, attr="append" | "extend")):
                uses = (self.parents[use] for use in self.names.reads_of(name))
                is_own_list = isinstance(self.names.follow_assignments(calls), ast.List)
                return is_own_list and all(getattr(use, "attr", "") in ("append", "extend") for use in uses)
            case ast.Await(value=item) | ast.ListComp(elt=item) | ast.BoolOp(values=[*_, item]) as parent:
                return item is node and self.is_discarded(parent)
            case ast.List() as parent:
                return self.is_discarded(parent)
            case ast.IfExp(test=test) as parent:
                return test is not node and self.is_discarded(parent)
            case parent:
                return isinstance(parent, ast.Expr)

    def needs_result(self, node: ast.expr, is_read_call: bool) -> bool:
        """Return True where a call would stand for its result. A call that may change state is always true."""
        match self.parents[node]:
            case ast.Compare(ops=[ast.Is() | ast.IsNot()]) | ast.Await() | ast.Match():
                return True
            case ast.Attribute(attr=name):
                return not hasattr(Call, name)  # It raises, but a handler may catch that as a failed read.
            case ast.Compare() | ast.Call(func=ast.Name(id="str")):
                return is_read_call
        return self._is_tested(node)

    def needs_scalar(self, node: ast.expr) -> bool:
        """Return True where a result is a truth value, or is compared with a number or a bool."""
        if isinstance(parent := self.parents[node], ast.Compare):
            operands = parent.left, *parent.comparators
            return any(isinstance(self.names.resolve_constant(operand), int) for operand in operands)
        return self._is_tested(node)

    def _is_tested(self, node: ast.expr) -> bool:
        match self.parents[node]:
            case ast.If(test=test) | ast.While(test=test) | ast.IfExp(test=test) | ast.Assert(test=test):
                return test is node
            case ast.comprehension(ifs=tests):
                return node in tests
            case ast.BoolOp(values=[*_, last]) as parent:
                # The last operand is only passed on, as in `is_due and target.performUpkeep(data)`.
                return last is not node or self._is_tested(parent)
            case ast.NamedExpr() | ast.Call(func=ast.Name(id="bytes")) as parent:
                return self._is_tested(parent)
            case ast.UnaryOp(op=ast.Not()) | ast.Call(func=ast.Name(id="bool")):
                return True
        return self._is_passed_as_result(node)

    def _is_passed_as_result(self, node: ast.expr) -> bool:
        """Return True if the expression is an item that `any`, `all` or `gather` gets."""
        match self.parents[node]:
            case ast.GeneratorExp() | ast.ListComp() | ast.List() | ast.Starred() as parent:
                return self._is_passed_as_result(parent)
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.ListComp() | ast.List()):
                uses = (use for use in self.names.reads_of(name) if use.lineno > (node.end_lineno or 0))
                return any(map(self._is_passed_as_result, uses))
            case ast.Call(func=called):
                return self.names.resolve(called).qualified_name in NEED_RESULTS
        return False
