"""The subset of PromQL that the alert rules need.

An expression can be rendered as PromQL with `str` and evaluated in process, so each condition is defined only once. As
in Prometheus, an expression has one value per label set, a comparison keeps the left-hand values for which it is true,
and binary operators match series with equal labels.
"""

import operator
import re
from abc import ABC, abstractmethod
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, ClassVar

if TYPE_CHECKING:
    # Imported for typing only: processes that export no metrics also validate their settings against the rules.
    from prometheus_client.metrics_core import Metric as Family

Labels = frozenset[tuple[str, str]]
Vector = Mapping[Labels, float]
"""One value per combination of labels."""

RETENTION_S = 3_600
"""How long counter increases are retained. It equals the longest window of any rule."""
RESOLUTION_S = 30
"""Counter increases within this many seconds are stored as one entry, which bounds memory use."""


@dataclass(slots=True)
class MetricHistory:
    """A node's current metric values and the recent increases of its counters."""

    now: float = 0.0
    """The Unix timestamp of the last update."""
    _values: dict[str, dict[Labels, float]] = field(default_factory=dict)
    _increases: dict[tuple[str, Labels], deque[tuple[float, float]]] = field(
        default_factory=lambda: defaultdict(deque)
    )
    """The time and amount of each counter's recent increases."""

    def update(self, families: Iterable[Family], now: float) -> None:
        """Replace the stored values with the current metrics, and record the increases of counters.

        The first update only sets the baseline. A series that appears later has grown from zero: a counter with a
        label such as the operator has no sample before its first event.
        """
        before = self._values
        self._values = defaultdict(dict)
        self.now = now
        for family in families:
            for sample in family.samples:
                labels = frozenset(sample.labels.items())
                self._values[sample.name][labels] = sample.value
                if family.type == "counter":
                    known = before.get(sample.name, {}).get(labels, 0.0 if before else sample.value)
                    self._record_increase((sample.name, labels), sample.value - known)

    def value(self, name: str) -> Vector:
        """Return a metric's value for each label set. The result is empty if the node does not have the metric."""
        return self._values.get(name, {})

    def increase(self, name: str, window_s: int) -> Vector:
        """Return each counter's increase over the last `window_s` seconds, which must not exceed `RETENTION_S`."""
        return {
            labels: sum(
                amount for at, amount in self._increases.get((name, labels), ()) if at > self.now - window_s
            )
            for labels in self.value(name)
        }

    def _record_increase(self, series: tuple[str, Labels], amount: float) -> None:
        if amount > 0:
            increases = self._increases[series]
            if increases and self.now - increases[-1][0] < RESOLUTION_S:
                at, accumulated = increases.pop()
                increases.append((at, accumulated + amount))
            else:
                increases.append((self.now, amount))
        if series in self._increases:
            increases = self._increases[series]
            while increases and increases[0][0] <= self.now - RETENTION_S:
                increases.popleft()


NO_LABELS: Labels = frozenset()

ARITHMETIC: Mapping[str, Callable[[float, float], float]] = {"+": operator.add, "-": operator.sub}
COMPARISONS: Mapping[str, Callable[[float, float], bool]] = {"<": operator.lt, ">": operator.gt}


class Expression(ABC):
    """A PromQL expression. Combine expressions with Python operators: `MetricSeries("a") - MetricSeries("b") > 20`."""

    precedence: ClassVar[int] = 4
    """How tightly this expression's PromQL operator binds. The value decides where parentheses are needed."""
    ignored: tuple[str, ...] = ()
    """The labels to ignore when this expression is the right-hand operand and series are paired by label."""

    @abstractmethod
    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Return the expression's current value for each label set."""

    def __add__(self, other: Expression | float) -> Expression:
        return Arithmetic("+", self, _to_expression(other))

    def __radd__(self, other: float) -> Expression:
        return Arithmetic("+", Constant(other), self)

    def __sub__(self, other: Expression | float) -> Expression:
        return Arithmetic("-", self, _to_expression(other))

    def __lt__(self, other: Expression | float) -> Expression:
        return ComparisonExpression("<", self, _to_expression(other))

    def __gt__(self, other: Expression | float) -> Expression:
        return ComparisonExpression(">", self, _to_expression(other))

    def __and__(self, other: Expression) -> Expression:
        return And("and", self, other)

    def __or__(self, other: Expression) -> Expression:
        return Or("or", self, other)


@dataclass(frozen=True, slots=True)
class MetricSeries(Expression):
    """A metric selector. `where` maps label names to regular expressions that their values must match."""

    name: str
    where: Mapping[str, str] = field(default_factory=dict)

    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Return the metric's values whose labels match the selector."""
        return self.select(metrics.value(self.name))

    def select(self, values: Vector) -> Vector:
        """Return the entries of `values` whose labels match the selector."""
        return {labels: value for labels, value in values.items() if self._matches(dict(labels))}

    def _matches(self, labels: Mapping[str, str]) -> bool:
        return all(re.fullmatch(wanted, labels.get(name, "")) for name, wanted in self.where.items())

    def __str__(self) -> str:
        wanted = ", ".join(f'{name}=~"{pattern}"' for name, pattern in self.where.items())
        return f"{self.name}{{{wanted}}}" if wanted else self.name


