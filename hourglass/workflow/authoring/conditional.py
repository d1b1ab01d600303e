"""The `conditional` decorator, and the checks of its options."""

import inspect
from dataclasses import dataclass, replace
from typing import Any, Unpack

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.alarm_options import (
    ACTION_TIMEOUT,
    phases_passed_to_found,
)
from hourglass.workflow.authoring.authored_phase import (
    FixedCondition,
    Handler,
    Phase,
    Stated,
    Watch,
    When,
    parse_check_interval,
)
from hourglass.workflow.authoring.decorator_types import DecoratorKeywords, ResultDecorator
from hourglass.workflow.authoring.phase_graph import PhaseGraph
from hourglass.workflow.authoring.phase_lists import list_names, with_dependencies
from hourglass.workflow.authoring.triggers import to_condition
from hourglass.workflow.conditions.leaf_kinds import list_authored_tests
from hourglass.workflow.conditions.trigger_conditions import (
    Always,
    ChainEvent,
    Condition,
    DynamicCondition,
    ResultCompare,
    TriggerError,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import encode, has_event_filters, needs_code
from hourglass.workflow.conditions.trigger_rules import needs_offchain_data
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.function_signatures import read_signature
from hourglass.workflow.phase_arguments import (
    Duration,
    check_handler_signature,
    require_metadata_bytes,
)
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.rules import Rules

MODES = {"operators": TriggerMode.OPERATORS, "source": TriggerMode.SOURCE}


@dataclass(frozen=True, slots=True)
class WaitOptions:
    """The options of `conditional` that say how its phase waits, with the values that a branch has."""

    triggered_by: str = "operators"
    watch: Watch | None = None
    look_every: Duration | None = None
    skip_if_unmet: bool = True
    metadata: bytes = b""


class ConditionalPhases(PhaseGraph):
    """The decorator of `Workflow` that adds CONDITIONAL phases."""

    __slots__ = ()

    def conditional(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration | None = None,
        when: Condition | Phase[bool] | When,
        triggered_by: str = "operators",
        watch: Watch | None = None,
        look_every: Duration | None = None,
        skip_if_unmet: bool = False,
        metadata: bytes = b"",
        **common: Unpack[DecoratorKeywords],
    ) -> ResultDecorator:
        """Add a CONDITIONAL phase, which runs a deterministic handler once a trigger condition holds.

        Use it for a wait that fails the phase, for approvals and for watched values. For a branch, use `when`.

        Args:
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%", or "none" for any positive stake. Defaults to
                the workflow's.
            timeout: The time limit of each attempt, including the wait for the condition. Required, except with
                `found`, which defaults to five minutes.
            when: The trigger condition, or a `bool` phase that must return True. Its phases join `after`. With
                `triggered_by="operators"`, it may also be a deterministic function (sync or async) that returns a
                condition for each execution: `lambda ctx: at_time(ctx.result(unlock_time))`.
            triggered_by: With "operators", each operator checks the condition and signs only if it holds. With
                "source", an authorized trigger source calls `trigger` on the contract, which checks the condition.
            watch: An async function that takes the `Context` and returns the value or the approvals that the condition
                checks. Without it, operators use the result of the first phase in `after`.
            look_every: The interval between operators' checks, from 1 second to 1 hour and within the timeout. By
                default they check every 2 to 15 seconds.
            skip_if_unmet: Skip the phase instead of failing it if the condition does not hold by the deadline.
                `found` implies True. If only operators can check the condition, their outage skips the phase too.
            metadata: Up to 1,024 bytes to store in the phase's on-chain definition.
            **common: The other phase options listed under `Workflow`.

        Returns:
            A decorator that adds the handler to the workflow and returns its `Phase`.

        Raises:
            DefinitionError: An option, the condition or the handler's signature is invalid.

        Example:
            ```python
            @workflow.conditional(
                operator_set=1,
                threshold="67%",
                timeout="1m",
                when=result_above(price, 5_000),
                skip_if_unmet=True,
            )
            async def alert(ctx: Context) -> str:
                return f"price is {ctx.result(price)}"
            ```
        """

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            options = WaitOptions(triggered_by, watch, look_every, skip_if_unmet, metadata)
            return self._add_phase(
                self._build_conditional(handler, when, operator_set, threshold, timeout, options, common)
            )

        return decorate

    def _build_conditional(
        self,
        handler: Handler[Any],
        when: Condition | Phase[bool] | When,
        operator_set: int | None,
        threshold: str | int | None,
        timeout: Duration | None,
        options: WaitOptions,
        common: DecoratorKeywords,
        is_branch: bool = False,
    ) -> Phase[Any]:
        awaited = set(phases_passed_to_found(when))
        sources = [phase for phase in self.phases if phase.index in awaited]
        if sources and timeout is None:
            timeout = ACTION_TIMEOUT
        base_phase = self._build_phase(
            PhaseType.CONDITIONAL, handler, operator_set, threshold, timeout, common
        )
        where = f"phase {base_phase.name!r}"
        mode = _check_wait_options(options, where)
        condition, in_code = _split_condition(when)
        if in_code is not None:
            _check_when_option(in_code, mode, where)
        written = in_code.condition if isinstance(in_code, FixedCondition) else condition
        named = self._list_named_phases(written)
        if options.watch is None and not base_phase.settings.after and needs_offchain_data(written):
            named = []  # a derived dependency must not become the watched value
        is_too_long = is_branch and self._rules is not Rules.AS_PUBLISHED and _is_too_long(condition)
        is_checked = self._rules >= Rules.CHECKED
        insisted = list_names(base_phase.settings.after) if is_checked else ()
        return replace(
            with_dependencies(base_phase, [*sources, *named]),
            metadata=require_metadata_bytes(options.metadata, where),
            watch=options.watch,
            trigger_condition=_encode(Always() if is_too_long else condition, where),
            when=in_code,
            _stated=Stated(written, written, is_three_valued=is_checked, insisted=insisted),
            _is_corrected=is_too_long and self._rules is Rules.UNSTATED,
            _filter_doubts=_list_filter_doubts(written),
            trigger_mode=mode,
            skip_if_unmet=options.skip_if_unmet or bool(sources),
            look_every_s=parse_check_interval(options.look_every, mode, base_phase.settings.timeout_s, where),
        )

    def _list_named_phases(self, condition: Condition) -> list[Phase[Any]]:
        """Return the phases of this workflow whose objects the author passed to the condition."""
        return [
            self.phases[test.phase_index]
            for test in list_authored_tests(condition)
            if test.workflow == self.name and test.phase_index < len(self.phases)
        ]


def _check_wait_options(options: WaitOptions, where: str) -> TriggerMode:
    """Check `triggered_by` and `watch`, and return the trigger mode. Raises DefinitionError."""
    mode = MODES.get(options.triggered_by)
    if mode is None:
        raise DefinitionError(f'{where}: `triggered_by` is "operators" or "source".')
    if options.watch is not None:
        if not inspect.iscoroutinefunction(options.watch):
            raise DefinitionError(f"{where}: write its watch as `async def`.")
        check_handler_signature(options.watch, where)
    return mode


def _list_filter_doubts(condition: Condition) -> tuple[str, ...]:
    """Return the reasons why the condition's event filters can never match."""
    return tuple(leaf.doubt for leaf in leaves_of(condition) if isinstance(leaf, ChainEvent) and leaf.doubt)


def _is_too_long(condition: Condition) -> bool:
    """Return True for a condition on results that the state machine cannot store, for which `add_gates` provides."""
    try:
        encode(condition)
    except TriggerError:
        return all(isinstance(leaf, ResultCompare) for leaf in leaves_of(condition))
    return False


def _encode(condition: Condition, where: str) -> bytes:
    try:
        return encode(condition)
    except TriggerError as error:
        raise TriggerError(f"{where}: {error.detail}", error.rule) from None


def _split_condition(when: Condition | Phase[bool] | When) -> tuple[Condition, When | None]:
    """Convert the `when` option to two values: the condition to store on-chain, and an optional function.

    If there is a function, it computes the real condition, and the stored condition is a placeholder.
    """
    if callable(when):
        return DynamicCondition(), when
    condition = to_condition(when)
    return (DynamicCondition(), FixedCondition(condition)) if needs_code(condition) else (condition, None)


def _check_when_option(when: When, mode: TriggerMode, where: str) -> None:
    try:
        read_signature(when).bind(None)
    except TypeError as error:
        raise DefinitionError(
            f"{where}: `when` is called with the context only: write `when=lambda ctx: …`."
        ) from error
    if (
        mode is TriggerMode.SOURCE
        and isinstance(when, FixedCondition)
        and not has_event_filters(when.condition)
    ):
        raise DefinitionError(
            f'{where}: only operators can check `call_returns_true`: remove `triggered_by="source"`.'
        )
    if mode is TriggerMode.SOURCE:
        raise DefinitionError(
            f"{where}: a function decides its condition or checks a filter for zero, and only operators can run "
            'that function: remove `triggered_by="source"`.'
        )
