"""Warns where a workflow loads, but may not do what its author expects from the phases before it."""

from collections.abc import Iterator
from typing import Any, assert_never

from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase
from hourglass.workflow.authoring.default_attempts import gains_from_attempts, has_owed_calls
from hourglass.workflow.authoring.earlier_events import awaited_events, find_rival_wait, list_ancestors
from hourglass.workflow.authoring.gate_checks import find_faults
from hourglass.workflow.authoring.gates import follows_guarded_phase
from hourglass.workflow.authoring.phase_lists import resolve_phases, stored_condition
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.requirements import Requirements
from hourglass.workflow.authoring.start_rules import StartRule, schedule_kind_of
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER, TriggerMode
from hourglass.workflow.phases import PLANS
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.rules import LATEST_RULES, Rules
from hourglass.workflow.schedules.terms import ScheduleKind

ADOPTION = f"Write `rules: {LATEST_RULES:d}` in hourglass.yaml"
STATE_READS = ("read", "call", "balance", "nonce", "code", "storage", "simulate", "omit_failing")
"""The methods of `ctx.chain` that fail at a block which the endpoint has pruned."""


def find_meaning_warnings(workflow: Workflow) -> Iterator[Finding]:
    """Yield the faults for which the latest rules would refuse the workflow, and what they would do differently."""
    if workflow._rules < Rules.CHECKED:
        for fault in find_faults(workflow.phases, workflow._rules):
            severity = Severity.ERROR if fault.rule == "never_runs" else Severity.WARNING
            if (
                fault.rule != "misread_comparison" or "uint256" in fault.text
            ):  # `never_one_word` has the others
                yield Finding(severity, fault.rule, fault.text, fault.phase.index)
    for phase in workflow.phases:
        for rule, texts in (
            ("observes_after_skip", _warn_of_observation(phase, workflow)),
            ("always_has_result", _warn_of_needless_check(phase, workflow)),
            ("misses_early_event", _warn_of_early_event(phase, workflow)),
            ("skipped_by_outage", _warn_of_silent_skip(phase, workflow)),
            ("wait_reads_state", _warn_of_state_read(phase, workflow)),
            ("single_attempt", _warn_of_single_attempt(phase, workflow)),
        ):
            yield from (Finding(Severity.WARNING, rule, text, phase.index) for text in texts)


def _warn_of_observation(phase: Phase[Any], workflow: Workflow) -> Iterator[str]:
    plan = PLANS[phase.phase_type]
    phases = workflow.phases
    if phase._branch or not plan.observes or not follows_guarded_phase(phase, phases, LATEST_RULES):
        return
    requirements = Requirements(phases)
    possible = requirements.outcomes.reaches(requirements.indices(phase.settings.after))
    unmet = (need.gate for need in requirements.gates_of(phase) if not possible.implies(need.holds))
    if (gate := next(unmet, None)) is not None:
        name = phases[gate].name
        adoption = "" if plan.ticks else f"{ADOPTION}, which skips it too. Or add"
        yield (
            f"Its handler runs even if {name!r} is skipped. {adoption or 'Add'} `run_if_skipped=True`, and return a "
            f"placeholder unless `ctx.has_result({name})`."
        )


def _warn_of_needless_check(phase: Phase[Any], workflow: Workflow) -> Iterator[str]:
    """Warn about a function that asks for a result without which `after` has skipped its branch already."""
    if phase._branch is None or phase.settings.run_if_skipped or not phase._stated.checked:
        return
    requirements = Requirements(workflow.phases)
    outcomes = requirements.outcomes
    checked = requirements.indices(phase._stated.checked)
    possible = outcomes.reaches(requirements.indices(phase.settings.after))
    for need in requirements.needs_of_listed(phase):
        if need.gate is None or need.gate not in checked or possible.implies(need.holds):
            continue
        if (possible & need.holds).implies(outcomes[need.gate].has_value):
            name = workflow.phases[need.gate].name
            yield (
                f"`ctx.has_result({name})` is always true in its condition, because `after` skips it with {name!r}. To "
                "act on that skip, remove the phase from `after`, or use `otherwise`."
            )


