"""The `Workflow` class, whose decorators turn async handlers into the phases of a workflow."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Any, Literal, Protocol, TypedDict, TypeVar, Unpack, get_args, get_origin, overload

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.action_streams import (
    OVERLAP_S,
    RESTART_EVERY,
    build_action_stream,
    check_starts,
)
from hourglass.workflow.authoring.alarm_options import (
    ACTION_TIMEOUT,
    WATCH_TIMEOUT,
    check_alarm_interval,
    check_alarm_stream,
    default_alarm_reducer,
    parse_max_backoff,
    phases_passed_to_found,
)
from hourglass.workflow.authoring.authored_phase import (
    FixedCondition,
    Handler,
    Phase,
    PhaseSettings,
    Watch,
    When,
    checkable,
    parse_check_interval,
)
from hourglass.workflow.authoring.compiling import compile_workflow
from hourglass.workflow.authoring.start_rules import AutomaticStarts
from hourglass.workflow.authoring.tolerance_option import ToleranceOption, compile_tolerance
from hourglass.workflow.authoring.triggers import to_condition
from hourglass.workflow.authoring.update_rule_option import check_room_for_keys, compile_update_rules
from hourglass.workflow.conditions.trigger_conditions import (
    ChainEvent,
    Condition,
    DynamicCondition,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import encode, has_event_filters, needs_code
from hourglass.workflow.definition import Consumer, TriggerMode, WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.calls import Call, Contract
from hourglass.workflow.encoding.value_codecs import BYTES, INT, ValueType, value_type_of
from hourglass.workflow.handler.context import Context, TaskHandler
from hourglass.workflow.handler.declarations import parse_chains, parse_hosts, parse_secret_names
from hourglass.workflow.handler.permissions import Permissions
from hourglass.workflow.identifiers import Address, PhaseIndex, StakeWeight
from hourglass.workflow.phase_arguments import (
    Duration,
    check_handler_signature,
    check_option_names,
    parse_avs_address,
    parse_consumers,
    parse_operator_set_number,
    parse_required_stake,
    parse_seconds,
    parse_stored_option,
    parse_threshold,
    require_int,
    require_metadata_bytes,
    require_phase_list,
    return_annotation,
)
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.reducers.basic import Reducer, Weighed, stake_weighted_median
from hourglass.workflow.reducers.fields import require_fit
from hourglass.workflow.reducers.tolerance import with_tolerance
from hourglass.workflow.schedules.terms import Overlap, build_schedule
from hourglass.workflow.streams.actions import ACTION, Action, calls_codec_of
from hourglass.workflow.streams.alarms import Found, found_codec
from hourglass.workflow.streams.decimals import decimals_marker, scaled_annotation
from hourglass.workflow.streams.feed_updates import UpdateRule
from hourglass.workflow.streams.keyed.keys import MAX_KEYS
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.keyed.tree import MerkleRoot
from hourglass.workflow.streams.latest import Latest, StreamFormat, stream_result_codec
from hourglass.workflow.streams.observation_limits import encode_coordination
from hourglass.workflow.streams.series import Series, encode_continuous_metadata, series_codec
from hourglass.workflow.streams.tick_depth import SUGGESTED_DEPTH, allows_depth, with_depth
from hourglass.workflow.streams.update_rule_markers import details_marker

T = TypeVar("T")
KEEP_MODES = ("all", "latest")
"""The valid values of a CONTINUOUS phase's `keep` option."""


class PhaseKeywords(TypedDict, total=False):
    """Keyword options accepted by every phase, including `Workflow.combine`. See `Workflow` for their meaning."""

    avs: Address | str | None
    required_stake: int | str
    attempts: int
    on_failure: str | Phase[Any]
    stored: str
    deliver_to: Consumer | Contract | Address | str | Sequence[Consumer | Contract | Address | str] | None


class DecoratorKeywords(PhaseKeywords, total=False):
    """Keyword options accepted by every phase decorator. See `Workflow` for their meaning."""

    after: Sequence[Phase[Any] | str]
    name: str | None
    decimals: int | None


class ResultDecorator(Protocol):
    """The decorator for a phase whose result is its handler's value. A `Decimal` becomes an integer."""

    @overload
    def __call__(self, handler: Handler[Decimal], /) -> Phase[int]: ...

    @overload
    def __call__(self, handler: Handler[T], /) -> Phase[T]: ...


class StreamDecorator(Protocol):
    """The decorator for a stream with the default reducer. The handler returns one integer, or one for each key."""

    @overload
    def __call__(self, handler: Handler[int | Decimal], /) -> Phase[Latest[int]]: ...

    @overload
    def __call__(
        self, handler: Handler[dict[str, int] | dict[str, Decimal]], /
    ) -> Phase[Latest[MerkleRoot]]: ...


