"""The `Workflow` class, with which AVS developers write workflows: one decorated handler per phase."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal, TypedDict, TypeVar, Unpack, overload

from hourglass.errors import DefinitionError
from hourglass.workflow import abi
from hourglass.workflow.authored_phase import (
    FixedCondition,
    Handler,
    Phase,
    PhaseSettings,
    Watch,
    When,
    look_every_s,
)
from hourglass.workflow.compiling import compile_workflow
from hourglass.workflow.context import Context, TaskHandler
from hourglass.workflow.definition import Consumer, TriggerMode, WorkflowDefinition
from hourglass.workflow.feed_updates import UpdateRule
from hourglass.workflow.identifiers import Address, PhaseIndex, StakeWeight
from hourglass.workflow.phase_arguments import (
    Duration,
    avs_address,
    basis_points,
    consumers,
    hash_only,
    known_options,
    listed,
    operator_set_number,
    own_metadata,
    returned,
    seconds,
    takes_context,
    whole,
)
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.reducers import Reducer, Weighed, stake_weighted_median
from hourglass.workflow.series import Series, encode_continuous, series_of
from hourglass.workflow.start_rules import AutomaticStarts
from hourglass.workflow.streams import Latest, latest_of
from hourglass.workflow.trigger_conditions import Condition, DecidedByCode
from hourglass.workflow.trigger_encoding import encode, is_filtered
from hourglass.workflow.triggers import condition_of
from hourglass.workflow.value_codecs import INT, ValueType, value_type_of

T = TypeVar("T")
KEPT = ("all", "latest")
"""What a CONTINUOUS phase's result may hold of its values."""


class Shared(TypedDict, total=False):
    """Options of every phase. See `Workflow`."""

    avs: Address | str | None
    required_stake: int
    attempts: int
    on_failure: str | Phase[Any]
    stored: str
    deliver_to: Consumer | Address | str | Sequence[Consumer | Address | str] | None


class Common(Shared, total=False):
    """Options of every decorator. See `Workflow`."""

    after: Sequence[Phase[Any] | str]
    name: str | None