@dataclass(frozen=True, slots=True)
class Increase(Expression):
    """PromQL's `increase()`: how much a counter has grown in the last `window_s` seconds."""

    series: MetricSeries
    window_s: int

    def __post_init__(self) -> None:
        if self.window_s > RETENTION_S:
            raise ValueError(
                f"window of {self.window_s} s is too long: counter increases are retained for only {RETENTION_S} s"
            )

    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Return the exact increase of the counter. Prometheus would estimate the increase, but this node has all
        samples.
        """
        return self.series.select(metrics.increase(self.series.name, self.window_s))

    def __str__(self) -> str:
        return f"increase({self.series}[{prometheus_duration(self.window_s)}])"


@dataclass(frozen=True, slots=True)
class Constant(Expression):
    """A scalar constant."""

    value: float

    def evaluate(self, _: MetricHistory) -> Vector:
        """Return the constant as a value without labels."""
        return {NO_LABELS: self.value}

    def __str__(self) -> str:
        return f"{self.value:g}"


@dataclass(frozen=True, slots=True)
class Now(Expression):
    """PromQL's `time()`: the current Unix timestamp."""

    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Return the time of the last metrics update as a value without labels."""
        return {NO_LABELS: metrics.now}

    def __str__(self) -> str:
        return "time()"


@dataclass(frozen=True, slots=True)
class Ignoring(Expression):
    """PromQL's `ignoring (...)` modifier.

    It wraps a right-hand operand, so that series are paired without some labels.
    """

    inner: Expression
    ignored: tuple[str, ...]

    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Return the values of the wrapped expression."""
        return self.inner.evaluate(metrics)

    def __str__(self) -> str:
        return f"ignoring ({', '.join(self.ignored)}) {self.inner}"


@dataclass(frozen=True, slots=True)
class _BinaryExpression(Expression):
    symbol: str
    left: Expression
    right: Expression

    def __str__(self) -> str:
        left, right = (
            f"({side})" if side.precedence < self.precedence else str(side)
            for side in (self.left, self.right)
        )
        return f"{left} {self.symbol} {right}"

    def matching_value_pairs(self, metrics: MetricHistory) -> dict[Labels, tuple[float, float]]:
        """Pair the values of two operands by their labels. Label sets that only one operand has are omitted."""
        left = self.left.evaluate(metrics)
        right = self.right.evaluate(metrics)
        if isinstance(self.left, Constant | Now):
            return {labels: (left[NO_LABELS], value) for labels, value in right.items()}
        if isinstance(self.right, Constant | Now):
            return {labels: (value, right[NO_LABELS]) for labels, value in left.items()}
        right_series = {_drop_labels(labels, self.right.ignored): value for labels, value in right.items()}
        left_series = {_drop_labels(labels, self.right.ignored): value for labels, value in left.items()}
        return {
            labels: (value, right_series[labels])
            for labels, value in left_series.items()
            if labels in right_series
        }


class Arithmetic(_BinaryExpression):
    """An addition or subtraction of two expressions."""

    precedence = 3

    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Apply the operator to each pair of matching values."""
        compute = ARITHMETIC[self.symbol]
        return {labels: compute(*operands) for labels, operands in self.matching_value_pairs(metrics).items()}


class ComparisonExpression(_BinaryExpression):
    """A `<` or `>` comparison of two expressions."""

    precedence = 2

    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Return the left-hand values for which the comparison is true."""
        holds = COMPARISONS[self.symbol]
        return {
            labels: operands[0]
            for labels, operands in self.matching_value_pairs(metrics).items()
            if holds(*operands)
        }


class And(_BinaryExpression):
    """PromQL's `and`: the intersection of two expressions."""

    precedence = 1

    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Return the left-hand values that have a matching series on the right."""
        ignored = self.right.ignored
        right_series = {_drop_labels(labels, ignored) for labels in self.right.evaluate(metrics)}
        left = self.left.evaluate(metrics)
        return {
            labels: value for labels, value in left.items() if _drop_labels(labels, ignored) in right_series
        }


class Or(_BinaryExpression):
    """PromQL's `or`: the union of two expressions."""

    precedence = 0

    def evaluate(self, metrics: MetricHistory) -> Vector:
        """Return the values of both operands. If both have a label set, the left-hand value wins."""
        return {**self.right.evaluate(metrics), **self.left.evaluate(metrics)}


def prometheus_duration(seconds: float) -> str:
    """Format a number of seconds as a Prometheus duration, such as `5m`."""
    for unit, size in (("h", 3_600), ("m", 60)):
        if seconds % size == 0:
            return f"{seconds / size:g}{unit}"
    return f"{seconds:g}s"


def _to_expression(operand: Expression | float) -> Expression:
    return operand if isinstance(operand, Expression) else Constant(operand)


def _drop_labels(labels: Labels, names: tuple[str, ...]) -> Labels:
    return frozenset((name, value) for name, value in labels if name not in names)
