"""Decides which results a retry keeps from its event's earlier executions. Performs no I/O.

Operators sign a kept result again without running its phase, and sign an empty result in place of calls. A call that
may have acted is kept together with everything that it was decided on, so no call acts twice, and no alternative to it
runs. The plan follows only from facts that are final when the retry starts, so all operators agree on it at any time.

A phase and its fallbacks count as one phase, which has the name of the first.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from graphlib import TopologicalSorter
from typing import NamedTuple

from hourglass.chain.port import ExecutionView, PhaseView
from hourglass.reasons import Reason
from hourglass.workflow.call_marks import owes_calls, returns_calls
from hourglass.workflow.conditions.stored_waits import (
    decode_whole_condition,
    is_certified_without_handler,
    wait_of,
)
from hourglass.workflow.conditions.trigger_conditions import is_dynamic
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import awaited_deliveries, evaluate_from_results
from hourglass.workflow.definition import (
    FailurePolicy,
    PhaseDefinition,
    RegisteredWorkflow,
    TriggerMode,
    WorkflowDefinition,
)
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.actions import decode_calls, holds_calls, split_terms

BY_HAND = "Check with `hourglass why EXECUTION` what has acted, and do the remaining work by hand."
RESTORE_PHASES = (
    "Publish a version in which the kept phases have their earlier names, dependencies and conditions."
)

ResultKey = tuple[ExecutionId, PhaseIndex]


@dataclass(frozen=True, slots=True)
class Objection:
    """The reason why an event must not run again, as a sentence."""

    detail: str
    is_final: bool = True
    """False if it can end without the author, such as the wait for a delivery."""
    remedy: str = field(default=BY_HAND, compare=False)
    reason: Reason = Reason.START_UNAUTHORIZED
    """The code with which an operator refuses the execution."""
    is_served: bool = False
    """True if the event needs nothing from its schedule, because it was run by hand."""


@dataclass(frozen=True, slots=True)
class PastExecution:
    """An ended execution of the event."""

    view: ExecutionView
    workflow: RegisteredWorkflow
    phases: Mapping[PhaseIndex, PhaseView]
    results: Mapping[PhaseIndex, bytes]

    @property
    def label(self) -> str:
        """The execution, as the subject of a sentence."""
        return f"Execution 0x{self.view.execution_id.hex()} of the event"

    def list_results(self) -> list[PastResult]:
        """Return the execution's own results, whether or not they repeat earlier ones."""
        return [PastResult(self, index) for index in self.results]

    def list_missed(self) -> list[PhaseIndex]:
        """Return the phases that failed, or started and got no result."""
        return [
            index
            for index, phase in self.phases.items()
            if phase.status is PhaseStatus.FAILED or (phase.started_at and index not in self.results)
        ]


@dataclass(frozen=True, slots=True)
class PastResult:
    """A result, in the execution and the phase whose handler has produced it."""

    execution: PastExecution = field(repr=False)
    index: PhaseIndex

    @property
    def key(self) -> ResultKey:
        """The execution's ID and the phase's index."""
        return self.execution.view.execution_id, self.index

    @property
    def name(self) -> str:
        """The name of the phase, or of the one for which it is a fallback."""
        return primary_name(self.execution.workflow.definition, self.index)

    @property
    def value(self) -> bytes:
        """The result that later handlers get."""
        return self.execution.results[self.index]

    @property
    def has_calls(self) -> bool:
        """True if a forwarder could act on the result. The creator can give it a forwarder at any time."""
        return holds_calls(self.value)

    @property
    def signed(self) -> bytes:
        """The result that operators sign when they keep this one."""
        return b"" if self.has_calls else self.value

    @property
    def expires_at(self) -> int | None:
        """The last time at which any forwarder makes the calls, if they state a lifetime.

        A forwarder's own limit does not count, because the creator can connect another forwarder.
        """
        terms = split_terms(self.value)[0]
        if terms is None or terms.is_owed:
            return None
        return (terms.read_at or self.execution.phases[self.index].started_at) + terms.lifetime_s

    def acts_on(self, source_chain_id: int) -> bool:
        """Return True if the result is calls for the source chain."""
        return self.has_calls and decode_calls(self.value)[0].chain_id in (None, source_chain_id)


