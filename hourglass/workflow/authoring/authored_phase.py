"""The `Phase` that a decorator returns, with its settings and the condition that its author wrote."""

from collections.abc import Awaitable, Callable, Coroutine
from contextvars import ContextVar
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial, wraps
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.triggers import compare_phase
from hourglass.workflow.conditions.stored_waits import WaitForm
from hourglass.workflow.conditions.trigger_conditions import (
    MAX_CHECK_INTERVAL_S,
    MIN_CHECK_INTERVAL_S,
    Always,
    Comparison,
    Condition,
    FilteredEvent,
    leaves_of,
)
from hourglass.workflow.conditions.truth_values import is_tested_by_author
from hourglass.workflow.definition import Consumer, TriggerMode
from hourglass.workflow.encoding.slips import reject_slip
from hourglass.workflow.encoding.value_codecs import BOOL, ValueType
from hourglass.workflow.handler.context import Context, PhaseReference
from hourglass.workflow.handler.permissions import Permissions
from hourglass.workflow.identifiers import Address, BasisPoints, PhaseIndex
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.phase_arguments import Duration
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.reducers.basic import Reducer
from hourglass.workflow.reducers.tolerance import ValueTolerance
from hourglass.workflow.schedules.terms import parse_uint32_seconds

type Handler[T] = Callable[[Context], Coroutine[Any, Any, T]]
Watch = Callable[[Context], Awaitable[int | bytes | list[bytes]]]
When = Callable[[Context], "Condition | Phase[bool] | bool | Awaitable[Condition | Phase[bool] | bool]"]


@dataclass(frozen=True)  # without slots of its own, the context is pickled as a plain `Context`
class CheckedContext(Context):
    """A test's context, with which a call of `Phase.handler` is checked as an agent would check it."""

    checked_handler: Handler[Any] | None = field(default=None, repr=False, compare=False)
    """The handler for which the context was built. The handler may pass the context on to other phases' handlers."""
    run_checked: Callable[[Context, Handler[Any]], Awaitable[Any]] | None = field(
        default=None, repr=False, compare=False
    )


def checkable[T](function: Handler[T]) -> Handler[T]:
    """Wrap a handler so that a `CheckedContext` can check its calls. With any other context, nothing changes."""

    @wraps(function)
    async def handler(*args: Any, **kwargs: Any) -> Any:
        context = args[0] if len(args) == 1 else None
        if isinstance(context, CheckedContext) and context.checked_handler is handler and context.run_checked:
            return await context.run_checked(context, partial(function, **kwargs))
        return await function(*args, **kwargs)

    return handler


@dataclass(frozen=True, slots=True)
class PhaseSettings:
    """The options that every phase type has, such as the threshold and the timeout."""

    operator_set: int
    threshold: BasisPoints
    timeout_s: int
    after: tuple[Phase[Any] | str, ...] = ()
    avs: Address | None = None
    required_stake: int = 0
    attempts: int = 1
    on_failure: str | Phase[Any] = "fail"
    hash_only: bool = False
    consumer: Consumer | None = None
    remote_consumers: tuple[Consumer, ...] = ()
    calls_expire_s: int | None = None
    """The lifetime of the phase's calls, 0 if they never expire, or None if the phase does not state it."""
    run_if_skipped: bool = False


@dataclass(frozen=True, slots=True)
class Branch:
    """Marks a phase that is skipped with its dependencies."""

    own: Condition | None = None
    """The stored form of the condition that the author gave to `when` or `otherwise`, if any."""
    path: tuple[Condition, ...] = ()
    """The other terms of its condition, for `published_gates`."""
    previous: Phase[Any] | None = None
    """The alternative before this one, after whose dependencies it runs."""
    awaited: tuple[str, ...] = ()
    """The names of the derived dependencies, whose skip does not stop it."""


