"""A workflow's settings and phases, and the steps that every phase decorator shares."""

import inspect
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, get_args, get_origin

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import Handler, Phase, PhaseSettings, checkable
from hourglass.workflow.authoring.call_expiry import (
    check_calls_expire,
    parse_calls_expire,
    with_alarm_streams,
)
from hourglass.workflow.authoring.decorator_types import DecoratorKeywords
from hourglass.workflow.authoring.earlier_events import with_earlier_events
from hourglass.workflow.authoring.gate_checks import is_corrected
from hourglass.workflow.authoring.gates import add_gates
from hourglass.workflow.authoring.phase_lists import list_names
from hourglass.workflow.authoring.start_rules import AutomaticStarts
from hourglass.workflow.authoring.waits import add_wait
from hourglass.workflow.encoding.value_codecs import ValueType, value_type_of
from hourglass.workflow.handler.context import TaskHandler
from hourglass.workflow.handler.declarations import parse_chains, parse_hosts, parse_secret_names
from hourglass.workflow.handler.permissions import Permissions
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.percentages import parse_threshold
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
    require_int,
    require_phase_list,
    return_annotation,
)
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.reducers.basic import Reducer
from hourglass.workflow.reducers.fields import require_fit
from hourglass.workflow.rules import Rules, current_rules
from hourglass.workflow.streams.actions import calls_codec_of
from hourglass.workflow.streams.decimals import scaled_annotation
from hourglass.workflow.streams.keyed.observations import KEYED


@dataclass(slots=True)
class PhaseGraph(AutomaticStarts):
    """The fields of `Workflow`, which documents them."""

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
    _doubts: list[str] = field(default_factory=list, init=False, repr=False, compare=False)
    """The warnings about arguments that earlier releases accepted."""
    _rules: Rules = field(default_factory=current_rules, init=False, repr=False, compare=False)
    """The rules of the code that created the workflow."""

    def __post_init__(self) -> None:
        where = f"workflow {self.name!r}"
        if self.operator_set is not None:
            parse_operator_set_number(self.operator_set, where)
        if self.threshold is not None:
            parse_threshold(self.threshold, where)
        parse_required_stake(self.required_stake, where)
        self._note_mappings(where, hosts=self.hosts, secrets=self.secrets)
        self.chains = parse_chains(self.chains, where)
        self.hosts = parse_hosts(self.hosts, where)
        self.secrets = parse_secret_names(self.secrets, where)

    @property
    def permissions(self) -> Permissions:
        """The declared hosts, secrets and chains."""
        return Permissions(tuple(self.hosts), tuple(self.secrets), tuple(self.chains))

    def _note_mappings(self, where: str, **lists: object) -> None:
        for name, given in lists.items():
            if isinstance(given, Mapping) and given:
                problem = f"`{name}` of {where} is a mapping, whose values are ignored"
                self._doubts.append(f"{problem}: write a list, or `{name}=list(…)` to keep only its keys.")

    def _add_phase[T](self, phase: Phase[T]) -> Phase[T]:
        if any(phase.name == other.name for other in self.phases):
            raise DefinitionError(
                f"phase {phase.name!r}: another phase has this name. In a loop, give each its own `name=`."
            )
        if phase.reducer is not None:
            require_fit(phase.reducer, phase.value_type.shape, f"phase {phase.name!r}")
        check_calls_expire(phase)
        numbered = replace(
            phase,
            index=PhaseIndex(len(self.phases)),
            workflow=self.name,
            permissions=self.permissions,
            _stated=replace(phase._stated, after=list_names(phase.settings.after)),
        )
        *decisions, added = add_gates(numbered, self.phases, self._rules)
        self.phases += decisions
        if self._rules >= Rules.CHECKED:
            added = with_alarm_streams(added, self.phases)
            *waiters, added = add_wait(with_earlier_events(added, self.phases), self.phases)
            self.phases += waiters
        self.phases.append(added)
        return added

    @property
    def _is_corrected(self) -> bool:
        """True if the workflow follows the rules 1, but release 0.9.0 would refuse it or run it differently."""
        return self._rules is Rules.UNSTATED and is_corrected(self.phases)

    def _build_phase[T](
        self,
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
        self._note_mappings(where, after=common.get("after"))
        if not inspect.iscoroutinefunction(handler):
            raise DefinitionError(f"{where}: write its handler as `async def`.")
        check_handler_signature(handler, where)
        if timeout is None:
            raise DefinitionError(f'{where}: give it a `timeout`, such as "5m".')
        operator_set = self.operator_set if operator_set is None else operator_set
        threshold = self.threshold if threshold is None else threshold
        if operator_set is None or threshold is None:
            missing = "operator_set=1" if operator_set is None else 'threshold="66.67%"'
            raise DefinitionError(
                f"{where} has no `{missing.partition('=')[0]}`. State it once for all phases, as in "
                f"`Workflow({self.name!r}, {missing})`, or on this phase."
            )
        codec = value_type or _handler_codec(handler, phase_type, where, allows_keys, common.get("decimals"))
        local_consumer, remote_consumers = parse_consumers(common.get("deliver_to"), where)
        settings = PhaseSettings(
            operator_set=parse_operator_set_number(operator_set, where),
            threshold=parse_threshold(threshold, where),
            timeout_s=parse_seconds(timeout, where, "its timeout"),
            after=require_phase_list(common.get("after", ()), where, "after"),
            avs=parse_avs_address(common.get("avs"), where),
            required_stake=parse_required_stake(common.get("required_stake", self.required_stake), where),
            attempts=require_int(common.get("attempts", 1), where, "attempts"),
            on_failure=common.get("on_failure", "fail"),
            # Default to storing the hash if there is a consumer, which receives the result in calldata.
            hash_only=parse_stored_option(
                common.get("stored", "hash" if local_consumer or remote_consumers else "bytes"), where
            ),
            consumer=local_consumer,
            remote_consumers=remote_consumers,
            calls_expire_s=parse_calls_expire(common.get("calls_expire"), where),
            run_if_skipped=_require_bool(common.get("run_if_skipped", False), where),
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
            _has_default_attempts=self._rules >= Rules.CHECKED and "attempts" not in common,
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


def _require_bool(run_if_skipped: object, where: str) -> bool:
    if not isinstance(run_if_skipped, bool):
        raise DefinitionError(f"{where}: `run_if_skipped` is True or False, not {run_if_skipped!r}.")
    return run_if_skipped


def check_reducer(rule: object) -> None:
    """Raise DefinitionError unless the `reduce` option is a `Reducer`."""
    if not isinstance(rule, Reducer):
        raise DefinitionError("`reduce` is not a Reducer: decorate your function with @reducer(name).")