@dataclass(slots=True)
class Workflow(AutomaticStarts):
    """A workflow under construction. Phases are numbered in the order in which they are written.

    Every decorator takes:

    - `operator_set`: the number of the operator set, within the AVS, that works this phase;
    - `threshold`: the stake that must sign, as "66.67%" or in basis points (6667); CONTINUOUS and CONDITIONAL phases
      also take "none": any positive stake;
    - `timeout`: seconds, "1h30m" or a timedelta, from the phase's start to its deadline on the chain's clock;
    - `after`: the phases that must end first, as the decorated handlers or their names;
    - `avs`: another AVS's address, if its operator set works the phase;
    - `required_stake`: the least stake weight that the operator set must hold when the phase starts;
    - `attempts`: how often the phase may start, each time with its whole timeout;
    - `on_failure`: what follows then: "fail" the execution, "continue" without the phase's result, or the phase
      (itself or its name) that stands in for it;
    - `stored`: "bytes", or "hash" if no contract reads the result from the state machine: then that stores only the
      hash of a result beyond 32 bytes, for far less gas. Operators, later phases, programs and consumers get the bytes
      all the same. "hash" is the default with `deliver_to`;
    - `deliver_to`: the address of a contract that acts on the result, once for each execution; or a `Consumer`, which
      says how much gas it may use, and on which chain it is; or a list of them, one for each chain;
    - `name`: otherwise the handler's own.

    `timeout`: an overall limit for every execution, none unless given.

    Raises DefinitionError, at the decorator where it can be known there, else in `compile`.
    """

    name: str
    timeout: Duration = 0
    phases: list[Phase[Any]] = field(default_factory=list)
    task_handler: TaskHandler | None = None
    """Runs plain TaskMailbox tasks. Not part of the definition: the mailbox does not know workflows."""

    def task(self, handler: TaskHandler) -> TaskHandler:
        """Decorates the handler of the AVS's plain tasks: it must return the same bytes on every operator.

        Raises DefinitionError for a second handler, or one that is not `async def`.
        """
        if self.task_handler is not None:
            raise DefinitionError(f"workflow {self.name!r}: it already has a handler of plain tasks.")
        if not inspect.iscoroutinefunction(handler):
            raise DefinitionError(f"workflow {self.name!r}: write its task handler as `async def`.")
        self.task_handler = handler
        return handler

    def immediate(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        metadata: bytes = b"",
        **common: Unpack[Common],
    ) -> Callable[[Handler[T]], Phase[T]]:
        """A phase with a deterministic handler: honest operators compute and sign the same bytes."""

        def decorate(handler: Handler[T]) -> Phase[T]:
            made = _phase(PhaseType.IMMEDIATE, handler, operator_set, threshold, timeout, common)
            return self._add(replace(made, metadata=own_metadata(metadata, f"phase {made.name!r}")))

        return decorate

    def coordination(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        reduce: Reducer[T],
        **common: Unpack[Common],
    ) -> Callable[[Handler[T]], Phase[T]]:
        """A phase whose handler makes an observation: operators agree on `reduce` of a quorum's observations."""
        _check_reducer(reduce)

        def decorate(handler: Handler[T]) -> Phase[T]:
            made = _phase(PhaseType.COORDINATION, handler, operator_set, threshold, timeout, common)
            return self._add(replace(made, reducer=reduce, metadata=abi.encode(["string"], [reduce.name])))

        return decorate

    @overload
    def continuous(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        interval: Duration,
        updates: int = 0,
        keep: Literal["all"] = "all",
        **common: Unpack[Common],
    ) -> Callable[[Handler[int]], Phase[Series[int]]]: ...

    @overload
    def continuous(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        interval: Duration,
        updates: int = 0,
        reduce: Reducer[T],
        keep: Literal["all"] = "all",
        **common: Unpack[Common],
    ) -> Callable[[Handler[T]], Phase[Series[T]]]: ...

    @overload
    def continuous(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        interval: Duration,
        keep: Literal["latest"],
        deliver_when: UpdateRule | None = None,
        **common: Unpack[Common],
    ) -> Callable[[Handler[int]], Phase[Latest[int]]]: ...

    @overload
    def continuous(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        interval: Duration,
        reduce: Reducer[T],
        keep: Literal["latest"],
        deliver_when: UpdateRule | None = None,
        **common: Unpack[Common],
    ) -> Callable[[Handler[T]], Phase[Latest[T]]]: ...

    def continuous(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        interval: Duration,
        updates: int = 0,
        reduce: Reducer[Any] = stake_weighted_median,
        keep: str = "all",
        deliver_when: UpdateRule | None = None,
        **common: Unpack[Common],
    ) -> Callable[[Handler[Any]], Phase[Any]]:
        """A phase that observes repeatedly: `updates` ticks, the first at once, the others each `interval`.

        At each tick operators agree as in a COORDINATION phase; the result is the series. `updates=0`: until the
        timeout. A handler that raises `EarlyStop(value)` asks to end the series with this tick. The default of `reduce`
        is the stake-weighted median.

        `keep="latest"` makes it a stream: it has as many ticks as the timeout holds, also one each second for a day.
        Programs and contracts take each value while it is new; the result is a `Latest`, with the last one only.
        Its `deliver_to` names feeds (`StreamFeed`), which get a value as `deliver_when` says:
        `moved_by("0.5%", or_older_than="1h")`.
        """
        _check_reducer(reduce)

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            made = _phase(PhaseType.CONTINUOUS, handler, operator_set, threshold, timeout, common)
            where, keeps_latest = f"phase {made.name!r}", keep == "latest"
            if keep not in KEPT:
                raise DefinitionError(f'{where}: `keep` is "all" or "latest".')
            if keeps_latest:
                _check_stream(made, deliver_when)
            elif deliver_when is not None:
                raise DefinitionError(f'{where}: `deliver_when` is for phases with keep="latest".')
            interval_s = seconds(interval, where, "its interval")
            try:
                metadata = encode_continuous(interval_s, updates, reduce.name, keeps_latest, deliver_when)
            except ValueError as error:
                detail = f"{where}: its interval or updates are out of range: {error}."
                raise DefinitionError(detail, "ContinuousMetadataMalformed") from error
            result_type: ValueType[Any] = (latest_of if keeps_latest else series_of)(made.value_type)
            return self._add(replace(made, reducer=reduce, result_type=result_type, metadata=metadata))

        return decorate

    def conditional(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        when: "Condition | Phase[bool] | When",
        triggered_by: str = "operators",
        watch: Watch | None = None,
        look_every: Duration | None = None,
        skip_if_unmet: bool = False,
        metadata: bytes = b"",
        **common: Unpack[Common],
    ) -> Callable[[Handler[T]], Phase[T]]:
        """A phase whose deterministic handler runs once the condition `when` holds: a condition, or a phase in `after`
        that returned True.

        `triggered_by="operators"`: each operator watches the condition and signs only if it holds. The value to compare
        comes from `watch`, an async function of the Context that returns the value (or a MULTI_SIG's approvals), else
        from the result of the first phase in `after`. Operators check every `look_every`, such as "5s" or a timedelta,
        by default every 2 to 15 s. `triggered_by="source"`: an authorised source calls `trigger` on the contract, which
        checks its data. With `skip_if_unmet` the workflow goes on without the phase if the condition does not hold by
        the deadline.

        `when` may also be a deterministic function of the Context, plain or async, that returns the condition, so that
        each execution has its own: `when=lambda ctx: at_time(ctx.result(proposal))`. It needs
        `triggered_by="operators"`.
        """
        modes = {"operators": TriggerMode.OPERATORS, "source": TriggerMode.SOURCE}

        def decorate(handler: Handler[T]) -> Phase[T]:
            made = _phase(PhaseType.CONDITIONAL, handler, operator_set, threshold, timeout, common)
            where, mode = f"phase {made.name!r}", modes.get(triggered_by)
            if mode is None:
                raise DefinitionError(f'{where}: `triggered_by` is "operators" or "source".')
            if watch is not None:
                if not inspect.iscoroutinefunction(watch):
                    raise DefinitionError(f"{where}: write its watch as `async def`.")
                takes_context(watch, where)
            condition, in_code = _defined(when)
            if in_code is not None:
                _check_when(in_code, mode, where)
            gated = replace(
                made,
                metadata=own_metadata(metadata, where),
                watch=watch,
                trigger_condition=encode(condition),
                when=in_code,
                trigger_mode=mode,
                skip_if_unmet=skip_if_unmet,
                look_every_s=look_every_s(look_every, mode, made.settings.timeout_s, where),
            )
            return self._add(gated)

        return decorate

    def aggregation(
        self,
        *,
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        metadata: bytes = b"",
        **common: Unpack[Common],
    ) -> Callable[[Handler[T]], Phase[T]]:
        """A phase whose deterministic handler combines the results of the phases in `after`."""

        def decorate(handler: Handler[T]) -> Phase[T]:
            made = _phase(PhaseType.AGGREGATION, handler, operator_set, threshold, timeout, common)
            if not made.settings.after:
                raise DefinitionError(f"phase {made.name!r}: an AGGREGATION phase needs phases in `after`.")
            return self._add(replace(made, metadata=own_metadata(metadata, f"phase {made.name!r}")))

        return decorate

    def combine(
        self,
        name: str,
        *,
        of: Sequence[Phase[T]],
        reduce: Reducer[T],
        operator_set: int,
        threshold: str | int,
        timeout: Duration,
        **shared: Unpack[Shared],
    ) -> Phase[T]:
        """An AGGREGATION phase without a handler: applies `reduce` to the results of the phases `of`, each with weight
        1.

        Phases without a result are left out; if none has one, the handler fails.
        """
        _check_reducer(reduce)
        phases = listed(of, f"phase {name!r}", "of")

        async def combined(ctx: Context) -> T:
            found = [ctx.result(one) for one in phases if ctx.has_result(one)]
            return reduce.reduce([Weighed(value, StakeWeight(1)) for value in found])

        if not phases or any(not isinstance(one, Phase) for one in phases):
            raise DefinitionError(f"phase {name!r}: `of` must list the phases whose results it combines.")
        if any(one.result_type != phases[0].result_type for one in phases):
            raise DefinitionError(f"phase {name!r}: the phases in `of` have results of different types.")
        combined.__annotations__["return"] = phases[0].result_type.python_type
        made: Phase[T] = _phase(
            PhaseType.AGGREGATION,
            combined,
            operator_set,
            threshold,
            timeout,
            Common(name=name, after=phases, **shared),
            phases[0].result_type,
        )
        return self._add(replace(made, reducer=reduce, metadata=abi.encode(["string"], [reduce.name])))

    def with_operator_sets(self, sets: Mapping[int, int], avs: Address | str | None = None) -> "Workflow":
        """The same workflow for other operator sets: with `{1: 11}`, set 11 replaces set 1.

        Call it below the last phase. The name stays the same, so registering it creates the workflow's next version.
        `avs`: the AVS of these sets, by default the state machine's own. Raises DefinitionError for a set that no phase
        uses.
        """
        where = f"workflow {self.name!r}"
        owner = avs_address(avs, where)
        new = {old: operator_set_number(number, where) for old, number in sets.items()}
        known = {phase.settings.operator_set for phase in self.phases if phase.settings.avs == owner}
        if unknown := [old for old in new if old not in known]:
            raise DefinitionError(f"{where}: no phase uses operator set {unknown[0]}.")
        copies: dict[object, Phase[Any]] = {}

        def copied(other: Any) -> Any:
            """Phases refer to phases of their own workflow, by name or as objects."""
            return copies.get(other, other) if isinstance(other, Phase) else other

        for phase in self.phases:
            settings = phase.settings
            number = settings.operator_set
            moved = replace(
                settings,
                operator_set=new.get(number, number) if settings.avs == owner else number,
                after=tuple(map(copied, settings.after)),
                on_failure=copied(settings.on_failure),
            )
            copies[phase] = replace(phase, settings=moved)
        return Workflow(
            self.name,
            self.timeout,
            list(copies.values()),
            self.task_handler,
            schedules=list(self.schedules),
            awaited=list(self.awaited),
            awaited_results=list(self.awaited_results),
        )

    @property
    def has_only_tasks(self) -> bool:
        """Whether it only handles plain tasks, and so has no definition."""
        return self.task_handler is not None and not self.phases

    def compile(self) -> WorkflowDefinition:
        """The definition for the contract. Raises DefinitionError if it can never run."""
        if self.has_only_tasks:
            raise DefinitionError(
                f"workflow {self.name!r} has only a handler of plain tasks and no phase: agents serve "
                "it without registration, and it can't be executed."
            )
        return compile_workflow(self.name, seconds(self.timeout, "the workflow", "its timeout"), self.phases)

    def _add(self, phase: Phase[T]) -> Phase[T]:
        if any(phase.name == other.name for other in self.phases):
            raise DefinitionError(f"phase {phase.name!r}: another phase has this name.")
        numbered = replace(phase, index=PhaseIndex(len(self.phases)), workflow=self.name)
        self.phases.append(numbered)
        return numbered


