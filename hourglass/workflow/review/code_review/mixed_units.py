"""Finds a result with `decimals` that is compared with, added to or subtracted from a `Decimal` or a float."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from itertools import combinations
from types import FunctionType

from hourglass.workflow.authoring.named_phases import list_variables, with_helpers
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.handler.context import PhaseReference
from hourglass.workflow.review.code_review.review import CodeFinding, ReadSource, SourceCache
from hourglass.workflow.review.code_review.rules import MIXED_UNITS
from hourglass.workflow.rules import Rules

SCALED, UNSCALED = "scaled", "unscaled"
UNIT_KEEPING_CALLS = ("abs", "min", "max")


def review_units(workflow: Workflow, read: ReadSource) -> Iterator[CodeFinding]:
    """Yield a finding for each such expression in the phases' code. An agent can reject only some of them."""
    sources = SourceCache(read)
    roots = (each for phase in workflow.phases for each in (phase.handler, phase.watch, phase.when))
    for function in dict.fromkeys(helper for root in roots for helper in with_helpers(root)):
        if (tree := sources.find_function_node(function)) is None:
            continue
        units, file = _Units.of(function, tree), function.__code__.co_filename
        for node in ast.walk(tree):
            if (
                isinstance(node, ast.expr)
                and units.mixes(node)
                and not sources.is_suppressed(file, node, MIXED_UNITS)
            ):
                is_error = workflow._rules >= Rules.CHECKED
                yield CodeFinding(file, node.lineno, ast.unparse(node), MIXED_UNITS, None, is_error)


@dataclass(slots=True)
class _Units:
    variables: dict[str, object]
    assigned: dict[str, str | None] = field(default_factory=dict)
    """The unit of each local variable, or None if that is unknown or changes."""

    @classmethod
    def of(cls, function: FunctionType, tree: ast.AST) -> "_Units":
        units = cls(list_variables(function))
        nodes = [
            node for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)
        ]
        names = [node.id for node in nodes]
        units.assigned = dict.fromkeys(names)
        assignments = (
            node for node in ast.walk(tree) if isinstance(node, ast.Assign | ast.AnnAssign | ast.NamedExpr)
        )
        for node in sorted(assignments, key=lambda each: each.lineno):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            if isinstance(target, ast.Name) and node.value is not None and names.count(target.id) == 1:
                units.assigned[target.id] = units.unit_of(node.value)
        return units

    def mixes(self, node: ast.expr) -> bool:
        units = map(self.unit_of, _list_operands(node))
        return any({*pair} == {SCALED, UNSCALED} for pair in combinations(units, 2))

    def unit_of(self, node: ast.expr) -> str | None:
        match node:
            case ast.Call(ast.Attribute(attr="result"), [ast.Name(name)]):
                phase = self.variables.get(name)
                return SCALED if isinstance(phase, PhaseReference) and phase.decimals else None
            case ast.Attribute(owner, "value") | ast.UnaryOp(ast.USub(), owner):
                return self.unit_of(owner)
            case ast.Call(ast.Name("Decimal") | ast.Attribute(attr="Decimal"), [ast.Constant()]):
                return UNSCALED
            case ast.Call(ast.Attribute(attr="to_decimal")) | ast.Constant(float()):
                return UNSCALED
            case ast.Name(name) if name in self.assigned:
                return self.assigned[name]
            case ast.Name(name):
                return UNSCALED if isinstance(self.variables.get(name), Decimal | float) else None
            case ast.Compare():
                return None
            case _:
                units = set(map(self.unit_of, _list_operands(node))) - {None}
                return units.pop() if len(units) == 1 else None


def _list_operands(node: ast.expr) -> list[ast.expr]:
    """Return the operands of an expression that needs them all in one unit."""
    match node:
        case ast.Compare(left, _, others):
            return [left, *others]
        case ast.BinOp(left, ast.Add() | ast.Sub(), right):
            return [left, right]
        case ast.Call(ast.Name(name), arguments) if name in UNIT_KEEPING_CALLS:
            return arguments
        case _:
            return []