class RetryStart(NamedTuple):
    """When a retry started, and whether its schedule's owner started it."""

    time: int
    is_by_owner: bool


@dataclass(frozen=True, slots=True)
class ResumePlan:
    """The operators' treatment of each phase of a retry. A phase that is neither kept nor barred runs as usual."""

    workflow: RegisteredWorkflow
    kept: Mapping[str, PastResult] = field(default_factory=dict)
    barred: Set[str] = frozenset()
    """The phases that must get no result, because a kept phase was decided without one."""
    expired: Set[str] = frozenset()
    """The phases that run again because their calls have expired undelivered."""

    @property
    def kept_keys(self) -> dict[str, ResultKey]:
        """The execution and the phase from which each result is kept."""
        return {name: result.key for name, result in self.kept.items()}

    def kept_at(self, index: PhaseIndex) -> PastResult | None:
        """Return the result that the phase with this index keeps, if any."""
        return self.kept.get(primary_name(self.workflow.definition, index))

    def is_barred(self, index: PhaseIndex) -> bool:
        """Return True if the phase with this index must get no result."""
        definition = self.workflow.definition
        return bool({definition.phases[index].name, primary_name(definition, index)} & set(self.barred))

    def list_sources(self) -> list[PastExecution]:
        """Return the executions from which results are kept."""
        return list({result.key[0]: result.execution for result in self.kept.values()}.values())

    def list_ruled_out(self) -> list[PhaseIndex]:
        """Return the other phases that cannot run, because the kept results make their conditions false."""
        definition = self.workflow.definition
        known = self.known_results()
        ruled_out = list[PhaseIndex]()
        for index in _primaries_in_order(definition):
            phase = definition.phases[index]
            if index not in known and phase.options.skip_if_unmet and _decide(phase, known) is False:
                known[index] = None
                ruled_out.append(index)
        return ruled_out

    def is_skipped_at_deadline(self, index: PhaseIndex) -> bool:
        """Return True if the chain skips a barred phase, and False if it applies the phase's failure policy."""
        phase = self.workflow.definition.phases[index]
        return phase.options.skip_if_unmet and _decide(phase, self.known_results()) is not True

    def known_results(self) -> dict[PhaseIndex, bytes | None]:
        """Return what the chain will show for each kept or barred phase."""
        known = dict[PhaseIndex, bytes | None]()
        for index in _primaries_in_order(self.workflow.definition):
            if result := self.kept_at(index):
                known[index] = result.signed
            elif self.is_barred(index):
                known[index] = None
        return known

    def list_awaited_calls(self, source_chain_id: int) -> list[PastResult]:
        """Return the kept calls for whose delivery on the source chain a phase that runs may wait."""
        definition = self.workflow.definition
        awaited = set[PhaseIndex]()
        idle = {*self.known_results(), *self.list_ruled_out()}
        for index, phase in enumerate(definition.phases):
            if phase.trigger_condition and primary_of(definition, PhaseIndex(index)) not in idle:
                condition = decode_whole_condition(phase)
                awaited.update(delivery.phase_index for delivery in awaited_deliveries(condition))
                # Code can build a wait for the delivery of any dependency.
                awaited.update(phase.dependencies if is_dynamic(condition) else ())
        results = (self.kept_at(index) for index in sorted(awaited))
        return [result for result in results if result and result.acts_on(source_chain_id)]


def primary_of(definition: WorkflowDefinition, index: PhaseIndex) -> PhaseIndex:
    """Return the phase for which this one is a fallback, at any depth, or the phase itself."""
    for other, phase in enumerate(definition.phases):
        if phase.fallback == index:
            return primary_of(definition, PhaseIndex(other))
    return index


def primary_name(definition: WorkflowDefinition, index: PhaseIndex) -> str:
    """Return the name under which a phase's result is kept."""
    return definition.phases[primary_of(definition, index)].name


def list_ancestors(definition: WorkflowDefinition, index: PhaseIndex) -> set[PhaseIndex]:
    """Return the phases for which this one waits, at any depth. None of them is a fallback."""
    ancestors = set[PhaseIndex]()
    waiting = [index]
    while waiting:
        new = set(definition.phases[waiting.pop()].dependencies) - ancestors
        ancestors |= new
        waiting += new
    return ancestors


