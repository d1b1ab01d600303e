"""The `continuous` and `watch` decorators, and the checks of their options."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any, Literal, Unpack, overload

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.action_streams import OVERLAP_S, RESTART_EVERY, build_action_stream
from hourglass.workflow.authoring.alarm_options import (
    WATCH_TIMEOUT,
    check_alarm_interval,
    check_alarm_stream,
    default_alarm_reducer,
    parse_max_backoff,
)
from hourglass.workflow.authoring.authored_phase import Handler, Phase
from hourglass.workflow.authoring.decorator_types import DecoratorKeywords, StreamDecorator
from hourglass.workflow.authoring.phase_graph import PhaseGraph, check_reducer
from hourglass.workflow.authoring.tolerance_option import ToleranceOption, compile_tolerance
from hourglass.workflow.authoring.update_rule_option import check_room_for_keys, compile_update_rules
from hourglass.workflow.definition import Consumer
from hourglass.workflow.encoding.calls import Call, Contract
from hourglass.workflow.encoding.value_codecs import BYTES, INT, ValueType
from hourglass.workflow.identifiers import Address
from hourglass.workflow.limits import MAX_KEYS
from hourglass.workflow.phase_arguments import Duration, parse_seconds, return_annotation
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.reducers.basic import Reducer, stake_weighted_median
from hourglass.workflow.reducers.tolerance import with_tolerance
from hourglass.workflow.schedules.terms import build_schedule
from hourglass.workflow.streams.actions import ACTION, Action, calls_codec_of
from hourglass.workflow.streams.alarms import Found, found_codec
from hourglass.workflow.streams.decimals import decimals_marker
from hourglass.workflow.streams.feed_updates import UpdateRule
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.latest import Latest, StreamFormat, stream_result_codec
from hourglass.workflow.streams.series import Series, encode_continuous_metadata, series_codec
from hourglass.workflow.streams.tick_depth import SUGGESTED_DEPTH, allows_depth, with_depth
from hourglass.workflow.streams.update_rule_markers import details_marker

KEEP_MODES = ("all", "latest")
"""The valid values of a CONTINUOUS phase's `keep` option."""


class ContinuousPhases(PhaseGraph):
    """The decorators of `Workflow` that add CONTINUOUS phases."""

    __slots__ = ()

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
    def continuous[T](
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
    def continuous[T](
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
    def continuous[T](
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
        check_reducer(reduce)
        if until:
            timeout = WATCH_TIMEOUT if timeout is None else timeout
            common.setdefault("stored", "hash")

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            keeps_latest = keep == "latest" or bool(until)
            base_phase = self._build_phase(
                PhaseType.CONTINUOUS,
                handler,
                operator_set,
                threshold,
                timeout,
                common,
                allows_keys=keeps_latest,
            )
            where = f"phase {base_phase.name!r}"
            is_keyed = base_phase.value_type is KEYED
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
            for rule in [deliver_when] if isinstance(deliver_when, UpdateRule) else deliver_when or ():
                self._note_mappings(where, keys=rule._given_keys)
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
        max_backoff: Duration | None = None,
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
            max_backoff: After seven actions with the same calls and no idle check, each repetition waits twice as long
                as the last, up to this time. Defaults to "1h". Pass 0 if the same calls are rightly always due.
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
            base_phase = self._build_phase(
                PhaseType.CONTINUOUS, handler, operator_set, threshold, timeout_s, common, ACTION
            )
            if calls_codec_of(return_annotation(handler, where)) is None:
                raise DefinitionError(
                    f"{where}: declare that its handler returns `Call | None` or `list[Call]`."
                )
            interval_s = parse_seconds(every, where, "`every`")
            max_backoff_s = parse_max_backoff(max_backoff, where)
            phase = self._add_phase(
                build_action_stream(base_phase, interval_s, depth, max_backoff_s, self.chains, self.phases)
            )
            if (schedule := build_schedule(restart_every, overlap="start")) not in self.schedules:
                self.schedules.append(schedule)
            return phase

        return decorate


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
    where = f"phase {phase.name!r}"
    settings = phase.settings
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