@dataclass(slots=True)
class Workflow(AutomaticStarts):
    """A workflow: a named graph of phases, each executed by an operator set and certified by a stake quorum.

    Add phases with the decorators. Phases are numbered in the order in which they are defined. A handler is an async
    function that takes a `Context` and is annotated to return `int`, `bool`, `str`, `bytes`, `list[int]`, `list[str]`,
    `list[bytes]`, a frozen dataclass or a list of dataclasses. A deterministic handler may also return `Call | None`
    or `list[Call]`, for the forwarder in its `deliver_to`. Invalid options raise `DefinitionError`, either at the
    decorator or in `compile`.

    Every phase decorator accepts these options:

    - `operator_set`: the number of the AVS's operator set that executes the phase. Defaults to the workflow's.
    - `threshold`: the share of stake that must sign, as "66.67%" or in basis points (6667). CONTINUOUS and
      CONDITIONAL phases also accept "none", which means any positive stake. Defaults to the workflow's.
    - `timeout` (required): the block time from the phase's start to its deadline, as seconds, a string such as "1h30m",
      or a timedelta. Only a stream with `until=True` and a phase with `when=found(…)` have a default.
    - `after`: the phases that must end before this phase starts, as `Phase` objects or names.
    - `avs`: the address of the AVS that owns the operator set. Defaults to the state machine's AVS.
    - `required_stake`: the minimum total stake weight that the operator set must have when the phase starts, as
      "100 ether" or an integer. Defaults to the workflow's.
    - `attempts`: the maximum number of attempts, each with the full timeout. Defaults to 1.
    - `on_failure`: what happens when the last attempt fails. "fail" (the default) fails the execution, "continue"
      continues without a result, and a phase or phase name starts that phase as a fallback.
    - `stored`: "bytes" or "hash". With "hash", the state machine stores only the hash of a result longer than 32 bytes,
      which saves gas, but contracts cannot read the result from it. Operators, later phases, clients and consumers
      still receive the full result. Defaults to "hash" with `deliver_to`, and otherwise to "bytes".
    - `deliver_to`: the consumer contract to call with the result, once per execution. Pass an address, a `Consumer` to
      set the gas limit or destination chain, or a list with one entry per chain.
    - `name`: the phase's name. Defaults to the handler's name.
    - `decimals`: the number of decimals of a price, which guarded feeds check. The handler then returns a `Decimal`, or
      `dict[str, Decimal]` in a stream. Operators sign it as an integer, rounded half to even. Reducers, later phases
      and clients get that integer, which `Phase.to_decimal` converts back. Write distances as `Decimal`s.

    Attributes:
        name: The workflow's name, 1 to 64 bytes. Registering a new definition under the same name creates a new
            version.
        timeout: The time limit for a whole execution. The default, 0, sets no limit.
        phases: The phases, in definition order.
        hosts: The hosts that handlers may reach through `ctx.http`, as "api.example.com" or "api.example.com:8443".
        secrets: The names of the secrets that handlers use. Each operator supplies its own values.
        chains: The IDs of the chains that handlers read through `ctx.chain.on`. Operators supply the endpoints.
        operator_set: The operator set of each phase that states none.
        threshold: The threshold of each phase that states none.
        required_stake: The required stake of each phase that states none. The default, 0, accepts any stake.

    Example:
        ```python
        from hourglass import Context, Workflow, stake_weighted_median

        oracle = Workflow("oracle", operator_set=1, threshold="67%")


        @oracle.coordination(timeout="1m", reduce=stake_weighted_median)
        async def price(ctx: Context) -> int:
            return await fetch_price(ctx.payload.decode())


        @oracle.immediate(timeout="1m", after=[price])
        async def is_high(ctx: Context) -> bool:
            return ctx.result(price) > 5_000
        ```
    """

    name: str
    timeout: Duration = 0
    phases: list[Phase[Any]] = field(default_factory=list)
    task_handler: TaskHandler | None = None
    """The handler for TaskMailbox tasks, set by `task`. It is not part of the on-chain definition."""
    hosts: Sequence[str] = field(default=(), kw_only=True)
    secrets: Sequence[str] = field(default=(), kw_only=True)
    chains: Sequence[int] = field(default=(), kw_only=True)
    operator_set: int | None = field(default=None, kw_only=True)
    threshold: str | int | None = field(default=None, kw_only=True)
    required_stake: int | str = field(default=0, kw_only=True)

    def __post_init__(self) -> None:
        where = f"workflow {self.name!r}"
        if self.operator_set is not None:
            parse_operator_set_number(self.operator_set, where)
        if self.threshold is not None:
            parse_threshold(self.threshold, where)
        parse_required_stake(self.required_stake, where)
        self.chains = parse_chains(self.chains, where)
        self.hosts = parse_hosts(self.hosts, where)
        self.secrets = parse_secret_names(self.secrets, where)

    def task(self, handler: TaskHandler) -> TaskHandler:
        """Register the decorated function as the handler for the AVS's TaskMailbox tasks.

        Args:
            handler: An async function that takes a `TaskContext` and returns the same bytes on every operator.

        Returns:
            The handler, unchanged.

        Raises:
            DefinitionError: The workflow already has a task handler, or the handler is not `async def`.

        Example:
            ```python
            @workflow.task
            async def digest(task: TaskContext) -> bytes:
                return hashlib.sha256(task.payload).digest()
            ```
        """
        if self.task_handler is not None:
            raise DefinitionError(f"workflow {self.name!r}: it already has a handler for TaskMailbox tasks.")
        if not inspect.iscoroutinefunction(handler):
            raise DefinitionError(f"workflow {self.name!r}: write its task handler as `async def`.")
        self.task_handler = handler
        return handler

    def immediate(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration,
        metadata: bytes = b"",
        **common: Unpack[DecoratorKeywords],
    ) -> ResultDecorator:
        """Add an IMMEDIATE phase, in which every operator runs a deterministic handler and signs the result.

        Args:
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%". Defaults to the workflow's.
            timeout: The time limit of each attempt, such as "1m".
            metadata: Up to 1,024 bytes to store in the phase's on-chain definition.
            **common: The other phase options listed under `Workflow`.

        Returns:
            A decorator that adds the handler to the workflow and returns its `Phase`.

        Raises:
            DefinitionError: An option or the handler's signature is invalid.

        Example:
            ```python
            @workflow.immediate(operator_set=1, threshold="67%", timeout="1m")
            async def digest(ctx: Context) -> bytes:
                return hashlib.sha256(ctx.payload).digest()
            ```
        """

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            base_phase = _build_phase(
                self, PhaseType.IMMEDIATE, handler, operator_set, threshold, timeout, common
            )
            return self._add_phase(
                replace(base_phase, metadata=require_metadata_bytes(metadata, f"phase {base_phase.name!r}"))
            )

        return decorate

    def coordination(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration,
        reduce: Reducer[T],
        large_observations: bool | None = None,
        tolerance: ToleranceOption | None = None,
        **common: Unpack[DecoratorKeywords],
    ) -> Callable[[Handler[T | Decimal]], Phase[T]]:
        """Add a COORDINATION phase, in which operators make their own observations and agree on one value.

        The handler may be nondeterministic. For example, it may call an external API. The leading aggregator collects
        observations until a quorum of the stake has responded. Each operator then applies `reduce` to these
        observations and signs the outcome.

        Args:
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%". Defaults to the workflow's.
            timeout: The time limit of each attempt, such as "1m".
            reduce: The reducer that combines the observations into the result.
            large_observations: Allow observations above 896 bytes: 16,384 with up to 63 operators, and at least 8,192
                with up to 126. Defaults to True if the handler returns dataclasses.
            tolerance: An operator signs only a result this near its own observation, so forging a result takes the
                whole threshold. Write a share such as "1%", a distance such as 5, the greater of both as `("1%", 5)`,
                or "exact". A list is compared item by item. For a dataclass, pass a dict by field name: omitted
                fields must be equal, and "any" exempts a field. By default, an operator signs any reduced value.
            **common: The other phase options listed under `Workflow`.

        Returns:
            A decorator that adds the handler to the workflow and returns its `Phase`.

        Raises:
            DefinitionError: An option or the handler's signature is invalid.

        Example:
            ```python
            @workflow.coordination(operator_set=1, threshold="67%", timeout="1m", reduce=stake_weighted_median)
            async def price(ctx: Context) -> int:
                return await fetch_price("ETH/USD")
            ```
        """
        _check_reducer(reduce)

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            base_phase = _build_phase(
                self, PhaseType.COORDINATION, handler, operator_set, threshold, timeout, common
            )
            has_structs = bool(base_phase.value_type.structs)
            is_large = has_structs if large_observations is None else large_observations
            compiled = compile_tolerance(tolerance, base_phase, reduce)
            name = decimals_marker(base_phase.decimals) + reduce.name
            metadata = encode_coordination(with_tolerance(name, compiled), is_large)
            return self._add_phase(replace(base_phase, reducer=reduce, tolerance=compiled, metadata=metadata))

        return decorate

    @overload
    def continuous(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration,
        interval: Duration,
        updates: int = 0,
        keep: Literal["all"] = "all",
        tolerance: ToleranceOption | None = None,
        depth: int = 0,
        **common: Unpack[DecoratorKeywords],
    ) -> Callable[[Handler[int | Decimal]], Phase[Series[int]]]: ...

    @overload
    def continuous(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration,
        interval: Duration,
        updates: int = 0,
        reduce: Reducer[T],
        keep: Literal["all"] = "all",
        tolerance: ToleranceOption | None = None,
        depth: int = 0,
        **common: Unpack[DecoratorKeywords],
    ) -> Callable[[Handler[T | Decimal]], Phase[Series[T]]]: ...

    @overload
    def continuous(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration,
        interval: Duration,
        keep: Literal["latest"],
        deliver_when: UpdateRule | Sequence[UpdateRule] | None = None,
        sign_definition: bool = False,
        max_keys: int | None = None,
        tolerance: ToleranceOption | None = None,
        **common: Unpack[DecoratorKeywords],
    ) -> StreamDecorator: ...

    @overload
    def continuous(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration,
        interval: Duration,
        reduce: Reducer[T],
        keep: Literal["latest"],
        deliver_when: UpdateRule | Sequence[UpdateRule] | None = None,
        sign_definition: bool = False,
        tolerance: ToleranceOption | None = None,
        **common: Unpack[DecoratorKeywords],
    ) -> Callable[[Handler[T | Decimal]], Phase[Latest[T]]]: ...

    @overload
    def continuous(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration = WATCH_TIMEOUT,
        interval: Duration,
        until: Literal[True],
        reduce: Reducer[Any] = stake_weighted_median,
        keep: Literal["latest"] = "latest",
        max_backoff: Duration | None = None,
        sign_definition: bool = False,
        tolerance: ToleranceOption | None = None,
        depth: int = 0,
        **common: Unpack[DecoratorKeywords],
    ) -> Callable[[Handler[T]], Phase[Found[T]]]: ...

    def continuous(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration | None = None,
        interval: Duration,
        updates: int = 0,
        reduce: Reducer[Any] = stake_weighted_median,
        keep: str = "all",
        until: bool = False,
        max_backoff: Duration | None = None,
        deliver_when: UpdateRule | Sequence[UpdateRule] | None = None,
        sign_definition: bool = False,
        max_keys: int | None = None,
        tolerance: ToleranceOption | None = None,
        depth: int = 0,
        **common: Unpack[DecoratorKeywords],
    ) -> Callable[[Handler[Any]], Phase[Any]]:
        """Add a CONTINUOUS phase, in which operators observe and agree on a value at a fixed interval.

        Each repetition is a tick, and is decided like a COORDINATION phase. The first tick is due when the phase
        starts. The handler can raise `EarlyStop` to end a series early.

        A stream whose handler returns `dict[str, int]` is a keyed stream: one certificate per tick covers up to 2,000
        values. Its result holds the last tick's Merkle root.

        A stream with `until=True` watches off-chain, and ends at an alarm: the first certified value other than False,
        0, or an empty string or list. Its result is a `Found`. Act on the alarm in a phase with `when=found(…)`.

        Args:
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%", or "none" for any positive stake. Defaults to
                the workflow's.
            timeout: The time limit of each attempt. All ticks must fit within it. Required, except with `until`,
                which defaults to one day.
            interval: The time between ticks, such as "30s".
            updates: The number of ticks, at most 168. The default, 0, ticks until the timeout. Must be 0 for a stream.
            reduce: The reducer that combines each tick's observations. With `until`, the default applies only to
                integers: lists use `common_items("1/2")`, and other values `majority`.
            keep: With "all", the result is a `Series` of every certified value. With "latest", the phase is a stream:
                it is not limited to 168 ticks, clients and contracts can use each value immediately, and the result is
                a `Latest`. A stream cannot have `after`. `until` implies "latest".
            until: End the stream at an alarm. The threshold and reducer must withstand a third of the stake.
            max_backoff: With `until`, an alarm that never cleared ends the next execution after one minute, the one
                after that after two, and so on up to this limit. Defaults to one hour.
            deliver_when: When to update the feeds in a stream's `deliver_to`. See `moved_by`. A keyed stream also takes
                a list of rules, each with its own keys.
            sign_definition: Sign the workflow's definition hash with each value of a stream, so that a feed can check
                which release produced the value. Feeds with a trust policy need this; a plain `StreamFeed` rejects
                such values. A keyed stream always signs the hash.
            max_keys: The most keys that a keyed stream's handler returns. `hourglass workflow validate` checks that
                this many keys fit the operator set, and operators refuse a tick with more.
            tolerance: As in `coordination`, for each tick. An operator also signs an early stop or an alarm only if
                it observed one, and the reverse. A tick of a keyed stream instead has only the keys that a quorum
                observed within the tolerance of their value.
            depth: Make all operators read the same block in a tick: the one that was the latest this many block times
                before the tick was due, up to 16. A depth of 3 tolerates endpoints that lag by two blocks, and delays
                each value by 36 s on Ethereum. With the default, 0, each operator reads its own head block.
                A stream can have a depth only with `until`.
            **common: The other phase options listed under `Workflow`.

        Returns:
            A decorator that adds the handler to the workflow and returns its `Phase`.

        Raises:
            DefinitionError: An option or the handler's signature is invalid.

        Example:
            ```python
            @workflow.continuous(operator_set=1, threshold="67%", timeout="10m", interval="1m", updates=5)
            async def prices(ctx: Context) -> int:
                return await fetch_price("ETH/USD")
            ```
        """
        _check_reducer(reduce)
        if until:
            timeout = WATCH_TIMEOUT if timeout is None else timeout
            common.setdefault("stored", "hash")

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            keeps_latest = keep == "latest" or bool(until)
            base_phase = _build_phase(
                self,
                PhaseType.CONTINUOUS,
                handler,
                operator_set,
                threshold,
                timeout,
                common,
                allows_keys=keeps_latest,
            )
            where, is_keyed = f"phase {base_phase.name!r}", base_phase.value_type is KEYED
            if keep not in KEEP_MODES:
                raise DefinitionError(f'{where}: `keep` is "all" or "latest".')
            _check_until_options(until, max_backoff, deliver_when, where)
            if depth and not allows_depth(keeps_latest, bool(until)):
                raise DefinitionError(
                    f"{where}: a stream without `until` cannot have a `depth`, because its values would be older than "
                    "their signed time. Remove `depth`."
                )
            reducer = reduce
            if until:
                if reduce is stake_weighted_median:
                    reducer = default_alarm_reducer(base_phase.value_type)
                check_alarm_stream(base_phase, reducer)
            update_rule = compile_update_rules(deliver_when, base_phase.decimals, where)
            if keeps_latest:
                _check_stream(base_phase, update_rule)
            elif deliver_when is not None or sign_definition:
                option = "sign_definition" if sign_definition else "deliver_when"
                raise DefinitionError(f'{where}: `{option}` is for phases with keep="latest".')
            _check_keyed_options(is_keyed, reducer, max_keys, where)
            compiled = compile_tolerance(tolerance, base_phase, reducer)
            format = StreamFormat.WITH_DEFINITION if sign_definition else StreamFormat.PLAIN
            interval_s = parse_seconds(interval, where, "its interval")
            if until:
                check_alarm_interval(base_phase, interval_s)
            markers = decimals_marker(base_phase.decimals) + details_marker(update_rule)
            try:
                metadata = encode_continuous_metadata(
                    interval_s,
                    updates,
                    with_tolerance(with_depth(markers + reducer.name, depth, where), compiled),
                    keeps_latest,
                    update_rule,
                    format=StreamFormat.KEYED if is_keyed else format,
                    max_keys=max_keys or 0,
                    until=until,
                    max_backoff_s=parse_max_backoff(max_backoff, where),
                )
            except ValueError as error:
                detail = f"{where}: its interval or updates are out of range: {error}."
                raise DefinitionError(detail, "ContinuousMetadataMalformed") from error
            check_room_for_keys(update_rule, metadata, where)
            codec = found_codec if until else stream_result_codec if keeps_latest else series_codec
            result_type: ValueType[Any] = codec(BYTES if is_keyed else base_phase.value_type)
            return self._add_phase(
                replace(
                    base_phase,
                    reducer=reducer,
                    tolerance=compiled,
                    result_type=result_type,
                    metadata=metadata,
                )
            )

        return decorate

    def watch(
        self,
        *,
        every: Duration,
        deliver_to: Consumer | Contract | Address | str,
        depth: int = SUGGESTED_DEPTH,
        restart_every: Duration = RESTART_EVERY,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        avs: Address | str | None = None,
        required_stake: int | str | None = None,
        name: str | None = None,
    ) -> Callable[[Handler[Call | list[Call] | None]], Phase[Latest[Action]]]:
        """Add a keeper: a stream that checks the chain off-chain, and has a forwarder make the calls that it returns.

        The handler returns a `Call`, a list of calls or None. It must be deterministic, because an operator signs only
        the calls that it computed itself. Each action takes one transaction, and the stream continues. The forwarder
        rejects a tick whose block lacks the previous action, so one need acts once. This method also adds the schedule
        that keeps the stream running.

        Args:
            every: The longest time between checks, such as "1m". A new execution adds checks, so the handler must
                find the need in the chain's state.
            deliver_to: The forwarder's address. Pass a `Consumer` to set its chain, or the gas that the calls get.
            depth: All operators read the block that was the latest this many block times before the check, from 1 to
                16. The default tolerates endpoints that lag by two blocks, and reads 36 s old state on Ethereum.
            restart_every: The time after which a new execution takes over, with the latest operator table.
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%". Defaults to the workflow's.
            avs: The AVS that owns the operator set. Defaults to the state machine's AVS.
            required_stake: The least total stake of the operator set. Defaults to the workflow's.
            name: The phase's name. Defaults to the handler's name.

        Returns:
            A decorator that adds the handler to the workflow and returns its `Phase`.

        Raises:
            DefinitionError: An option or the handler's signature is invalid.

        Example:
            ```python
            @workflow.watch(every="1m", deliver_to=contract_address("Forwarder"))
            async def upkeep(ctx: Context) -> Call | None:
                needed, data = await ctx.chain.read(target.checkUpkeep(b""))
                return target.performUpkeep(data) if needed else None
            ```
        """
        stake = self.required_stake if required_stake is None else required_stake
        common = DecoratorKeywords(deliver_to=deliver_to, avs=avs, required_stake=stake, name=name)

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            where = f"phase {name or getattr(handler, '__name__', '')!r}"
            timeout_s = parse_seconds(restart_every, where, "`restart_every`") + OVERLAP_S
            base_phase = _build_phase(
                self, PhaseType.CONTINUOUS, handler, operator_set, threshold, timeout_s, common, ACTION
            )
            if calls_codec_of(return_annotation(handler, where)) is None:
                raise DefinitionError(
                    f"{where}: declare that its handler returns `Call | None` or `list[Call]`."
                )
            interval_s = parse_seconds(every, where, "`every`")
            phase = self._add_phase(
                build_action_stream(base_phase, interval_s, depth, self.chains, self.phases)
            )
            if (schedule := build_schedule(restart_every, overlap="start")) not in self.schedules:
                self.schedules.append(schedule)
            return phase

        return decorate

    def conditional(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration | None = None,
        when: "Condition | Phase[bool] | When",
        triggered_by: str = "operators",
        watch: Watch | None = None,
        look_every: Duration | None = None,
        skip_if_unmet: bool = False,
        metadata: bytes = b"",
        **common: Unpack[DecoratorKeywords],
    ) -> ResultDecorator:
        """Add a CONDITIONAL phase, which runs a deterministic handler once a trigger condition holds.

        Args:
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%", or "none" for any positive stake. Defaults to
                the workflow's.
            timeout: The time limit of each attempt, including the wait for the condition. Required, except with
                `found`, which defaults to five minutes.
            when: The trigger condition, or a `bool` phase in `after` that must return True. With
                `triggered_by="operators"`, it may also be a deterministic function (sync or async) that returns a
                condition for each execution: `lambda ctx: at_time(ctx.result(unlock_time))`.
            triggered_by: With "operators", each operator checks the condition and signs only if it holds. With
                "source", an authorized trigger source calls `trigger` on the contract, which checks the condition.
            watch: An async function that takes the `Context` and returns the value or the approvals that the condition
                checks. Without it, operators use the result of the first phase in `after`.
            look_every: The interval between operators' checks, from 1 second to 1 hour and within the timeout. By
                default they check every 2 to 15 seconds.
            skip_if_unmet: Skip the phase instead of failing it if the condition does not hold by the deadline.
                `found` implies True.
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
                after=[price],
                when=result_above(price, 5_000),
                skip_if_unmet=True,
            )
            async def alert(ctx: Context) -> str:
                return f"price is {ctx.result(price)}"
            ```
        """
        modes = {"operators": TriggerMode.OPERATORS, "source": TriggerMode.SOURCE}
        awaited = set(phases_passed_to_found(when))
        sources = [phase for phase in self.phases if phase.index in awaited]
        if sources and timeout is None:
            timeout = ACTION_TIMEOUT

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            base_phase = _build_phase(
                self, PhaseType.CONDITIONAL, handler, operator_set, threshold, timeout, common
            )
            after = base_phase.settings.after
            after += tuple(source for source in sources if source not in after and source.name not in after)
            where, mode = f"phase {base_phase.name!r}", modes.get(triggered_by)
            if mode is None:
                raise DefinitionError(f'{where}: `triggered_by` is "operators" or "source".')
            if watch is not None:
                if not inspect.iscoroutinefunction(watch):
                    raise DefinitionError(f"{where}: write its watch as `async def`.")
                check_handler_signature(watch, where)
            condition, in_code = _split_condition(when)
            if in_code is not None:
                _check_when_option(in_code, mode, where)
            gated = replace(
                base_phase,
                settings=replace(base_phase.settings, after=after),
                metadata=require_metadata_bytes(metadata, where),
                watch=watch,
                trigger_condition=encode(condition),
                when=in_code,
                _filter_doubts=_find_filter_doubts(condition, in_code),
                trigger_mode=mode,
                skip_if_unmet=skip_if_unmet or bool(sources),
                look_every_s=parse_check_interval(look_every, mode, base_phase.settings.timeout_s, where),
            )
            return self._add_phase(gated)

        return decorate

    def aggregation(
        self,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration,
        metadata: bytes = b"",
        **common: Unpack[DecoratorKeywords],
    ) -> ResultDecorator:
        """Add an AGGREGATION phase, whose deterministic handler combines the results of the phases in `after`.

        Args:
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%". Defaults to the workflow's.
            timeout: The time limit of each attempt, such as "1m".
            metadata: Up to 1,024 bytes to store in the phase's on-chain definition.
            **common: The other phase options listed under `Workflow`. `after` is required.

        Returns:
            A decorator that adds the handler to the workflow and returns its `Phase`.

        Raises:
            DefinitionError: `after` is empty, or an option or the handler's signature is invalid.

        Example:
            ```python
            @workflow.aggregation(operator_set=1, threshold="67%", timeout="1m", after=[bid, ask])
            async def spread(ctx: Context) -> int:
                return ctx.result(ask) - ctx.result(bid)
            ```
        """

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            base_phase = _build_phase(
                self, PhaseType.AGGREGATION, handler, operator_set, threshold, timeout, common
            )
            if not base_phase.settings.after:
                raise DefinitionError(
                    f"phase {base_phase.name!r}: an AGGREGATION phase needs phases in `after`."
                )
            return self._add_phase(
                replace(base_phase, metadata=require_metadata_bytes(metadata, f"phase {base_phase.name!r}"))
            )

        return decorate

    def combine(
        self,
        name: str,
        *,
        of: Sequence[Phase[T]],
        reduce: Reducer[T],
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration,
        **shared: Unpack[PhaseKeywords],
    ) -> Phase[T]:
        """Add an AGGREGATION phase that applies a reducer to other phases' results, without a handler.

        Each result has weight 1. Phases without a result are ignored. With a built-in reducer, the phase fails if none
        of them has a result.

        Args:
            name: The name of the new phase.
            of: The phases to combine, which must all have the same result type.
            reduce: The reducer to apply.
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%". Defaults to the workflow's.
            timeout: The time limit of each attempt, such as "1m".
            **shared: The other phase options listed under `Workflow`, except `after`.

        Returns:
            The new phase.

        Raises:
            DefinitionError: `of` is empty or mixes result types, or an option is invalid.

        Example:
            ```python
            middle = workflow.combine(
                "middle", of=[bid, ask], reduce=mean, operator_set=1, threshold="67%", timeout="1m"
            )
            ```
        """
        _check_reducer(reduce)
        phases = require_phase_list(of, f"phase {name!r}", "of")

        async def combined(ctx: Context) -> Any:
            results = [ctx.result(phase) for phase in phases if ctx.has_result(phase)]
            reduced: Any = reduce.reduce([Weighed(value, StakeWeight(1)) for value in results])
            return reduced if decimals is None else phases[0].to_decimal(reduced)

        if not phases or any(not isinstance(phase, Phase) for phase in phases):
            raise DefinitionError(f"phase {name!r}: `of` must list the phases whose results it combines.")
        if any(phase.result_type != phases[0].result_type for phase in phases):
            raise DefinitionError(f"phase {name!r}: the phases in `of` have results of different types.")
        if any(phase.decimals != phases[0].decimals for phase in phases):
            raise DefinitionError(f"phase {name!r}: the phases in `of` have different `decimals`.")
        if "decimals" in shared:
            raise DefinitionError(
                f"phase {name!r}: it has the `decimals` of the phases in `of`: remove the option."
            )
        decimals = phases[0].decimals if phases[0].result_type == INT else None
        combined.__annotations__["return"] = phases[0].result_type.python_type
        base_phase: Phase[T] = _build_phase(
            self,
            PhaseType.AGGREGATION,
            combined,
            operator_set,
            threshold,
            timeout,
            DecoratorKeywords(name=name, after=phases, decimals=decimals, **shared),
            phases[0].result_type,
        )
        return self._add_phase(
            replace(base_phase, reducer=reduce, metadata=abi.encode(["string"], [reduce.name]))
        )

    def with_operator_sets(self, sets: Mapping[int, int], avs: Address | str | None = None) -> "Workflow":
        """Return a copy of the workflow that uses different operator sets.

        Call this method after defining the last phase. The copy has the same name as the original. Registering the copy
        therefore creates a new version of the workflow.

        Args:
            sets: Maps old operator set numbers to new ones. For example, `{1: 11}` replaces set 1 with set 11.
            avs: The AVS that owns these sets. Defaults to the state machine's AVS.

        Returns:
            The new workflow.

        Raises:
            DefinitionError: No phase uses one of the old sets, or an argument is invalid.
        """
        where = f"workflow {self.name!r}"
        owner = parse_avs_address(avs, where)
        new = {old: parse_operator_set_number(number, where) for old, number in sets.items()}
        known = {phase.settings.operator_set for phase in self.phases if phase.settings.avs == owner}
        if unknown := [old for old in new if old not in known]:
            raise DefinitionError(f"{where}: no phase uses operator set {unknown[0]}.")
        copies: dict[object, Phase[Any]] = {}

        def copied(other: Any) -> Any:
            """Return the copy of the given phase. If the phase is given by name, return the name."""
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
        default_set = self.operator_set
        if owner is None and default_set is not None:
            default_set = new.get(default_set, default_set)
        return Workflow(
            self.name,
            self.timeout,
            list(copies.values()),
            self.task_handler,
            hosts=self.hosts,
            secrets=self.secrets,
            chains=self.chains,
            operator_set=default_set,
            threshold=self.threshold,
            required_stake=self.required_stake,
            schedules=list(self.schedules),
            awaited=list(self.awaited),
            awaited_results=list(self.awaited_results),
        )

    @property
    def permissions(self) -> Permissions:
        """The declared hosts, secrets and chains."""
        return Permissions(tuple(self.hosts), tuple(self.secrets), tuple(self.chains))

    @property
    def has_only_tasks(self) -> bool:
        """True if the workflow has a TaskMailbox task handler and no phases. Such a workflow is not registered
        on-chain.
        """
        return self.task_handler is not None and not self.phases

    @property
    def _watches_for_alarms(self) -> bool:
        return any(phase.result_type.python_type is Found for phase in self.phases)

    def compile(self) -> WorkflowDefinition:
        """Validate the workflow and build its on-chain definition.

        Returns:
            The definition to register with the state machine.

        Raises:
            DefinitionError: The workflow has no phases, is invalid, or could never complete.
        """
        if self.has_only_tasks:
            raise DefinitionError(
                f"workflow {self.name!r} has only a handler for TaskMailbox tasks and no phases: agents serve it "
                "without registration, and it can't be executed."
            )
        for schedule in self.schedules:
            if self._watches_for_alarms and schedule.overlap is Overlap.START:
                raise DefinitionError(
                    f'schedule {schedule.when!r}: with `overlap="start"`, several executions would act on one alarm: '
                    "remove `overlap`."
                )
        check_starts(self.phases, len(self.schedules) + len(self.awaited) + len(self.awaited_results))
        return compile_workflow(
            self.name, parse_seconds(self.timeout, "the workflow", "its timeout"), self.phases
        )

    def _add_phase(self, phase: Phase[T]) -> Phase[T]:
        if any(phase.name == other.name for other in self.phases):
            raise DefinitionError(f"phase {phase.name!r}: another phase has this name.")
        if phase.reducer is not None:
            require_fit(phase.reducer, phase.value_type.shape, f"phase {phase.name!r}")
        numbered = replace(
            phase, index=PhaseIndex(len(self.phases)), workflow=self.name, permissions=self.permissions
        )
        self.phases.append(numbered)
        return numbered


