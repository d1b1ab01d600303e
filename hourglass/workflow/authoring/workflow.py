"""The `Workflow` class, whose decorators turn async handlers into the phases of a workflow."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any, Unpack

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.action_streams import (
    check_starts,
)
from hourglass.workflow.authoring.authored_phase import Handler, Phase
from hourglass.workflow.authoring.branches import BranchPhases
from hourglass.workflow.authoring.compiling import compile_workflow
from hourglass.workflow.authoring.continuous import ContinuousPhases
from hourglass.workflow.authoring.decorator_types import DecoratorKeywords, PhaseKeywords, ResultDecorator
from hourglass.workflow.authoring.phase_graph import check_reducer
from hourglass.workflow.authoring.start_rules import collect_fixed_payloads, fixed_payload_of
from hourglass.workflow.authoring.tolerance_option import ToleranceOption, compile_tolerance
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.handler.context import Context, TaskHandler
from hourglass.workflow.identifiers import Address, StakeWeight
from hourglass.workflow.phase_arguments import (
    Duration,
    parse_avs_address,
    parse_operator_set_number,
    parse_seconds,
    require_metadata_bytes,
    require_phase_list,
)
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.reducers.basic import Reducer, Weighed
from hourglass.workflow.reducers.tolerance import with_tolerance
from hourglass.workflow.schedules.terms import Overlap
from hourglass.workflow.streams.alarms import Found
from hourglass.workflow.streams.decimals import decimals_marker
from hourglass.workflow.streams.observation_limits import encode_coordination


@dataclass(slots=True)
class Workflow(ContinuousPhases, BranchPhases):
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
      or a timedelta. Only a stream with `until=True`, a phase with `when=found(…)` and a branch have a default.
    - `after`: the phases that must end before this phase starts, as `Phase` objects or names.
    - `run_if_skipped`: run the phase even if a phase before it was skipped. By default, a phase that follows a branch
      of `when` is skipped with it, and one that cannot be skipped, such as a CONTINUOUS phase, is refused.
    - `avs`: the address of the AVS that owns the operator set. Defaults to the state machine's AVS.
    - `required_stake`: the minimum total stake weight that the operator set must have when the phase starts, as
      "100 ether" or an integer. Defaults to the workflow's.
    - `attempts`: the maximum number of attempts, each with the full timeout. Defaults to 1. With `rules: 2`, it is 3
      for a branch, and for most phases of a workflow that owes calls or after a delivering phase.
    - `on_failure`: what happens when the last attempt fails. "fail" (the default) fails the execution, "continue"
      continues without a result, and a phase or phase name starts that phase as a fallback.
    - `stored`: "bytes" or "hash". With "hash", the state machine stores only the hash of a result longer than 32 bytes,
      which saves gas, but contracts cannot read the result from it. Operators, later phases, clients and consumers
      still receive the full result. Defaults to "hash" with `deliver_to` or `until`, and otherwise to "bytes".
    - `deliver_to`: the consumer contract to call with the result, once per execution. Pass an address, a `Consumer` to
      set the gas limit or destination chain, or a list with one entry per chain.
    - `calls_expire`: for a phase that returns calls. With "1m" to "1h", they are a decision, which expires that long
      after the state that the handler saw, and is void once its need has been served. With "never", they are owed,
      and wait until they have acted exactly once. A workflow that events start should state one of the two.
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
        return self._deterministic(PhaseType.IMMEDIATE, operator_set, threshold, timeout, metadata, common)

    def coordination[T](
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
        check_reducer(reduce)

        def decorate(handler: Handler[Any]) -> Phase[Any]:
            base_phase = self._build_phase(
                PhaseType.COORDINATION, handler, operator_set, threshold, timeout, common
            )
            has_structs = bool(base_phase.value_type.structs)
            is_large = has_structs if large_observations is None else large_observations
            compiled = compile_tolerance(tolerance, base_phase, reduce)
            name = decimals_marker(base_phase.decimals) + reduce.name
            metadata = encode_coordination(with_tolerance(name, compiled), is_large)
            return self._add_phase(replace(base_phase, reducer=reduce, tolerance=compiled, metadata=metadata))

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
        return self._deterministic(PhaseType.AGGREGATION, operator_set, threshold, timeout, metadata, common)

    def _deterministic(
        self,
        kind: PhaseType,
        operator_set: int | None,
        threshold: str | int | None,
        timeout: Duration,
        metadata: bytes,
        common: DecoratorKeywords,
    ) -> ResultDecorator:
        def decorate(handler: Handler[Any]) -> Phase[Any]:
            phase = self._build_phase(kind, handler, operator_set, threshold, timeout, common)
            where = f"phase {phase.name!r}"
            if kind is PhaseType.AGGREGATION and not phase.settings.after:
                raise DefinitionError(f"{where}: an AGGREGATION phase needs phases in `after`.")
            return self._add_phase(replace(phase, metadata=require_metadata_bytes(metadata, where)))

        return decorate

    def combine[T](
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
        check_reducer(reduce)
        self._note_mappings(f"phase {name!r}", of=of)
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
        base_phase: Phase[T] = self._build_phase(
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

    def with_operator_sets(self, sets: Mapping[int, int], avs: Address | str | None = None) -> Workflow:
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
        copy = Workflow(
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
        )
        copy._rules = self._rules
        for rule in self._start_rules:
            copy._add_start_rule(rule)
        return copy

    @property
    def has_only_tasks(self) -> bool:
        """True if the workflow has a TaskMailbox task handler and no phases. Such a workflow is not registered
        on-chain.
        """
        return self.task_handler is not None and not self.phases

    @property
    def _payloads(self) -> frozenset[bytes] | None:
        """The payloads of the timers, or None if an event or another workflow's result is the payload."""
        if any(fixed_payload_of(rule) is None for rule in self._start_rules):
            return None
        return collect_fixed_payloads(self._start_rules)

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
        check_starts(self.phases, len(self._start_rules))
        timeout_s = parse_seconds(self.timeout, "the workflow", "its timeout")
        return compile_workflow(self.name, timeout_s, self.phases, self._rules)