def plan_resume(
    executions: Sequence[PastExecution],
    starts: Sequence[RetryStart],
    workflow: RegisteredWorkflow,
    undelivered: Set[ResultKey],
    guard_resumed_at: int = 0,
) -> ResumePlan | Objection:
    """Return the plan for a retry.

    Args:
        executions: The event's executions that have results, oldest first.
        starts: For each execution, the start of the retry that follows it. The last is the retry to plan.
        workflow: The retry's version.
        undelivered: The results for the source chain whose calls are known to have expired undelivered.
        guard_resumed_at: The time at which the source chain's guard was last resumed, or 0.
    """
    history = list[_Outcome]()
    plan = ResumePlan(workflow)
    versions = [*(execution.workflow for execution in executions[1:]), workflow]
    for count, (execution, version) in enumerate(zip(executions, versions, strict=False), start=1):
        # An empty result stands for earlier calls only if that execution's own plan has kept them.
        history.append(_Outcome.of(execution, plan))
        planned = _plan_next(history, starts[:count], version, undelivered, guard_resumed_at)
        if isinstance(planned, Objection):
            return planned
        plan = planned
    return plan


@dataclass(frozen=True, slots=True)
class _Outcome:
    """An execution's results by name, each traced to the execution that first had it."""

    execution: PastExecution
    results: Mapping[str, PastResult]
    plan: ResumePlan

    @classmethod
    def of(cls, execution: PastExecution, plan: ResumePlan) -> _Outcome:
        results = {}
        for own in execution.list_results():
            kept = plan.kept.get(own.name)
            results[own.name] = kept if kept is not None and kept.signed == own.value else own
        return cls(execution, results, plan)


def _plan_next(
    history: Sequence[_Outcome],
    starts: Sequence[RetryStart],
    workflow: RegisteredWorkflow,
    undelivered: Set[ResultKey],
    guard_resumed_at: int,
) -> ResumePlan | Objection:
    # Only the owner gives an expired call up, and that holds for all later retries.
    owner_time = max((start.time for start in starts if start.is_by_owner), default=0)
    given_up = {
        result.key
        for outcome in history
        for result in outcome.execution.list_results()
        if result.key in undelivered and (result.expires_at or owner_time) < owner_time
    }
    acted = list(_list_acted(history, starts, given_up))
    required = _require_phases(acted, workflow)
    if isinstance(required, Objection):
        return required
    if objection := _check_new_version(required):
        return objection
    last = history[-1]
    # The last execution may have ended before it had signed everything that it was to keep.
    available = {**last.plan.kept, **last.results}
    expired = {name for name, result in available.items() if result.key in given_up} - set(required.kept)
    plan = ResumePlan(workflow, required.kept, required.barred, expired)
    if starts[-1].is_by_owner and starts[-1].time > guard_resumed_at:
        # The owner may observe afresh what a guard's stop has withdrawn.
        available = {
            name: result
            for name, result in available.items()
            if result.execution.view.started_at > guard_resumed_at
        }
    plan = _keep_ended_waits(plan, acted, history, available)
    if last.execution.workflow.definition_hash == workflow.definition_hash and owes_calls(
        workflow.definition
    ):
        plan = _keep_completed(plan, available)
    return _check_work_remains(last, plan) or plan


def _list_acted(
    history: Sequence[_Outcome], starts: Sequence[RetryStart], given_up: Set[ResultKey]
) -> Iterator[tuple[_Outcome, PhaseIndex]]:
    """Yield the phases that may have had an effect, or can still have one."""
    for position, outcome in enumerate(history):
        is_automatic = not any(start.is_by_owner for start in starts[position:])
        for result in outcome.execution.list_results():
            if result.has_calls:
                if result.key not in given_up:
                    yield outcome, result.index
            elif is_automatic and _may_exclude_another(outcome, result.index):
                yield outcome, result.index


