"""Finds a result with `decimals` that is compared with, added to or subtracted from a number in another unit."""

import ast
import inspect
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal, InvalidOperation
from itertools import combinations
from types import FunctionType
from typing import NamedTuple

from hourglass.workflow.authoring.named_phases import list_variables, with_helpers
from hourglass.workflow.authoring.reachable_code import read_attribute
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.handler.context import PhaseReference
from hourglass.workflow.review.code_review.review import CodeFinding, ReadSource, SourceCache
from hourglass.workflow.review.code_review.rules import MIXED_UNITS
from hourglass.workflow.rules import Rules

UNIT_KEEPING_CALLS = ("abs", "min", "max")


class Unit(NamedTuple):
    """What is known of a number: the power of ten by which it is scaled, and whether it is a Decimal or a float."""

    decimals: int | None
    is_fraction: bool

    def clashes_with(self, other: "Unit") -> bool:
        """Return True if mixing the two is wrong, or may raise TypeError in an agent."""
        are_known = self.decimals is not None and other.decimals is not None
        return self.is_fraction != other.is_fraction or (are_known and self.decimals != other.decimals)


UNSCALED, SOME_FRACTION = Unit(0, True), Unit(None, True)


def review_units(workflow: Workflow, read: ReadSource) -> Iterator[CodeFinding]:
    """Yield a finding for each such expression in the phases' code. An agent can reject only some of them."""
    sources = SourceCache(read)
    roots = (each for phase in workflow.phases for each in (phase.handler, phase.watch, phase.when))
    scaling = {inspect.unwrap(phase.handler) for phase in workflow.phases if phase.decimals}
    for function in dict.fromkeys(helper for root in roots for helper in with_helpers(root)):
        if (tree := sources.find_function_node(function)) is None:
            continue
        units, file = _Units.of(function, tree), function.__code__.co_filename
        scaled_again = units.list_scaled_returns(tree) if function in scaling else []
        for node in ast.walk(tree):
            if not isinstance(node, ast.expr) or sources.is_suppressed(file, node, MIXED_UNITS):
                continue
            if (is_certain := node in scaled_again or units.mixes(node)) or units.has_tiny_bound(node):
                is_error = is_certain and workflow._rules >= Rules.CHECKED
                yield CodeFinding(file, node.lineno, ast.unparse(node), MIXED_UNITS, None, is_error)


@dataclass(slots=True)
class _Units:
    variables: dict[str, object]
    assigned: dict[str, Unit | None] = field(default_factory=dict)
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
        operands = _list_operands(node)
        units = [unit for unit in map(self.unit_of, operands) if unit is not None]
        phases = [phase for phase in map(self._value_of, operands) if isinstance(phase, PhaseReference)]
        if any(
            phase.decimals for phase in phases
        ):  # Such a phase scales the fraction that it is compared with.
            return any(unit.decimals and unit.is_fraction for unit in units)
        return any(first.clashes_with(second) for first, second in combinations(units, 2))

    def list_scaled_returns(self, handler: ast.AST) -> list[ast.expr]:
        """Return the values with which a handler returns a scaled number as a fraction, which is scaled again."""
        returned = (node.value for node in ast.walk(handler) if isinstance(node, ast.Return) and node.value)
        return [
            node for node in returned if (unit := self.unit_of(node)) and unit.decimals and unit.is_fraction
        ]

    def has_tiny_bound(self, node: ast.expr) -> bool:
        """Return True for a comparison such as `ctx.result(price) < 1`, whose bound stands for less than a tenth."""
        operands = _list_operands(node) if isinstance(node, ast.Compare) else []
        scales = [self._decimals_of_result(operand) for operand in operands]
        bounds = [bound for bound in map(self._value_of, operands) if type(bound) is int and bound]
        return any(10 * abs(bound) < 10**scale for scale in scales if scale for bound in bounds)

    def unit_of(self, node: ast.expr) -> Unit | None:
        if decimals := self._decimals_of_result(node):
            return Unit(decimals, False)
        if isinstance(self._value_of(node), Decimal | float):
            return UNSCALED
        match node:
            case ast.Attribute(owner, "value") | ast.UnaryOp(ast.USub(), owner):
                return self.unit_of(owner)
            case ast.Call(ast.Name("Decimal" | "float") | ast.Attribute(attr="Decimal"), [converted]):
                inner = self.unit_of(converted)
                return SOME_FRACTION if inner is None else Unit(inner.decimals, True)
            case ast.Call(ast.Attribute(attr="to_decimal")):
                return UNSCALED
            case ast.BinOp(left, ast.Mult() as operator, right):
                return self._scale(left, operator, right) or self._scale(right, operator, left)
            case ast.BinOp(left, ast.Div() | ast.FloorDiv() as operator, right):
                return self._scale(left, operator, right)
            case ast.Name(name):
                return self.assigned.get(name)
            case ast.Compare():
                return None
            case _:
                units = set(map(self.unit_of, _list_operands(node))) - {None}
                return units.pop() if len(units) == 1 else None

    def _scale(self, node: ast.expr, operator: ast.operator, factor: ast.expr) -> Unit | None:
        """Return the unit of a scaled number times or over a constant. A power of ten may convert it."""
        unit, value = self.unit_of(node), self._value_of(factor)
        if unit is None or not unit.decimals or not isinstance(value, int | float | Decimal):
            return None
        is_fraction = unit.is_fraction or isinstance(operator, ast.Div) or not isinstance(value, int)
        if value != 1 and Decimal(str(value)).normalize().as_tuple().digits == (1,):
            return None
        return Unit(unit.decimals, is_fraction)

    def _decimals_of_result(self, node: ast.expr) -> int | None:
        match node:
            case ast.Call(ast.Attribute(attr="result"), [named]):
                phase = self._value_of(named)
                return phase.decimals if isinstance(phase, PhaseReference) else None
            case _:
                return None

    def _value_of(self, node: ast.expr) -> object:
        """Return the value of a literal, a global variable, or a member of one. Return None for anything else."""
        match node:
            case ast.Constant(value):
                return value
            case ast.Call(
                ast.Name("Decimal") | ast.Attribute(attr="Decimal"), [ast.Constant(str() | int() as text)]
            ):
                with suppress(InvalidOperation):
                    return Decimal(text)
            case ast.Name(name) if name not in self.assigned:
                return self.variables.get(name)
            case ast.Attribute(owner, name):
                return read_attribute(self._value_of(owner), name)
            case ast.Subscript(owner, ast.Constant(key)):
                table = self._value_of(owner)
                return table.get(key) if type(table) is dict else None
        return None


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