def _build_phase(
    workflow: Workflow,
    phase_type: PhaseType,
    handler: Handler[T],
    operator_set: int | None,
    threshold: str | int | None,
    timeout: Duration | None,
    common: DecoratorKeywords,
    value_type: ValueType[T] | None = None,
    *,
    allows_keys: bool = False,
) -> Phase[T]:
    given_name = common.get("name")
    name = given_name if given_name is not None else getattr(handler, "__name__", "")
    where = f"phase {name!r}"
    check_option_names(common, DecoratorKeywords.__annotations__, where)
    if not inspect.iscoroutinefunction(handler):
        raise DefinitionError(f"{where}: write its handler as `async def`.")
    check_handler_signature(handler, where)
    if timeout is None:
        raise DefinitionError(f'{where}: give it a `timeout`, such as "5m".')
    operator_set = workflow.operator_set if operator_set is None else operator_set
    threshold = workflow.threshold if threshold is None else threshold
    if operator_set is None or threshold is None:
        missing = "operator_set=1" if operator_set is None else 'threshold="66.67%"'
        raise DefinitionError(
            f"{where} has no `{missing.partition('=')[0]}`. State it once for all phases, as in "
            f"`Workflow({workflow.name!r}, {missing})`, or on this phase."
        )
    codec = value_type or _handler_codec(handler, phase_type, where, allows_keys, common.get("decimals"))
    local_consumer, remote_consumers = parse_consumers(common.get("deliver_to"), where)
    settings = PhaseSettings(
        operator_set=parse_operator_set_number(operator_set, where),
        threshold=parse_threshold(threshold, where),
        timeout_s=parse_seconds(timeout, where, "its timeout"),
        after=require_phase_list(common.get("after", ()), where, "after"),
        avs=parse_avs_address(common.get("avs"), where),
        required_stake=parse_required_stake(common.get("required_stake", workflow.required_stake), where),
        attempts=require_int(common.get("attempts", 1), where, "attempts"),
        on_failure=common.get("on_failure", "fail"),
        # Default to storing the hash if there is a consumer, which receives the result in calldata.
        hash_only=parse_stored_option(
            common.get("stored", "hash" if local_consumer or remote_consumers else "bytes"), where
        ),
        consumer=local_consumer,
        remote_consumers=remote_consumers,
    )
    return Phase(
        name=name,
        index=PhaseIndex(0),
        phase_type=phase_type,
        handler=checkable(handler),
        value_type=codec,
        result_type=codec,
        decimals=common.get("decimals"),
        settings=settings,
    )