def _may_exclude_another(outcome: _Outcome, index: PhaseIndex) -> bool:
    """Return True for a branch that has run beside one that has not.

    Operators cannot see whether its result has started a workflow or gone to another chain. The owner's command checks
    that, but an aggregator must not get the other branch to act as well.
    """
    definition = outcome.execution.workflow.definition
    own = primary_of(definition, index)
    if not definition.phases[own].options.skip_if_unmet or returns_calls(definition.phases[index]):
        return False
    ancestors = list_ancestors(definition, own)
    return any(
        definition.phases[other].options.skip_if_unmet
        and definition.phases[other].name not in outcome.results
        and other not in ancestors
        and own not in list_ancestors(definition, other)
        for other in _primaries_in_order(definition)
    )


def _require_phases(
    acted: Iterable[tuple[_Outcome, PhaseIndex]], workflow: RegisteredWorkflow
) -> ResumePlan | Objection:
    """Keep the phases that have acted, and fix the outcomes of their ancestors."""
    fixed = dict[str, PastResult | None]()
    barred = set[str]()
    for outcome, acting in acted:
        definition = outcome.execution.workflow.definition
        for index in sorted({primary_of(definition, acting), *list_ancestors(definition, acting)}):
            name = definition.phases[index].name
            result = outcome.results.get(name)
            first = fixed.setdefault(name, result)
            if (first and first.key) != (result and result.key):
                return Objection(
                    f"{outcome.execution.label} has acted on another outcome of phase {name!r} than an earlier one."
                )
            if result is None:
                barred.update(definition.phases[member].name for member in definition.fallback_chain(index))
    return ResumePlan(workflow, {name: result for name, result in fixed.items() if result}, barred)


def _check_new_version(plan: ResumePlan) -> Objection | None:
    """Object unless the retry's version is certain to reach every kept phase with the same earlier results."""
    definition = plan.workflow.definition
    known = plan.known_results()
    indices = {phase.name: PhaseIndex(index) for index, phase in enumerate(definition.phases)}
    for name, result in plan.kept.items():
        subject = f"Phase {name!r} must keep its result of execution 0x{result.key[0].hex()}, but"
        old = result.execution.workflow.definition
        members = [old.phases[member].name for member in old.fallback_chain(primary_of(old, result.index))]
        if name not in indices:
            return Objection(f"{subject} version {plan.workflow.version} lacks it.", remedy=RESTORE_PHASES)
        if any(primary_name(definition, indices[member]) != name for member in members if member in indices):
            detail = f"{subject} it or its fallback now stands in for another phase, or runs beside it."
            return Objection(detail, remedy=RESTORE_PHASES)
        phase = definition.phases[indices[name]]
        if not _can_sign_again(definition, indices[name]):
            return Objection(f"{subject} it has ticks or a trigger source, so operators cannot repeat that.")
        if new := [
            definition.phases[dependency].name for dependency in phase.dependencies if dependency not in known
        ]:
            detail = f"{subject} it now waits for phase {new[0]!r}, which could rule it out."
            return Objection(detail, remedy=RESTORE_PHASES)
        if _decide(phase, known) is False:
            return Objection(f"{subject} its condition is now false.", remedy=RESTORE_PHASES)
    for index in known:
        if known[index] is None and not _may_end_without_result(plan, index):
            return Objection(
                f"Phase {definition.phases[index].name!r} must get no result, because a kept phase was decided "
                f"without one, but version {plan.workflow.version} would then fail.",
                remedy=RESTORE_PHASES,
            )
    return None


def _keep_ended_waits(
    plan: ResumePlan,
    acted: Sequence[tuple[_Outcome, PhaseIndex]],
    history: Sequence[_Outcome],
    available: Mapping[str, PastResult],
) -> ResumePlan:
    """Also keep the certified end of each wait, with the phases before it. A new window could take the other branch.

    Such a result has not acted, so it is left out where keeping it would stop the retry or an expired call.
    """
    outcomes = {outcome.execution.view.execution_id: outcome for outcome in history}
    reusable = {*plan.kept, *available} - set(plan.expired)
    for _, result in sorted(available.items()):
        if result.name in plan.kept or not _ends_same_wait(result, plan.workflow.definition):
            continue
        fixed = [*acted, (outcomes[result.key[0]], result.index)]
        wider = _require_phases(fixed, plan.workflow)
        if isinstance(wider, Objection) or not set(wider.kept) <= reusable:
            continue
        wider = replace(wider, expired=plan.expired)
        if not _check_new_version(wider) and not _check_work_remains(history[-1], wider):
            plan = wider
            acted = fixed
    return plan


