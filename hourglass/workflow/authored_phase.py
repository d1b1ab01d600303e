"""A phase as its author wrote it: handler, settings and types; and conditions that its code gives.

For these the definition only has a placeholder.
"""

import inspect
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, TypeVar

from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import DefinitionError
from hourglass.workflow.context import Context, PhaseReference
from hourglass.workflow.definition import Consumer, TriggerMode
from hourglass.workflow.identifiers import Address, BasisPoints
from hourglass.workflow.phase_arguments import Duration
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.reducers import Reducer
from hourglass.workflow.schedules import seconds_in
from hourglass.workflow.trigger_conditions import Condition, FilteredEvent, leaves_of
from hourglass.workflow.value_codecs import ValueType

T = TypeVar("T")
Handler = Callable[[Context], Coroutine[Any, Any, T]]
Watch = Callable[[Context], Awaitable[int | bytes | list[bytes]]]
When = Callable[[Context], "Condition | Phase[bool] | Awaitable[Condition | Phase[bool]]"]


@dataclass(frozen=True, slots=True)
class PhaseSettings:
    """Settings of all phases, checked as far as possible without the other phases."""

    operator_set: int
    threshold: BasisPoints
    timeout_s: int
    after: "tuple[Phase[Any] | str, ...]" = ()
    avs: Address | None = None
    required_stake: int = 0
    attempts: int = 1
    on_failure: "str | Phase[Any]" = "fail"
    hash_only: bool = False
    consumer: Consumer | None = None
    remote_consumers: tuple[Consumer, ...] = ()


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Phase(PhaseReference[T]):
    """A phase as its author wrote it: a definition, a handler, and the type of its result."""

    phase_type: PhaseType
    handler: Handler[Any]
    value_type: ValueType[Any]
    """The type that the handler returns, and that a reducer takes and returns."""
    settings: PhaseSettings
    reducer: Reducer[Any] | None = None
    watch: Watch | None = None
    metadata: bytes = b""
    trigger_condition: bytes = b""
    trigger_mode: TriggerMode = TriggerMode.OPERATORS
    skip_if_unmet: bool = False
    look_every_s: int | None = None
    """How often operators check its condition; None: as often as they are asked."""
    when: When | None = None
    """The function that gives the condition if the definition can't hold it; `trigger_condition` is then a
    placeholder."""


LEAST_LOOK_S = 1
MOST_LOOK_S = 3_600
"""The longest pause. With longer ones operators would rarely find the condition true at the same time."""


def look_every_s(given: Duration | None, mode: TriggerMode, timeout_s: int, where: str) -> int | None:
    """Whole seconds; None: as often as they are asked. Raises DefinitionError."""
    if given is None:
        return None
    if mode is TriggerMode.SOURCE:
        raise DefinitionError(
            f"{where}: `look_every` only applies to operators, but a source triggers this phase: "
            "remove one of the two."
        )
    every_s = seconds_in(given, f"{where}, its `look_every`")
    most = min(MOST_LOOK_S, timeout_s)
    if not LEAST_LOOK_S <= every_s <= most:
        raise DefinitionError(
            f"{where}: its `look_every` is {every_s} s; it must be {LEAST_LOOK_S} to {most} s"
            + (", within its timeout." if most == timeout_s else ".")
        )
    return every_s


MAX_KEPT = 1_024


@dataclass(frozen=True, slots=True)
class FixedCondition:
    """A condition that is the same in every execution, but filters events' arguments, which no definition can
    express."""

    condition: Condition

    def __call__(self, _: Context) -> Condition:
        """The condition."""
        return self.condition


def event_filters_of(when: object) -> tuple[Callable[..., object], ...]:
    """The `where` functions of a condition that is the same in every execution."""
    if not isinstance(when, FixedCondition):
        return ()
    events = (leaf for leaf in leaves_of(when.condition) if isinstance(leaf, FilteredEvent))
    return tuple(one.where for one in events if one.where is not None)


@dataclass(slots=True)
class LatestConditions:
    """The latest conditions from functions, with their `where` functions.

    An event may come weeks later, when the endpoint may no longer have the chain state that the function read.
    """

    _kept: BoundedCache[tuple[object, ...], Condition] = field(default_factory=lambda: BoundedCache(MAX_KEPT))

    def keep(self, phase: Phase[Any], context: Context, given: Condition) -> Condition:
        """Remember the condition for this attempt of the phase, and return it."""
        self._kept[_attempt(phase, context)] = given
        return given

    def last(self, phase: Phase[Any], context: Context) -> Condition | None:
        """The condition for this attempt; None if it is no longer known."""
        return self._kept.get(_attempt(phase, context))


def _attempt(phase: Phase[Any], context: Context) -> tuple[object, ...]:
    # After a reorg the same attempt may start in another block or with other inputs.
    began = None if context.reader is None else (context.reader.block, context.reader.time)
    inputs = hash((context.payload, *context.results.items()))
    return phase, context.execution_id, context.attempt, context.operator, began, inputs


async def condition_from_code(phase: Phase[Any], context: Context) -> object:
    """The condition from the phase's `when`. Raises whatever that raises."""
    assert phase.when is not None, "its definition has the condition"
    given = phase.when(context)
    return await given if inspect.isawaitable(given) else given