@dataclass(frozen=True, slots=True)
class BranchWait:
    """How a branch waits under the rules 2."""

    form: WaitForm
    waiter: PhaseIndex | None = None
    """The `bool` phase that waits for it, with the form BOOL."""
    must_come: bool = False
    """True if the compiler knows that no part of its condition can lapse."""


@dataclass(frozen=True, slots=True)
class Stated:
    """A phase's condition and dependencies as its author wrote them, before the compiler adds to them."""

    condition: Condition | None = None
    """Its own condition, with a placeholder for one that a function computes. Unsigned tests are rewritten."""
    written: Condition = field(default_factory=Always)
    """The same without that rewriting."""
    after: tuple[str, ...] = ()
    """The names of the phases in `after` and in the condition."""
    is_three_valued: bool = False
    """True if a test of a phase without a result is neither true nor false, as with the rules 2."""
    insisted: tuple[str, ...] = ()
    """The names of the phases in `after` that it needs even if the condition tests them, as with the rules 2."""
    required: tuple[str, ...] = ()
    """The names of the phases whose results the condition's function reads."""
    checked: tuple[str, ...] = ()
    """The names of the phases for which that function calls `has_result`."""
    test: When | None = None
    """The author's function, if the compiler has added the phase to run it."""


phases_used_as_values: ContextVar[list[tuple[str, bool]] | None] = ContextVar(
    "phases_as_values", default=None
)
"""While a condition's function runs, the names of the phases that Python has compared or taken for true."""


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Phase[T](PhaseReference[T]):
    """A phase of a workflow, as returned by the `Workflow` decorators.

    Pass a phase to `after`, `Context.result` or `Execution.result`. The type parameter is the type of its result.
    Comparing a numeric phase with `<`, `<=`, `>` or `>=` gives a condition for `Workflow.when`.

    Attributes:
        phase_type: The phase type, such as IMMEDIATE.
        handler: The decorated async function. With a context from `context_for`, its result is checked too.
        settings: The options common to all phase types, such as the operator set, threshold and timeout.
        reducer: The reducer that combines observations or results, or None if the phase has no reducer.
        tolerance: How far a result may be from the observation of an operator that signs it, or None for any distance.
        watch: The function that supplies the value or approvals for the trigger condition, or None.
        metadata: The metadata stored in the phase's on-chain definition.
        trigger_condition: The encoded trigger condition. Empty unless the phase is CONDITIONAL.
        trigger_mode: Whether operators or a trigger source check the condition.
        skip_if_unmet: True if the phase is skipped when its condition does not hold by the deadline.
    """

    phase_type: PhaseType
    handler: Handler[Any]
    value_type: ValueType[Any]
    """The codec for the type that the handler returns, which is also the reducer's input and output type."""
    settings: PhaseSettings
    reducer: Reducer[Any] | None = None
    tolerance: ValueTolerance | None = None
    watch: Watch | None = None
    metadata: bytes = b""
    trigger_condition: bytes = b""
    trigger_mode: TriggerMode = TriggerMode.OPERATORS
    skip_if_unmet: bool = False
    look_every_s: int | None = None
    """The interval, in seconds, at which operators check the trigger condition. If the value is None, operators check
    whenever an aggregator sends a request.
    """
    when: When | None = None
    """The function that computes the trigger condition at runtime, or None if the condition is stored on-chain. If this
    is set, `trigger_condition` holds a placeholder.
    """
    permissions: Permissions = field(default_factory=Permissions)
    """The hosts and secrets that the phase's workflow declares."""
    _filter_doubts: tuple[str, ...] = ()
    """The reasons why event filters of the condition can never match. The encoded condition lacks the events' types."""
    _branch: Branch | None = None
    _stated: Stated = field(default_factory=Stated)
    _gate: Condition | None = None
    """For a COORDINATION phase, the condition without which operators certify `SKIPPED_RESULT`."""
    _returns: Condition | None = None
    """For a phase that the compiler has added, the condition that it evaluates."""
    _wait: BranchWait | None = None
    _awaits: Condition | None = None
    """For a phase that the compiler has added to wait for the next one, that branch's condition."""
    _has_default_attempts: bool = False
    _alarm_streams: tuple[PhaseIndex, ...] = ()
    """The streams from whose latest alarm its calls expire, as with the rules 2."""
    _is_corrected: bool = False
    """True if the phase follows the rules 1, but release 0.9.0 would refuse it or run it differently."""

    def __hash__(self) -> int:
        return id(self)

    def __eq__(self, other: object) -> bool:
        self._record_use_as_value(is_constant=other is not None and not isinstance(other, PhaseReference))
        return self is other

    def __bool__(self) -> bool:
        self._record_use_as_value(is_constant=True)
        # Code may test whether it has another phase at all, but a `bool` phase is itself a condition.
        if self.result_type == BOOL and phases_used_as_values.get() is None and is_tested_by_author():
            reject_slip(
                f"phase {self.name!r} is not a bool, and would always count as true: make a branch with "
                f"`when({self.name})`, join conditions with all_of and any_of, or test `ctx.result({self.name})`. To "
                "test for a missing phase, write `is not None`"
            )
        return True

    def _is_placeholder(self, result: bytes) -> bool:
        return self._may_have_placeholder and result == SKIPPED_RESULT

    @property
    def _may_have_placeholder(self) -> bool:
        return self._gate is not None or (self._wait is not None and self._wait.form is WaitForm.PLACEHOLDER)

    def _record_use_as_value(self, is_constant: bool) -> None:
        """Note a test of the phase itself. It `is_constant` unless the code may only be looking the phase up."""
        if (uses := phases_used_as_values.get()) is not None:
            uses.append((self.name, is_constant))

    def __lt__(self, value: int | Decimal) -> Condition:
        return compare_phase(self, Comparison.LESS, value)

    def __le__(self, value: int | Decimal) -> Condition:
        return compare_phase(self, Comparison.AT_MOST, value)

    def __gt__(self, value: int | Decimal) -> Condition:
        return compare_phase(self, Comparison.GREATER, value)

    def __ge__(self, value: int | Decimal) -> Condition:
        return compare_phase(self, Comparison.AT_LEAST, value)


