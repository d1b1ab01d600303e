"""A workflow as its author means it. Like the interpreter, this module imports nothing from the product."""

from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction

RANGES = {
    "int": (-(2**255), 2**255 - 1),
    "Uint256": (0, 2**256 - 1),
    "Uint64": (0, 2**64 - 1),
    "bool": (0, 1),
}
"""The types that the state machine can compare, apart from `Decimal`."""
STYLES = ("names", "fallback first", "nested code", "def", "async def", "helper", "defaults", "list")
STYLES += ("keyword defaults", "object", "method", "named condition")
CENT = Decimal("0.01")


@dataclass(frozen=True)
class Compare:
    phase: str
    operator: str
    value: int | Decimal
    spelling: str = "operator"
    """`operator`, `reversed`, `constructor` or `index`."""


@dataclass(frozen=True)
class Flag:
    """A `bool` phase as a condition."""

    phase: str


@dataclass(frozen=True)
class Found:
    phase: str


@dataclass(frozen=True)
class Delivered:
    phase: str


@dataclass(frozen=True)
class Wait:
    """Something outside the workflow, which happens before the deadline or does not."""

    number: int
    spelling: str


@dataclass(frozen=True)
class Not:
    part: object


@dataclass(frozen=True)
class All:
    parts: tuple


@dataclass(frozen=True)
class AnyOf:
    parts: tuple


@dataclass(frozen=True)
class Function:
    """A function of the context, which reads `test`'s phases."""

    test: object
    form: str
    """`test` returns a bool and has no timeout. With a timeout, `bool` returns one too, and `condition` a condition."""
    checks: tuple[str, ...] = ()
    """The phases for which it calls `has_result`, and whose tests are false without one."""


@dataclass(frozen=True)
class Step:
    name: str
    kind: str
    """The decorator, `monitor` for a stream with `until`, or `source` for a wait for a trigger source."""
    type: str = "int"
    after: tuple[str, ...] = ()
    condition: object = None
    previous: str | None = None
    reads: tuple[str, ...] = ()
    """The phases whose results its handler reads, if they have one."""
    on_failure: str = "fail"
    attempts: int = 1
    run_if_skipped: bool = False
    skip_if_unmet: bool = False
    delivers: bool = False
    style: frozenset[str] = frozenset()
    """Choices of spelling that must not change the meaning, from `STYLES`."""


@dataclass(frozen=True)
class Scenario:
    """What happens outside the workflow in one execution."""

    values: dict
    """What each handler returns."""
    failing: frozenset[str] = frozenset()
    happening: frozenset = frozenset()
    """The numbers of the waits that end in time, and the phases that are delivered or triggered in time."""


def leaves(condition, is_negated=False):
    """Yield each test in a condition, and whether it is negated."""
    match condition:
        case Not(part):
            yield from leaves(part, not is_negated)
        case All(parts) | AnyOf(parts):
            for part in parts:
                yield from leaves(part, is_negated)
        case None:
            pass
        case _:
            yield condition, is_negated


def named_phases(condition):
    return list(dict.fromkeys(leaf.phase for leaf, _ in leaves(condition) if hasattr(leaf, "phase")))


def neighbours(constant, unit):
    """Return the multiples of `unit` at and beside a constant."""
    count = int(Fraction(constant) / Fraction(unit))
    return [Decimal(f"{each}e-2") if unit == CENT else each for each in (count - 1, count, count + 1)]
