"""Conditions of alerts: the part of Prometheus' language that the rules need.

Each expression can be written for Prometheus (`str`) and evaluated here, so that conditions exist only once. As in
Prometheus, an expression has a value for each combination of labels. A comparison keeps the left values for which it is
true, and two sides are joined where their labels are equal.
"""

import operator
import re
from abc import ABC, abstractmethod
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, ClassVar

if TYPE_CHECKING:
    # Settings are validated against the rules also in processes without Prometheus metrics.
    from prometheus_client.metrics_core import Metric as Family

Labels = frozenset[tuple[str, str]]
Vector = Mapping[Labels, float]
"""One value per combination of labels."""

KEPT_S = 3_600
"""How long increases are kept: the longest window of any rule."""
GRAIN_S = 30
"""Increases within this time are merged, so that memory does not grow with the frequency of checks."""


@dataclass(slots=True)
class MetricHistory:
    """The metrics of one node."""

    now: float = 0.0
    """When they were last read, in seconds since 1970."""
    _values: dict[str, dict[Labels, float]] = field(default_factory=dict)
    _rises: dict[tuple[str, Labels], deque[tuple[float, float]]] = field(
        default_factory=lambda: defaultdict(deque)
    )
    """Counters' increases: time and amount."""

    def update(self, families: "Iterable[Family]", now: float) -> None:
        """Replace the metrics by the present ones."""
        before, self._values, self.now = self._values, defaultdict(dict), now
        for family in families:
            for sample in family.samples:
                labels = frozenset(sample.labels.items())
                self._values[sample.name][labels] = sample.value
                if family.type == "counter":
                    known = before.get(sample.name, {}).get(labels, sample.value)
                    self._note((sample.name, labels), sample.value - known)

    def value(self, name: str) -> Vector:
        """A metric's values by label; empty if the node does not have it."""
        return self._values.get(name, {})

    def rise(self, name: str, window_s: int) -> Vector:
        """How much each counter has risen in this time, at most KEPT_S."""
        return {
            labels: sum(by for at, by in self._rises.get((name, labels), ()) if at > self.now - window_s)
            for labels in self.value(name)
        }

    def _note(self, series: tuple[str, Labels], by: float) -> None:
        if by > 0:
            rises = self._rises[series]
            if rises and self.now - rises[-1][0] < GRAIN_S:
                at, so_far = rises.pop()
                rises.append((at, so_far + by))
            else:
                rises.append((self.now, by))
        if series in self._rises:
            rises = self._rises[series]
            while rises and rises[0][0] <= self.now - KEPT_S:
                rises.popleft()


NOWHERE: Labels = frozenset()

ARITHMETIC: Mapping[str, Callable[[float, float], float]] = {"+": operator.add, "-": operator.sub}
COMPARISONS: Mapping[str, Callable[[float, float], bool]] = {"<": operator.lt, ">": operator.gt}


class Expression(ABC):
    """Combine expressions with Python's operators: `MetricSeries("a") - MetricSeries("b") > 20`."""

    binds: ClassVar[int] = 4
    """The operator's precedence."""
    ignored: tuple[str, ...] = ()
    """Labels that may differ on the other side."""

    @abstractmethod
    def evaluate(self, numbers: MetricHistory) -> Vector:
        """The present values."""

    def __add__(self, other: "Expression | float") -> "Expression":
        return Calculated("+", self, _expression(other))

    def __radd__(self, other: float) -> "Expression":
        return Calculated("+", Constant(other), self)

    def __sub__(self, other: "Expression | float") -> "Expression":
        return Calculated("-", self, _expression(other))

    def __lt__(self, other: "Expression | float") -> "Expression":
        return Compared("<", self, _expression(other))

    def __gt__(self, other: "Expression | float") -> "Expression":
        return Compared(">", self, _expression(other))

    def __and__(self, other: "Expression") -> "Expression":
        return Both("and", self, other)

    def __or__(self, other: "Expression") -> "Expression":
        return Either("or", self, other)


@dataclass(frozen=True, slots=True)
class MetricSeries(Expression):
    """A metric of the node; `where` selects labels by regular expressions."""

    name: str
    where: Mapping[str, str] = field(default_factory=dict)

    def evaluate(self, numbers: MetricHistory) -> Vector:
        """The metric's values."""
        return self.among(numbers.value(self.name))

    def among(self, values: Vector) -> Vector:
        """The values with matching labels."""
        return {labels: value for labels, value in values.items() if self._is_meant(dict(labels))}

    def _is_meant(self, labels: Mapping[str, str]) -> bool:
        return all(re.fullmatch(wanted, labels.get(name, "")) for name, wanted in self.where.items())

    def __str__(self) -> str:
        wanted = ", ".join(f'{name}=~"{pattern}"' for name, pattern in self.where.items())
        return f"{self.name}{{{wanted}}}" if wanted else self.name


