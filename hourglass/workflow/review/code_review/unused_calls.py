"""Finds the misuses of calls and their results that no value can notice, or tell from a right use."""

import ast
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from types import FunctionType, ModuleType

from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.encoding.calls import Call, Contract, ContractFunction, is_read
from hourglass.workflow.handler.chain_reads import ChainReader
from hourglass.workflow.review.code_review.contract_uses import Violation, chain_method, constant_of
from hourglass.workflow.review.code_review.expressions import Parents, find_variable_reads
from hourglass.workflow.review.code_review.names import NOTHING, NameResolver
from hourglass.workflow.review.code_review.rules import ALWAYS_TRUE, DISCARDED_CALL, DISCARDED_READ, NOT_READ

KnownFunctions = Mapping[str, Sequence[Declaration]]
"""The functions of a workflow's ABIs, by name."""
FindNode = Callable[[FunctionType], ast.AST | None]
"""Returns the syntax tree of a function, if its source is available."""
COMMON_TYPES = (ChainReader, bytearray, dict, list, set, str)
NEED_RESULTS = ("asyncio.gather", "builtins.all", "builtins.any")


def find_unused_calls(
    function: ast.AST, names: NameResolver, known: KnownFunctions, find_node: FindNode
) -> Iterator[Violation]:
    """Yield each call that is discarded or stands for its result, and each test of a result that is always true."""
    parents = {child: node for node in ast.walk(function) for child in ast.iter_child_nodes(node)}
    classes = [
        value
        for value in names.function.__globals__.values()
        if isinstance(value, type) and value.__module__ == names.function.__module__
    ]
    methods = {name for kind in (*COMMON_TYPES, *classes) for name in dir(kind)}
    finder = _Finder(names, parents, known, frozenset(known.keys() - methods))
    for node in parents:
        if not isinstance(node, ast.Call | ast.Name | ast.Await):
            continue
        value = names.follow_assignments(node)
        name = finder.called_function(value)
        if name and finder.needs_result(node, any(map(is_read, finder.declarations_of(value)))):
            yield node, NOT_READ
        elif (
            isinstance(node, ast.Call)
            and finder.is_discarded(node)
            and (name or finder.returns_call(node, find_node))
        ):
            yield node, DISCARDED_CALL
        elif (
            isinstance(value, ast.Await) and finder.gives_no_scalar(value.value) and finder.needs_scalar(node)
        ):
            yield node, ALWAYS_TRUE
        elif isinstance(node, ast.Await) and finder.only_simulates(node):
            yield node, DISCARDED_READ


@dataclass(frozen=True, slots=True)
class _Finder:
    names: NameResolver
    parents: Parents
    known: KnownFunctions
    distinctive: frozenset[str]
    """The function names that identify a contract object, such as a loop's variable or a helper's parameter."""

    def called_function(self, node: ast.expr) -> str:
        """Return the name of the contract's function that an expression calls, or an empty string."""
        match node:
            case ast.Call(
                func=ast.Attribute(value=owner, attr=name)
                | ast.Subscript(value=owner, slice=ast.Constant(value=str(name)))
            ):
                name, kind = name.partition("(")[0], self._type_of(owner)
                return name if kind is Contract or (kind is NOTHING and name in self.distinctive) else ""
        return ""

    def declarations_of(self, node: ast.expr) -> Sequence[Declaration]:
        """Return the functions that an expression may call: its contract's overloads, or else all namesakes."""
        if isinstance(node, ast.Call) and isinstance(
            member := constant_of(node.func, self.names), ContractFunction
        ):
            return [function.declaration for function in member.functions]
        return self.known.get(self.called_function(node), ())

    def returns_call(self, node: ast.Call, find_node: FindNode) -> bool:
        """Return True for `Call(…)`, and for a function that is annotated with a `Call` or returns one."""
        called = self.names.resolve(node.func)
        if (function := called.python_function()) is None:
            return called.value is Call
        if "return" in function.__annotations__:
            return re.search(r"\bCall\b", str(function.__annotations__["return"])) is not None
        if function.__module__ != self.names.function.__module__ or (body := find_node(function)) is None:
            return False
        callee = replace(self, names=NameResolver(function, body), parents={})
        returns = (each.value for each in ast.walk(body) if isinstance(each, ast.Return) and each.value)
        return any(map(callee.called_function, returns))

    def only_simulates(self, node: ast.Await) -> bool:
        """Return True for a statement that reads an action, unless it is a test for a revert."""
        match self.parents[node], node.value:
            case ast.Expr() as statement, ast.Call(args=[call]) as read if (
                chain_method(read, self.names) == "read"
            ):
                is_returned = any(
                    isinstance(each, ast.Call) and each is not call and ast.dump(each) == ast.dump(call)
                    for each in self.parents
                )
                is_caught = isinstance(self.parents[statement], ast.Try | ast.With)
                return not (is_returned or is_caught) and any(
                    not is_read(each) for each in self.declarations_of(call)
                )
        return False

    def gives_no_scalar(self, read: ast.expr) -> bool:
        """Return True if a read gives a tuple or undecoded bytes."""
        functions: Sequence[Declaration] = ()
        match chain_method(read, self.names), read:
            case "read" | "simulate", ast.Call(args=[call]):
                functions = self.declarations_of(self.names.follow_assignments(call))
            case "call", ast.Call(args=[_, signature, *_]):
                with suppress(ValueError):  # The signature is computed, or the rule `abi` reports it.
                    functions = [parse_function_signature(constant_of(signature, self.names)).declaration]
        return bool(functions) and all(
            each.outputs is None or len(each.outputs) > 1 or any(part.components for part in each.outputs)
            for each in functions
        )

    def is_discarded(self, node: ast.expr) -> bool:
        """Return True if nothing uses the expression's value."""
        match self.parents[node]:
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                return not any(find_variable_reads(name, self.parents))
            case ast.Call(func=ast.Attribute(value=ast.Name(id=name) as calls, attr="append" | "extend")):
                uses = (self.parents[use] for use in find_variable_reads(name, self.parents))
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
            return any(isinstance(self.names.resolve_constant(each), int) for each in operands)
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
                uses = (
                    use
                    for use in find_variable_reads(name, self.parents)
                    if use.lineno > (node.end_lineno or 0)
                )
                return any(map(self._is_passed_as_result, uses))
            case ast.Call(func=called):
                return self.names.resolve(called).qualified_name in NEED_RESULTS
        return False

    def _type_of(self, owner: ast.expr) -> object:
        """Return an expression's type, or NOTHING if it may be a contract object."""
        for loop in self.parents:
            if isinstance(loop, ast.For | ast.comprehension) and ast.unparse(loop.target) == ast.unparse(
                owner
            ):
                items = self.names.resolve_constant(loop.iter)
                if isinstance(items, list | tuple) and items:
                    return type(items[0])
                if isinstance(source := self.names.follow_assignments(loop.iter), ast.ListComp):
                    return self.names.resolve(source.elt).value
        kind, origin = self.names.resolve(owner).value, self.names.follow_assignments(owner)
        if kind is NOTHING and isinstance(origin, ast.Call) and isinstance(origin.func, ast.Attribute):
            # A library's function, such as `asyncio.create_task`, returns no contract object.
            is_library = isinstance(self.names.resolve(origin.func.value).value, ModuleType)
            return object if is_library else NOTHING
        return kind