def _ends_same_wait(result: PastResult, definition: WorkflowDefinition) -> bool:
    """Return True if the result only says how a wait has ended, and this definition has that wait unchanged."""

    def describe(phase: PhaseDefinition, owner: WorkflowDefinition) -> object:
        dependencies = [owner.phases[dependency].name for dependency in phase.dependencies]
        return phase.name, dependencies, phase.trigger_condition, wait_of(phase)

    old = result.execution.workflow.definition
    ended = old.phases[result.index]
    return is_certified_without_handler(ended, result.value) and any(
        describe(phase, definition) == describe(ended, old) for phase in definition.phases
    )


def _keep_completed(plan: ResumePlan, available: Mapping[str, PastResult]) -> ResumePlan:
    """Also keep each other result, unless a phase before it runs again."""
    definition = plan.workflow.definition
    kept = dict(plan.kept)
    known = plan.known_results()
    for index in _primaries_in_order(definition):
        phase = definition.phases[index]
        if index in known or not all(dependency in known for dependency in phase.dependencies):
            continue
        if phase.options.skip_if_unmet and _decide(phase, known) is False:
            known[index] = None
        elif (
            phase.name in available and phase.name not in plan.expired and _can_sign_again(definition, index)
        ):
            kept[phase.name] = available[phase.name]
            known[index] = available[phase.name].signed
    return ResumePlan(plan.workflow, kept, plan.barred, plan.expired)


def _check_work_remains(last: _Outcome, plan: ResumePlan) -> Objection | None:
    """Object to the retry of a completed execution, unless a phase that it has missed can now get a result."""
    execution = last.execution
    if execution.view.status is not ExecutionStatus.COMPLETED or plan.expired:
        return None
    # The chain cannot tell a handler that kept raising from a condition that stayed unmet until the deadline.
    missed = {primary_name(execution.workflow.definition, index) for index in execution.list_missed()}
    if not missed:
        return Objection(f"{execution.label} has completed, and no phase failed.", remedy="Nothing to do.")
    if missed <= set(plan.barred) | (set(plan.kept) & set(last.results)):
        return Objection(
            f"{execution.label} has completed. A kept result stands in for phase {min(missed)!r}, or was decided "
            "without it, so that phase cannot run again."
        )
    return None


def _can_sign_again(definition: WorkflowDefinition, index: PhaseIndex) -> bool:
    """Return False if the phase's result needs new tick certificates, or a new transaction of a trigger source."""
    members = (definition.phases[member] for member in definition.fallback_chain(index))
    return not any(
        PLANS[phase.phase_type].ticks or phase.options.trigger_mode is TriggerMode.SOURCE for phase in members
    )


def _may_end_without_result(plan: ResumePlan, index: PhaseIndex) -> bool:
    members = plan.workflow.definition.fallback_chain(index)
    policy = plan.workflow.definition.phases[members[-1]].options.on_failure
    return policy is FailurePolicy.CONTINUE or any(map(plan.is_skipped_at_deadline, members))


def _decide(phase: PhaseDefinition, known: Mapping[PhaseIndex, bytes | None]) -> bool | None:
    """Return the outcome of the phase's condition, or None if the known results do not decide it."""
    if not phase.trigger_condition:
        return True
    if not all(dependency in known for dependency in phase.dependencies):
        return None
    results = [(dependency, known[dependency]) for dependency in phase.dependencies]
    return evaluate_from_results(decode(phase.trigger_condition, phase.dependencies), results)


def _primaries_in_order(definition: WorkflowDefinition) -> list[PhaseIndex]:
    """Return the phases that are not fallbacks, each after its dependencies."""
    graph = {PhaseIndex(index): phase.dependencies for index, phase in enumerate(definition.phases)}
    fallbacks = definition.fallbacks
    return [index for index in TopologicalSorter(graph).static_order() if index not in fallbacks]