def _phase(
    phase_type: PhaseType,
    handler: Handler[T],
    operator_set: int,
    threshold: str | int,
    timeout: Duration,
    common: Common,
    value_type: ValueType[T] | None = None,
) -> Phase[T]:
    given = common.get("name")
    name = given if given is not None else getattr(handler, "__name__", "")
    where = f"phase {name!r}"
    known_options(common, Common.__annotations__, where)
    if not inspect.iscoroutinefunction(handler):
        raise DefinitionError(f"{where}: write its handler as `async def`.")
    takes_context(handler, where)
    kind = value_type or value_type_of(returned(handler, where), f"the handler of {where}")
    own, elsewhere = consumers(common.get("deliver_to"), where)
    settings = PhaseSettings(
        operator_set=operator_set_number(operator_set, where),
        threshold=basis_points(threshold, where),
        timeout_s=seconds(timeout, where, "its timeout"),
        after=listed(common.get("after", ()), where, "after"),
        avs=avs_address(common.get("avs"), where),
        required_stake=whole(common.get("required_stake", 0), where, "required stake"),
        attempts=whole(common.get("attempts", 1), where, "attempts"),
        on_failure=common.get("on_failure", "fail"),
        # A consumer gets the bytes with the call, and need not read them from storage.
        hash_only=hash_only(common.get("stored", "hash" if own or elsewhere else "bytes"), where),
        consumer=own,
        remote_consumers=elsewhere,
    )
    return Phase(
        name=name,
        index=PhaseIndex(0),
        phase_type=phase_type,
        handler=handler,
        value_type=kind,
        result_type=kind,
        settings=settings,
    )


