"""Finds the misuses of calls and their results that no value can notice, or tell from a right use."""

import ast
from collections.abc import Iterator

from hourglass.workflow.encoding.calls import Call, is_read
from hourglass.workflow.review.code_review.call_sources import CallSources
from hourglass.workflow.review.code_review.contract_uses import Violation, chain_method
from hourglass.workflow.review.code_review.rules import ALWAYS_TRUE, DISCARDED_CALL, DISCARDED_READ, NOT_READ

NEED_RESULTS = ("asyncio.gather", "builtins.all", "builtins.any")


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
        self.sources, self.names, self.parents = sources, sources.names, sources.names.parents

    def only_simulates(self, node: ast.Await) -> bool:
        """Return True for a statement that reads an action, unless it is a test for a revert."""
        match self.parents[node], node.value:
            case ast.Expr() as statement, read if chain_method(read, self.names) == "call":
                return not isinstance(self.parents[statement], ast.Try | ast.With)
            case ast.Expr() as statement, ast.Call(args=[call]) as read if (
                chain_method(read, self.names) == "read"
            ):
                is_returned = any(
                    isinstance(each, ast.Call) and each is not call and ast.dump(each) == ast.dump(call)
                    for each in self.parents
                )
                is_caught = isinstance(self.parents[statement], ast.Try | ast.With)
                return not (is_returned or is_caught) and any(
                    not is_read(each) for each in self.sources.declarations_of(call)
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
                uses = (use for use in self.names.reads_of(name) if use.lineno > (node.end_lineno or 0))
                return any(map(self._is_passed_as_result, uses))
            case ast.Call(func=called):
                return self.names.resolve(called).qualified_name in NEED_RESULTS
        return False
