"""Finds a result with `decimals` that is compared with, added to or subtracted from a number in another unit."""

import ast
import inspect
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal, InvalidOperation
from itertools import combinations
from math import isfinite
from operator import add, mul, sub, truediv
from types import FunctionType
from typing import Any, NamedTuple

from hourglass.workflow.authoring.named_phases import list_variables
from hourglass.workflow.authoring.reachable_code import read_attribute
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.handler.context import PhaseReference
from hourglass.workflow.review.code_review.review import CodeFinding, ReadSource, SourceCache
from hourglass.workflow.review.code_review.rules import MIXED_UNITS
from hourglass.workflow.rules import Rules

NUMBERS = (int, float, Decimal)
COMPARING_CALLS = ("min", "max")
UNIT_KEEPING_CALLS = (
    "abs",
    "sum",
    "sorted",
    "median",
    "median_low",
    "median_high",
    "mean",
    "fmean",
    "fsum",
    "round",
)
ROUNDING_CALLS = ("int", "floor", "ceil", "trunc")
ARITHMETIC: dict[type, Callable[..., object]] = {ast.Add: add, ast.Sub: sub, ast.Mult: mul, ast.Div: truediv}


class Unit(NamedTuple):
    """The power of ten by which a number is scaled, if known, and whether the number is a Decimal or a float."""

    decimals: int | None
    is_fraction: bool

    def clashes_with(self, other: Unit) -> bool:
        """Return True if mixing the two is wrong, or may raise TypeError in an agent."""
        are_known = self.decimals is not None and other.decimals is not None
        return self.is_fraction != other.is_fraction or (are_known and self.decimals != other.decimals)


UNSCALED = Unit(0, True)
SOME_FRACTION = Unit(None, True)


def review_units(workflow: Workflow, read: ReadSource) -> Iterator[CodeFinding]:
    """Yield a finding for each such expression in the phases' code. An agent can reject only some of them."""
    sources = SourceCache(read)
    scaling = {inspect.unwrap(phase.handler) for phase in workflow.phases if phase.decimals}
    for function, tree in sources.list_workflow_functions(workflow):
        units = _Units.of(function, tree)
        file = function.__code__.co_filename
        scaled_again = units.list_scaled_returns(tree) if function in scaling else []
        for node in ast.walk(tree):
            if not isinstance(node, ast.expr) or sources.is_suppressed(file, node, MIXED_UNITS):
                continue
            if (
                (is_certain := node in scaled_again or units.mixes(node))
                or units.has_tiny_bound(node)
                or units.has_fractional_bound(node)
            ):
                is_error = is_certain and workflow._rules >= Rules.CHECKED
                yield CodeFinding(file, node.lineno, ast.unparse(node), MIXED_UNITS, None, is_error)