def _defined(when: Condition | Phase[bool] | When) -> tuple[Condition, When | None]:
    """The condition in the definition, and the function that gives the real one if the definition can't hold it."""
    if callable(when):
        return DecidedByCode(), when
    condition = condition_of(when)
    return (DecidedByCode(), FixedCondition(condition)) if is_filtered(condition) else (condition, None)


def _check_when(when: When, mode: TriggerMode, where: str) -> None:
    try:
        inspect.signature(when).bind(None)
    except TypeError as error:
        raise DefinitionError(
            f"{where}: `when` is called with the context only: write `when=lambda ctx: …`."
        ) from error
    if mode is TriggerMode.SOURCE:
        raise DefinitionError(
            f"{where}: a function decides its condition, which operators call and a source can't: leave out "
            '`triggered_by="source"`.'
        )


def _check_stream(phase: Phase[Any], deliver_when: object) -> None:
    where, settings = f"phase {phase.name!r}", phase.settings
    if settings.after:
        raise DefinitionError(
            f'{where}: a phase with keep="latest" can\'t wait for others, since its values prove themselves by the '
            "payload alone: leave out `after`."
        )
    if deliver_when is None and not settings.consumer and not settings.remote_consumers:
        return
    if not isinstance(deliver_when, UpdateRule):
        raise DefinitionError(
            f"{where}: say when its feeds get a value, since each costs gas: "
            '`deliver_when=moved_by("0.5%", or_older_than="1h")`.'
        )
    if phase.value_type != INT:
        raise DefinitionError(f"{where}: a feed takes prices: have the handler return an int.")


def _check_reducer(rule: object) -> None:
    if not isinstance(rule, Reducer):
        raise DefinitionError("`reduce` is not a Reducer: decorate your function with @reducer(name).")
