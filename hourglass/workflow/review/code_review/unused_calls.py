"""Finds the misuses of a contract's call that the `Call` cannot notice, because Python runs none of its methods."""

import ast
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from hourglass.workflow.encoding.calls import Call, Contract
from hourglass.workflow.handler.chain_reads import ChainReader
from hourglass.workflow.review.code_review.contract_uses import Violation
from hourglass.workflow.review.code_review.expressions import Parents, find_variable_reads
from hourglass.workflow.review.code_review.names import NOTHING, NameResolver
from hourglass.workflow.review.code_review.rules import DISCARDED_CALL, NOT_READ

KnownFunctions = Mapping[str, bool]
"""The names of the functions in a workflow's ABIs, each with True for a view."""
COMMON_TYPES = (ChainReader, bytearray, dict, list, set, str)


def find_unused_calls(function: ast.AST, names: NameResolver, known: KnownFunctions) -> Iterator[Violation]:
    """Yield each call that is discarded, or that stands where only its result makes sense."""
    parents = {child: node for node in ast.walk(function) for child in ast.iter_child_nodes(node)}
    classes = [
        value
        for value in names.function.__globals__.values()
        if isinstance(value, type) and value.__module__ == names.function.__module__
    ]
    methods = {name for kind in (*COMMON_TYPES, *classes) for name in dir(kind)}
    finder = _Finder(names, parents, frozenset(known.keys() - methods))
    for node in parents:
        if not isinstance(node, ast.Call | ast.Name):
            continue
        name = finder.called_function(names.follow_assignments(node))
        if name and finder.needs_result(node, known.get(name, False)):
            yield node, NOT_READ
        elif isinstance(node, ast.Call) and finder.is_discarded(node) and (name or finder.returns_call(node)):
            yield node, DISCARDED_CALL


@dataclass(frozen=True, slots=True)
class _Finder:
    names: NameResolver
    parents: Parents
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

    def returns_call(self, node: ast.Call) -> bool:
        """Return True for `Call(…)`, and for a function with that return annotation."""
        return self.names.resolve(node).value is Call

    def is_discarded(self, node: ast.expr) -> bool:
        """Return True if nothing uses the expression's value."""
        match self.parents[node]:
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                return not any(find_variable_reads(name, self.parents))
            case ast.Await(value=item) | ast.ListComp(elt=item) | ast.BoolOp(values=[*_, item]) as parent:
                return item is node and self.is_discarded(parent)
            case ast.IfExp(test=test) as parent:
                return test is not node and self.is_discarded(parent)
            case parent:
                return isinstance(parent, ast.Expr)

    def needs_result(self, node: ast.expr, is_view: bool) -> bool:
        """Return True where a call would stand for its result. A call that may change state is always true."""
        match self.parents[node]:
            case ast.If(test=test) | ast.While(test=test) | ast.IfExp(test=test) | ast.Assert(test=test):
                return test is node
            case ast.comprehension(ifs=tests):
                return node in tests
            case ast.BoolOp(values=[*_, last]) as parent:
                # The last operand is only passed on, as in `is_due and target.performUpkeep(data)`.
                return last is not node or self.needs_result(parent, is_view)
            case (
                ast.Compare(ops=[ast.Is() | ast.IsNot()])
                | ast.UnaryOp(op=ast.Not())
                | ast.Await()
                | ast.Match()
            ):
                return True
            case ast.Attribute(attr=name):
                return not hasattr(Call, name)  # It raises, but a handler may catch that as a failed read.
            case ast.Compare() | ast.Call(func=ast.Name(id="str")):
                return is_view
            case ast.Call(func=ast.Name(id="bool")):
                return True
        return self._is_gathered(node)

    def _is_gathered(self, node: ast.expr) -> bool:
        match self.parents[node]:
            case ast.Starred() | ast.GeneratorExp() | ast.ListComp() as parent:
                return self._is_gathered(parent)
            case ast.Call(func=called):
                return self.names.resolve(called).qualified_name == "asyncio.gather"
        return False

    def _type_of(self, owner: ast.expr) -> object:
        """Resolve an expression, also if it is the variable of a loop over a comprehension."""
        for loop in self.parents:
            match loop, owner:
                case (
                    ast.For(target=ast.Name(id=variable), iter=source)
                    | ast.comprehension(target=ast.Name(id=variable), iter=source),
                    ast.Name(id=name),
                ) if name == variable and isinstance(
                    items := self.names.follow_assignments(source), ast.ListComp
                ):
                    return self.names.resolve(items.elt).value
        return self.names.resolve(owner).value