@dataclass(frozen=True, slots=True)
class Increase(Expression):
    """How much a counter has risen in the last seconds."""

    series: MetricSeries
    window_s: int

    def __post_init__(self) -> None:
        if self.window_s > KEPT_S:
            raise ValueError(f"increases are only kept for {KEPT_S} s")

    def evaluate(self, numbers: MetricHistory) -> Vector:
        """Prometheus extrapolates to the window's ends; here no data is missing."""
        return self.series.among(numbers.rise(self.series.name, self.window_s))

    def __str__(self) -> str:
        return f"increase({self.series}[{prometheus_duration(self.window_s)}])"


@dataclass(frozen=True, slots=True)
class Constant(Expression):
    """A number."""

    value: float

    def evaluate(self, _: MetricHistory) -> Vector:
        """The number."""
        return {NOWHERE: self.value}

    def __str__(self) -> str:
        return f"{self.value:g}"


@dataclass(frozen=True, slots=True)
class Now(Expression):
    """Seconds since 1970."""

    def evaluate(self, numbers: MetricHistory) -> Vector:
        """When the metrics were read."""
        return {NOWHERE: numbers.now}

    def __str__(self) -> str:
        return "time()"


@dataclass(frozen=True, slots=True)
class Ignoring(Expression):
    """The right side of an operator, joined with the left one regardless of these labels."""

    inner: Expression
    ignored: tuple[str, ...]

    def evaluate(self, numbers: MetricHistory) -> Vector:
        """The inner values."""
        return self.inner.evaluate(numbers)

    def __str__(self) -> str:
        return f"ignoring ({', '.join(self.ignored)}) {self.inner}"


@dataclass(frozen=True, slots=True)
class _Joined(Expression):
    sign: str
    left: Expression
    right: Expression

    def __str__(self) -> str:
        left, right = (
            f"({side})" if side.binds < self.binds else str(side) for side in (self.left, self.right)
        )
        return f"{left} {self.sign} {right}"

    def pairs(self, numbers: MetricHistory) -> dict[Labels, tuple[float, float]]:
        """The values that exist on both sides."""
        left, right = self.left.evaluate(numbers), self.right.evaluate(numbers)
        if isinstance(self.left, Constant | Now):
            return {labels: (left[NOWHERE], value) for labels, value in right.items()}
        if isinstance(self.right, Constant | Now):
            return {labels: (value, right[NOWHERE]) for labels, value in left.items()}
        there = {_without(labels, self.right.ignored): value for labels, value in right.items()}
        here = {_without(labels, self.right.ignored): value for labels, value in left.items()}
        return {labels: (value, there[labels]) for labels, value in here.items() if labels in there}


class Calculated(_Joined):
    """An arithmetic operation."""

    binds = 3

    def evaluate(self, numbers: MetricHistory) -> Vector:
        """The results."""
        compute = ARITHMETIC[self.sign]
        return {labels: compute(*both) for labels, both in self.pairs(numbers).items()}


class Compared(_Joined):
    """A comparison."""

    binds = 2

    def evaluate(self, numbers: MetricHistory) -> Vector:
        """The left values for which it is true."""
        holds = COMPARISONS[self.sign]
        return {labels: both[0] for labels, both in self.pairs(numbers).items() if holds(*both)}


class Both(_Joined):
    """`and`: the left values that also exist on the right."""

    binds = 1

    def evaluate(self, numbers: MetricHistory) -> Vector:
        """The left values."""
        ignored = self.right.ignored
        there = {_without(labels, ignored) for labels in self.right.evaluate(numbers)}
        left = self.left.evaluate(numbers)
        return {labels: value for labels, value in left.items() if _without(labels, ignored) in there}


class Either(_Joined):
    """`or`: the left values, and the right ones that do not exist on the left."""

    binds = 0

    def evaluate(self, numbers: MetricHistory) -> Vector:
        """The values of both sides."""
        return {**self.right.evaluate(numbers), **self.left.evaluate(numbers)}


def prometheus_duration(seconds: float) -> str:
    """Seconds in Prometheus' notation."""
    for unit, size in (("h", 3_600), ("m", 60)):
        if seconds % size == 0:
            return f"{seconds / size:g}{unit}"
    return f"{seconds:g}s"


def _expression(one: Expression | float) -> Expression:
    return one if isinstance(one, Expression) else Constant(one)


def _without(labels: Labels, names: tuple[str, ...]) -> Labels:
    return frozenset((name, value) for name, value in labels if name not in names)