def _handler_codec(
    handler: Handler[Any], phase_type: PhaseType, where: str, allows_keys: bool, decimals: object
) -> ValueType[Any]:
    returned = scaled_annotation(return_annotation(handler, where), decimals, where)
    if allows_keys and (get_origin(returned), get_args(returned)) == (dict, (str, int)):
        return KEYED
    if (calls := calls_codec_of(returned)) is not None:
        if PLANS[phase_type].observes:
            raise DefinitionError(
                f"{where}: operators sign only the calls that they computed themselves, so a {phase_type.name} phase "
                "cannot return one. Use `watch`, or return the call from a later phase."
            )
        return calls
    return value_type_of(returned, f"the handler of {where}")


def _find_filter_doubts(stored: Condition, when: When | None) -> tuple[str, ...]:
    leaves = leaves_of(when.condition if isinstance(when, FixedCondition) else stored)
    return tuple(leaf.doubt for leaf in leaves if isinstance(leaf, ChainEvent) and leaf.doubt)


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
        inspect.signature(when).bind(None)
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


def _check_until_options(until: object, max_backoff: object, deliver_when: object, where: str) -> None:
    if not isinstance(until, bool):
        raise DefinitionError(
            f"{where}: `until` is {until!r}; write `until=True`, and let the handler decide."
        )
    if until and deliver_when is not None:
        raise DefinitionError(f"{where}: a stream with `until` updates no feed: remove `deliver_when`.")
    if max_backoff is not None and not until:
        raise DefinitionError(f"{where}: `max_backoff` is for streams with `until=True`.")