@dataclass(slots=True)
class _Units:
    variables: dict[str, object]
    assigned: dict[str, Unit | None] = field(default_factory=dict)
    """The unit of each local variable, or None if that is unknown or changes."""

    @classmethod
    def of(cls, function: FunctionType, tree: ast.AST) -> _Units:
        units = cls(list_variables(function))
        nodes = [
            node for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)
        ]
        names = [node.id for node in nodes]
        units.assigned = dict.fromkeys(names)
        assignments = (
            node for node in ast.walk(tree) if isinstance(node, ast.Assign | ast.AnnAssign | ast.NamedExpr)
        )
        for node in sorted(assignments, key=lambda assignment: assignment.lineno):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            if isinstance(target, ast.Name) and node.value is not None and names.count(target.id) == 1:
                units.assigned[target.id] = units.unit_of(node.value)
        return units

    def mixes(self, node: ast.expr) -> bool:
        operands = _list_operands(node)
        units = [unit for unit in map(self.unit_of, operands) if unit is not None]
        phases = [phase for phase in map(self._value_of, operands) if isinstance(phase, PhaseReference)]
        if any(phase.decimals for phase in phases):
            # Such a phase scales the fraction that it is compared with.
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

    def has_fractional_bound(self, node: ast.expr) -> bool:
        """Return True if a result without `decimals`, which may pass on a scaled one, is compared with a fraction."""
        operands = _list_operands(node) if isinstance(node, ast.Compare) else []
        phases = filter(None, map(self._phase_of_result, operands))
        bounds = [bound for bound in map(self._value_of, operands) if isinstance(bound, Decimal | float)]
        is_fractional = any(isfinite(bound) and bound != int(bound) for bound in bounds)
        return is_fractional and any(phase.decimals is None for phase in phases)

    def unit_of(self, node: ast.expr) -> Unit | None:
        if decimals := self._decimals_of_result(node):
            return Unit(decimals, False)
        if isinstance(self._value_of(node), Decimal | float):
            return SOME_FRACTION if self._is_scaled_up(node) else UNSCALED
        match node:
            case ast.Attribute(owner, "value") | ast.UnaryOp(ast.USub(), owner):
                return self.unit_of(owner)
            case ast.Call(ast.Name("Decimal" | "float") | ast.Attribute(attr="Decimal"), [converted]):
                inner = self.unit_of(converted)
                return SOME_FRACTION if inner is None else Unit(inner.decimals, True)
            case ast.Call(ast.Attribute(attr="to_decimal")):
                return UNSCALED
            case ast.Call(ast.Name(name) | ast.Attribute(attr=name), [first, *_]) if (
                name in UNIT_KEEPING_CALLS
            ):
                return self.unit_of(first)
            case ast.Call(ast.Name(name) | ast.Attribute(attr=name), [first]) if name in ROUNDING_CALLS:
                inner = self.unit_of(first)
                return Unit(inner.decimals, False) if inner and inner.decimals else None
            case ast.Call(ast.Attribute(owner, "quantize" | "normalize")) | ast.Subscript(owner):
                return self.unit_of(owner)
            case ast.List(members) | ast.Tuple(members):
                return self._common_unit(members)
            case ast.IfExp(_, chosen, other):
                return self._common_unit([chosen, other])
            case ast.BinOp(left, ast.Mult() | ast.Div() | ast.FloorDiv() | ast.Pow() as operator, right):
                return self._unit_of_product(left, operator, right)
            case ast.Name(name):
                return self.assigned.get(name)
            case ast.Compare():
                return None
            case _:
                return self._common_unit(_list_operands(node), needs_all=False)

    def _common_unit(self, nodes: list[ast.expr], needs_all: bool = True) -> Unit | None:
        units = {unit for unit in map(self.unit_of, nodes) if unit or needs_all}
        if len(units) > 1 and units <= {UNSCALED, SOME_FRACTION}:
            return SOME_FRACTION
        return units.pop() if len(units) == 1 else None

    def _unit_of_product(self, left: ast.expr, operator: ast.operator, right: ast.expr) -> Unit | None:
        units = list(filter(None, map(self.unit_of, (left, right))))
        if any(unit.decimals for unit in units):
            swapped = self._scale(right, operator, left) if isinstance(operator, ast.Mult) else None
            return None if isinstance(operator, ast.Pow) else self._scale(left, operator, right) or swapped
        # Only a factor that is known to be small rules out that the author has scaled the fraction.
        is_small = all(self._is_unscaled(node) for node in (left, right))
        return None if not units else UNSCALED if is_small else SOME_FRACTION

    def _is_scaled_up(self, node: ast.expr) -> bool:
        """Return True for a product with a power of ten, such as `FLOOR * 100`."""
        factors = (
            (node.left, node.right) if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mult) else ()
        )
        return not all(map(self._is_unscaled, factors))

    def _is_unscaled(self, node: ast.expr) -> bool:
        value = self._value_of(node)
        return not _is_power_of_ten(value) if isinstance(value, NUMBERS) else self.unit_of(node) == UNSCALED

    def _scale(self, node: ast.expr, operator: ast.operator, factor: ast.expr) -> Unit | None:
        """Return the unit of a scaled number times or over a constant. A power of ten may convert it."""
        unit = self.unit_of(node)
        value = self._value_of(factor)
        if unit is None or not unit.decimals or not isinstance(value, NUMBERS):
            return None
        is_fraction = unit.is_fraction or isinstance(operator, ast.Div) or not isinstance(value, int)
        return None if _is_power_of_ten(value) else Unit(unit.decimals, is_fraction)

    def _decimals_of_result(self, node: ast.expr) -> int | None:
        phase = self._phase_of_result(node)
        return None if phase is None else phase.decimals

    def _phase_of_result(self, node: ast.expr) -> PhaseReference[Any] | None:
        match node:
            case ast.Call(ast.Attribute(attr="result"), [named]):
                phase = self._value_of(named)
                return phase if isinstance(phase, PhaseReference) else None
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
            case ast.BinOp(left, operator, right) if type(operator) in ARITHMETIC:
                numbers = self._value_of(left), self._value_of(right)
                if all(isinstance(number, NUMBERS) for number in numbers):
                    with suppress(ArithmeticError, TypeError):
                        return ARITHMETIC[type(operator)](*numbers)
            case ast.Subscript(owner, ast.Constant(key)):
                table = self._value_of(owner)
                return table.get(key) if type(table) is dict else None
        return None


def _is_power_of_ten(value: float | Decimal) -> bool:
    return value != 1 and Decimal(str(value)).normalize().as_tuple().digits == (1,)


def _list_operands(node: ast.expr) -> list[ast.expr]:
    """Return the operands of an expression that needs them all in one unit."""
    match node:
        case ast.Compare(
            left, [ast.In() | ast.NotIn()], [ast.Set(members) | ast.Tuple(members) | ast.List(members)]
        ):
            return [left, *members[:1]]
        case ast.Compare(left, _, others):
            return [left, *others]
        case ast.BinOp(left, ast.Add() | ast.Sub(), right):
            return [left, right]
        case ast.Call(ast.Name(name), arguments) if name in COMPARING_CALLS:
            return arguments
        case _:
            return []