def parse_check_interval(given: Duration | None, mode: TriggerMode, timeout_s: int, where: str) -> int | None:
    """Validate the `look_every` option and return it in seconds, or None if unset. Raises DefinitionError."""
    if given is None:
        return None
    if mode is TriggerMode.SOURCE:
        raise DefinitionError(
            f"{where}: `look_every` only applies to conditions that operators check, but a trigger source triggers "
            'this phase: remove `look_every` or `triggered_by="source"`.'
        )
    every_s = parse_uint32_seconds(given, f"{where}, its `look_every`")
    max_s = min(MAX_CHECK_INTERVAL_S, timeout_s)
    if not MIN_CHECK_INTERVAL_S <= every_s <= max_s:
        raise DefinitionError(
            f"{where}: its `look_every` is {every_s} s; it must be {MIN_CHECK_INTERVAL_S} to {max_s} s"
            + (", within its timeout." if max_s == timeout_s else ".")
        )
    return every_s


@dataclass(frozen=True, slots=True)
class FixedCondition:
    """A `when` function that always returns the same trigger condition.

    Some conditions contain a `where` filter or a view call. Those cannot be stored on-chain, so they are wrapped in
    this function.
    """

    condition: Condition

    def __call__(self, _: Context) -> Condition:
        """Return the wrapped condition."""
        return self.condition


def event_filters_of(when: object) -> tuple[Callable[..., object], ...]:
    """Return the `where` functions of a `FixedCondition`, or an empty tuple for any other value."""
    if not isinstance(when, FixedCondition):
        return ()
    events = (leaf for leaf in leaves_of(when.condition) if isinstance(leaf, FilteredEvent))
    return tuple(event.where for event in events if event.where is not None)
