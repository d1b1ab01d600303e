"""The kinds of start rule, and the `every`, `on_event` and `after` methods that declare them.

`hourglass schedule create` deploys each rule as an on-chain schedule. `hourglass dev` does this automatically.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Protocol, assert_never

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.triggers import TopicFilter, parse_source_address
from hourglass.workflow.conditions.event_filters import build_event_filter
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.encoding import abi, abi_signatures
from hourglass.workflow.encoding.calls import Contract
from hourglass.workflow.encoding.topics import to_stored_filter
from hourglass.workflow.handler.context import PhaseReference
from hourglass.workflow.identifiers import Address
from hourglass.workflow.phase_arguments import Duration, parse_address
from hourglass.workflow.rules import Rules
from hourglass.workflow.schedules.terms import Schedule, ScheduleKind, build_schedule
from hourglass.workflow.starting_event import AwaitedResult

if TYPE_CHECKING:
    from hourglass.workflow.authoring.authored_phase import Phase

UNSIGNED = re.compile(r"uint\d*")


class _Default(str):
    """A default value that can be told apart from the same string passed by an author."""

    __slots__ = ()


DEFAULT_OVERLAP = _Default("skip")


@dataclass(frozen=True, slots=True)
class MinimumAmountEvent(ChainEvent):
    """An event filter that also requires the first word of the log's data to be at least `at_least`."""

    at_least: int = 0


StartRule = Schedule | ChainEvent | AwaitedResult
"""A rule that starts a workflow's executions: a timer, a contract's event or another workflow's result.

End every `match` over this type with `assert_never`, so that mypy names the code that a new kind must change.
"""


def schedule_kind_of(rule: StartRule) -> ScheduleKind:
    """Return the kind of schedule that the rule is deployed as."""
    match rule:
        case Schedule():
            return ScheduleKind.TIMED
        case ChainEvent() | AwaitedResult():
            return ScheduleKind.EVENT
        case _:
            assert_never(rule)


def timing_of(rule: StartRule) -> Schedule | None:
    """Return the terms of a timer, or None for any other rule. To recognize an event, use `schedule_kind_of`."""
    match rule:
        case Schedule():
            return rule
        case ChainEvent() | AwaitedResult():
            return None
        case _:
            assert_never(rule)


def fixed_payload_of(rule: StartRule) -> bytes | None:
    """Return the payload of all executions that the rule starts, or None if each has its own."""
    match rule:
        case Schedule():
            return rule.payload
        case ChainEvent() | AwaitedResult():
            return None
        case _:
            assert_never(rule)


def collect_fixed_payloads(rules: Iterable[StartRule]) -> frozenset[bytes]:
    """Return the payloads of the rules that have a fixed payload."""
    return frozenset(payload for payload in map(fixed_payload_of, rules) if payload is not None)


def list_timings(rules: Iterable[StartRule]) -> tuple[Schedule, ...]:
    """Return the terms of the timers among these rules."""
    return tuple(timing for timing in map(timing_of, rules) if timing is not None)


class UpstreamWorkflow(Protocol):
    """The part of the `Workflow` interface that `Workflow.after` needs from the upstream workflow."""

    name: str
    _rules: Rules

    @property
    def phases(self) -> Sequence[Phase[Any]]:
        """The workflow's phases, in definition order."""
        ...