def _check_stream(phase: Phase[Any], deliver_when: UpdateRule | None) -> None:
    where, settings = f"phase {phase.name!r}", phase.settings
    if settings.after:
        raise DefinitionError(
            f'{where}: a phase with keep="latest" can\'t wait for others, because its proofs commit only to the '
            "payload: remove `after`."
        )
    if deliver_when is None and not settings.consumer and not settings.remote_consumers:
        return
    if deliver_when is None:
        raise DefinitionError(
            f"{where}: set when its feeds are updated, because each update costs gas: "
            '`deliver_when=moved_by("0.5%", or_older_than="1h")`.'
        )
    if phase.value_type is KEYED:
        if not deliver_when.keys:
            raise DefinitionError(
                f'{where}: choose the keys to update, because each costs gas: `moved_by(…, keys=["BTC/USD"])`.'
            )
    elif deliver_when.keys:
        raise DefinitionError(f"{where}: `keys` is for streams whose handler returns dict[str, int].")
    elif phase.value_type != INT:
        raise DefinitionError(
            f"{where}: a feed takes prices, so the handler must return an int or dict[str, int]."
        )


def _check_keyed_options(is_keyed: bool, reduce: Reducer[Any], max_keys: object, where: str) -> None:
    if is_keyed and reduce is not stake_weighted_median:
        raise DefinitionError(
            f"{where}: a keyed stream takes each key's stake-weighted median, and can't use {reduce.name!r}: "
            "remove `reduce`."
        )
    if max_keys is not None and not is_keyed:
        raise DefinitionError(f"{where}: `max_keys` is for streams whose handler returns dict[str, int].")
    if max_keys is not None and not (type(max_keys) is int and 1 <= max_keys <= MAX_KEYS):
        raise DefinitionError(f"{where}: `max_keys` is {max_keys!r}; it must be 1 to {MAX_KEYS}.")


def _check_reducer(rule: object) -> None:
    if not isinstance(rule, Reducer):
        raise DefinitionError("`reduce` is not a Reducer: decorate your function with @reducer(name).")