def _warn_of_silent_skip(phase: Phase[Any], workflow: Workflow) -> Iterator[str]:
    """Warn about a phase that its deadline skips, although operators may only have been unable to sign."""
    is_checked_by_operators = phase.trigger_mode is TriggerMode.OPERATORS and is_left_to_operators(
        stored_condition(phase)
    )
    if not phase.skip_if_unmet or phase._wait is not None or not is_checked_by_operators:
        return
    risk = "Its deadline skips it even if its condition holds, for example when the operators are down or have rebooted"
    if phase._branch is not None and phase._branch.own is not None:
        yield f"{risk}. {ADOPTION}, with which only a certified result skips a branch."
        return
    affected = (
        other
        for other in workflow.phases
        if other is phase or phase in list_ancestors(other, workflow.phases)
    )
    delivering = next(
        (other for other in affected if other.settings.consumer or other.settings.remote_consumers), None
    )
    if delivering is not None:
        rules = (
            "" if workflow._rules >= Rules.CHECKED else f" and `rules: {LATEST_RULES:d}` in hourglass.yaml"
        )
        yield (
            f"{risk}, and the delivery of {delivering.name!r} depends on it. Write it as a branch, with "
            f"`@workflow.when(…)`{rules}. For a watched value or approvals, remove `skip_if_unmet`."
        )


def _warn_of_state_read(phase: Phase[Any], workflow: Workflow) -> Iterator[str]:
    """Warn about a waiting function that needs state which endpoints may prune during its window."""
    if phase._wait is None or phase.when is None or isinstance(phase.when, FixedCondition):
        return
    reach = Reach.of(phase.when)
    if reach.uses_name("chain") and any(map(reach.uses_name, STATE_READS)):
        yield (
            "Its function reads contract state, which endpoints soon prune. Operators that restart during the wait "
            "then sign nothing until its `timeout` has passed, and later attempts read newer state, which can change "
            "the condition. Read the value in an earlier phase, or wait for it with `call_returns_true`."
        )


def _warn_of_single_attempt(phase: Phase[Any], workflow: Workflow) -> Iterator[str]:
    """Warn about `attempts=1` in a workflow that owes calls, where no later execution makes up for an outage."""
    phases = workflow.phases
    on_failure = phase.settings.on_failure
    if workflow._rules < Rules.CHECKED or not has_owed_calls(phases) or phase.settings.attempts > 1:
        return
    is_added = phase._awaits is not None or phase._returns is not None or phase._stated.test is not None
    if phase._has_default_attempts or is_added or not gains_from_attempts(phase, phases):
        return
    if on_failure != "fail":
        outcome = "lets the execution go on without it" if on_failure == "continue" else "starts its fallback"
    elif not all(map(_can_resume_executions, workflow._start_rules)):
        outcome = "ends the execution, and nothing resumes one that a timer has started"
    else:
        return
    yield f"It has one attempt, so an outage or a reboot of the operators {outcome}. Remove `attempts=1`."


def _can_resume_executions(rule: StartRule) -> bool:
    """Return True if aggregators can resume a failed execution that this rule has started."""
    match kind := schedule_kind_of(rule):
        case ScheduleKind.TIMED:
            return False
        case ScheduleKind.EVENT:
            return True
        case _:
            assert_never(kind)


def _warn_of_early_event(phase: Phase[Any], workflow: Workflow) -> Iterator[str]:
    """Warn about a wait that starts only some phases after the request that it may be waiting to see answered."""
    if phase.trigger_mode is TriggerMode.SOURCE or EARLIER_EVENTS_MARKER in phase.metadata:
        return
    if workflow._rules >= Rules.CHECKED and (rival := find_rival_wait(phase, workflow.phases)) is not None:
        yield (
            f"It may wait for the same event as {rival.name!r}, so it sees only the events since its own start, and "
            "misses one that comes between the two waits. Wait for a state that stays true, with `call_returns_true`."
        )
        return
    listed = resolve_phases(phase.settings.after, workflow.phases) if awaited_events(phase) else []
    earlier = (ancestor for other in listed for ancestor in list_ancestors(other, workflow.phases))
    if (request := next((ancestor for ancestor in earlier if ancestor.settings.consumer), None)) is not None:
        remedy = (
            "Wait" if workflow._rules >= Rules.CHECKED else f"{ADOPTION}, with which it sees them. Or wait"
        )
        yield (
            f"It sees only the events since its own start, and misses one that the delivery of {request.name!r} "
            f"causes sooner. {remedy} for a state that stays true, with `call_returns_true`."
        )