@dataclass(slots=True)
class AutomaticStarts:
    """The rules that start a workflow's executions automatically. Each rule is deployed as a schedule contract,
    separately from the workflow's definition.
    """

    schedules: list[Schedule] = field(default_factory=list, kw_only=True)
    """The time-based schedules added by `every`."""
    awaited: list[ChainEvent] = field(default_factory=list, kw_only=True)
    """The event filters added by `on_event`."""
    awaited_results: list[AwaitedResult] = field(default_factory=list, kw_only=True)
    """The upstream phases added by `after`."""

    @property
    def runs_by_itself(self) -> bool:
        """True if the workflow has at least one `every`, `on_event` or `after` rule."""
        return bool(self._start_rules)

    @property
    def _start_rules(self) -> tuple[StartRule, ...]:
        """All rules, in the order in which their schedules are created: timers, then events, then results."""
        return (*self.schedules, *self.awaited, *self.awaited_results)

    def _add_start_rule(self, rule: StartRule) -> None:
        """Append a rule to the public list of its kind. `_start_rules` must read every such list."""
        match rule:
            case Schedule():
                self.schedules.append(rule)
            case ChainEvent():
                self.awaited.append(rule)
            case AwaitedResult():
                self.awaited_results.append(rule)
            case _:
                assert_never(rule)

    @property
    def _watches_for_alarms(self) -> bool:
        """True if one of the phases defined so far is a stream with `until`."""
        return False

    def every(
        self,
        when: Duration,
        *,
        payload: bytes = b"",
        overlap: str = DEFAULT_OVERLAP,
        catch_up: Duration = 0,
        starts: datetime | None = None,
        ends: datetime | None = None,
        runs: int | None = None,
    ) -> Schedule:
        """Start an execution at a fixed interval or on a cron schedule.

        Deploy the schedule with `hourglass schedule create`.

        Args:
            when: An interval such as "5m" or a timedelta, an alias such as "@daily", or a cron expression in UTC.
            payload: The payload of each execution.
            overlap: What to do if the previous execution is still running: "skip" the occurrence, "wait" for that
                execution to end, or "start" anyway. If omitted, it is "wait" for a stream with `until=True`.
            catch_up: How late missed occurrences may still start after an outage, such as "6h". By default, only the
                latest missed occurrence starts.
            starts: The timezone-aware time at which the schedule begins. Defaults to immediately.
            ends: The timezone-aware time at which the schedule ends. Defaults to never.
            runs: The maximum number of executions. Defaults to unlimited.

        Returns:
            The schedule, which is also appended to `schedules`.

        Raises:
            DefinitionError: An argument is invalid.

        Example:
            ```python
            workflow.every("5m", payload=b"ETH/USD")
            workflow.every("0 8 * * 1-5", overlap="wait", catch_up="6h")
            ```
        """
        if overlap is DEFAULT_OVERLAP and self._watches_for_alarms:
            overlap = "wait"
        new_schedule = build_schedule(
            when,
            payload=payload,
            overlap=overlap,
            catch_up=catch_up,
            starts=starts,
            ends=ends,
            runs=runs,
        )
        self._add_start_rule(new_schedule)
        return new_schedule

    def on_event(
        self,
        emitter: Contract | Address | str,
        event: abi_signatures.EventLike,
        *topic_filters: TopicFilter,
        at_least: int = 0,
    ) -> ChainEvent:
        """Start an execution for each matching contract event. Handlers read the event as `ctx.event`.

        Args:
            emitter: The address of the contract that emits the event.
            event: The event's signature or declaration, or a contract object's event, as in `token.Transfer(to=vault)`.
            *topic_filters: Values that the indexed parameters must have, in order. None matches any value.
            at_least: Ignore events whose amount is smaller, at no cost. The amount is the first parameter that is not
                indexed, and must be an unsigned integer.

        Returns:
            The event filter, which is also appended to `awaited`.

        Raises:
            DefinitionError: An argument is invalid.

        Example:
            ```python
            workflow.on_event(token, "Transfer(address,address,uint256)", at_least=10**6)
            ```
        """
        wanted = build_event_filter(event, topic_filters)
        address = parse_source_address(emitter, "an event's emitter")
        event_filter = ChainEvent(address, to_stored_filter(wanted.topics), doubt=wanted.doubt)
        if at_least:
            _check_amount(wanted.event, len(wanted.topics) - 1, at_least)
            event_filter = MinimumAmountEvent(address, event_filter.topics, at_least, doubt=wanted.doubt)
        self._add_start_rule(event_filter)
        return event_filter

    def after(
        self,
        workflow: UpstreamWorkflow | str,
        phase: PhaseReference[Any] | str,
        *,
        creator: Address | str | None = None,
        state_machine: Address | str | None = None,
        policy: Address | str | None = None,
        payload: bytes | None = None,
    ) -> AwaitedResult:
        """Start an execution for each certified result of another workflow's phase.

        Handlers read the result with `ctx.result(phase)`. If you gave the phase by name, use `ctx.event.result` with
        the result's type instead, as in `ctx.event.result(int)`.

        A result is ignored if a third party started the upstream execution. The creator of either workflow can allow
        such an account with `Deliveries.setStarter`.

        Under an upstream trust policy, a result counts only if a guarded consumer with that policy would accept it.
        Without one, every version of the upstream workflow counts, so no trust policy may list the schedule.

        Args:
            workflow: The upstream workflow or its name.
            phase: The upstream phase or its name.
            creator: The account that registers the upstream workflow. Defaults to this workflow's creator.
            state_machine: The state machine on which the upstream workflow is registered. Defaults to this workflow's.
            policy: The address of a trust policy for the upstream workflow, on the state machine's chain. If this
                workflow has a policy that lists its starters, the default is the project's policy for the upstream
                workflow.
            payload: Under a policy, the only accepted payload of upstream executions. Defaults to any payload if the
                policy lists its starters, and otherwise to the empty payload.

        Returns:
            The rule, which is also appended to `awaited_results`.

        Raises:
            DefinitionError: The upstream workflow is this workflow or has no such phase, or an argument is invalid.

        Example:
            ```python
            workflow.after(oracle, price)
            ```
        """
        if id(workflow) == id(self):
            raise DefinitionError(
                "a workflow can't start after itself, because each execution would start another one forever."
            )
        name = phase if isinstance(phase, str) else phase.name
        if isinstance(workflow, str):
            other = workflow
        else:
            other = workflow.name
            if name not in [candidate.name for candidate in workflow.phases]:
                raise DefinitionError(f"workflow {other!r} has no phase {name!r}.")
            # Nodes import this module, but no authors' phases.
            from hourglass.workflow.authoring.gate_checks import check_follows_gates
            from hourglass.workflow.authoring.phase_lists import resolve_phases

            for upstream in resolve_phases([name], workflow.phases):
                check_follows_gates(upstream, workflow.phases, "start this workflow", workflow._rules)
        where = f"after {other!r}"
        if not isinstance(payload, bytes | None):
            raise DefinitionError(f"{where}: `payload` must be of type bytes, not {type(payload).__name__}.")
        rule = AwaitedResult(
            other,
            name,
            None if creator is None else parse_address(creator, where, "its creator"),
            None if state_machine is None else parse_address(state_machine, where, "its state machine"),
            None if policy is None else parse_address(policy, where, "its policy"),
            payload,
        )
        self._add_start_rule(rule)
        return rule


def _check_amount(event: abi_signatures.EventSignature, filters: int, at_least: int) -> None:
    """Check that the event has an amount to compare with `at_least`, and raise DefinitionError otherwise.

    The amount is the first parameter that is not indexed. Its type must be a uint that is large enough for `at_least`.
    """
    arguments = event.arguments
    if event.is_marked:
        unindexed = [parameter.type for parameter in arguments if not parameter.is_indexed]
    else:
        # Without `indexed` marks, any leading parameter may be indexed, so assume that the first uint is the amount.
        candidates = [parameter.type for parameter in arguments[filters : abi_signatures.MAX_INDEXED + 1]]
        unindexed = [kind for kind in candidates if UNSIGNED.fullmatch(kind)]
    if not unindexed or not UNSIGNED.fullmatch(unindexed[0]):
        raise DefinitionError(
            f"`at_least` needs an unsigned number as the first argument of {event.signature} that is not indexed: "
            "remove it, and check the event in a handler."
        )
    try:
        abi.encode(unindexed[:1], [at_least])
    except ValueError as error:
        raise DefinitionError(f"`at_least` of {event.signature}: {error}.") from error
