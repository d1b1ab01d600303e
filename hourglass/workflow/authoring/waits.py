"""Compiles a branch that waits, so that only a certified result can skip it. This applies from the rules 2 on.

A `Phase` keeps the whole condition and the timeout that its author gave it. Only its definition differs:

    Awaited                                 The definition has
    what cannot lapse, without on_failure   the wait in the branch's metadata, without an end
    other deliveries, for a plain number    the same with a window, after which the result is a placeholder
    anything else                           a `bool` phase that waits, and a branch that tests its result

The form decides the cost. Which parts of a wait may lapse is the same in all forms: see `conditions/lapsing.py`.
"""

from dataclasses import replace
from math import isfinite
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import BranchWait, Phase
from hourglass.workflow.authoring.decisions import build_bool_phase
from hourglass.workflow.authoring.earlier_events import awaited_events
from hourglass.workflow.authoring.effects import find_dependent_effect, is_alternative
from hourglass.workflow.authoring.function_values import DEFAULT_TIMEOUT_S
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases, stored_condition, with_fallbacks
from hourglass.workflow.authoring.requirements import (
    Requirements,
    condition_on_chain,
    is_waiting_branch,
    known_condition,
    refuting_results,
    tests_before_wait,
)
from hourglass.workflow.authoring.triggers import number_range
from hourglass.workflow.conditions.forms import conjuncts, join_all
from hourglass.workflow.conditions.formulas import FALSE
from hourglass.workflow.conditions.lapsing import Lifetimes, can_lapse, find_wait_lifetimes, list_least_waits
from hourglass.workflow.conditions.stored_waits import EndedWait, StoredWait, WaitForm
from hourglass.workflow.conditions.trigger_conditions import (
    Always,
    Condition,
    ResultDelivered,
    TriggerError,
)
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER, SKIPPABLE_MARKER, PhaseDefinition
from hourglass.workflow.handler.context import Context
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.release import NEEDS_NEWER_AGENT
from hourglass.workflow.streams.actions import OWED
from hourglass.workflow.validation import MAX_TIMEOUT_S

SUFFIX = "_wait"
CERTIFICATION_S = 300
"""The time between the end of a wait's window and its deadline, in which operators certify that it has passed."""
MAX_READ_AGE_S = 300
"""The age up to which a branch reads the block in which its wait ended. Endpoints soon prune older state."""


def add_wait(phase: Phase[Any], earlier: Phases) -> list[Phase[Any]]:
    """Return a branch with the form of its wait, after the phase that waits for it, if it needs one."""
    if not is_waiting_branch(phase):
        return [phase]
    awaited = _awaited_part(known_condition(phase))
    must_come = phase.when is None and not can_lapse(awaited, _list_lifetimes(earlier))
    # After a failure, a fallback or a later phase would start without the wait, unless another phase has waited.
    if must_come and phase.settings.on_failure == "fail":
        return [replace(phase, _wait=BranchWait(WaitForm.OPEN_ENDED, must_come=True))]
    if phase.when is None and _can_have_placeholder(phase, awaited):
        return [replace(phase, _wait=BranchWait(WaitForm.PLACEHOLDER))]

    async def has_held(_ctx: Context) -> bool:
        return True  # Agents sign without running it, because their slashing protection relies on this value.

    waiter = build_bool_phase(phase, has_held, SUFFIX)
    if any(other.name == waiter.name for other in earlier):
        raise DefinitionError(
            f"phase {phase.name!r}: its wait runs as a phase named {waiter.name!r}, but another phase has that name: "
            "rename one of them."
        )
    on_failure = "continue" if phase.settings.on_failure == "continue" else "fail"
    waiter = replace(
        waiter,
        settings=replace(waiter.settings, on_failure=on_failure, run_if_skipped=True),
        trigger_condition=_encode_gates(phase),
        _awaits=known_condition(phase),
    )
    wait = BranchWait(WaitForm.BOOL, waiter.index, must_come)
    return [waiter, replace(phase, index=PhaseIndex(phase.index + 1), _wait=wait)]


def find_waiting_branch(phase: Phase[Any], phases: Phases) -> Phase[Any]:
    """Return the branch for which the compiler has added this phase to wait, or else the phase itself."""
    return phase if phase._awaits is None else phases[phase.index + 1]


def with_stored_wait(compiled: PhaseDefinition, phase: Phase[Any], phases: Phases) -> PhaseDefinition:
    """Return a phase's definition without a condition that the state machine cannot decide. Raises DefinitionError."""
    primary = _find_primary(phase, phases)
    if primary is not phase and phase._wait is not None and phase._wait.form is not WaitForm.OPEN_ENDED:
        raise DefinitionError(
            f"phase {phase.name!r}: a branch that waits cannot be the fallback of {primary.name!r}: write it with "
            "`conditional`."
        )
    # The state machine requires a fallback to have the dependencies of its phase, even those that the compiler adds.
    waiters = [
        dependency.index
        for dependency in resolve_phases(primary.settings.after, phases)
        if dependency._awaits is not None
    ]
    if primary._wait is not None and primary._wait.waiter is not None:
        waiters.append(primary._wait.waiter)
    added = (index for index in waiters if index not in compiled.dependencies)
    compiled = replace(compiled, dependencies=(*compiled.dependencies, *added))
    branch = find_waiting_branch(phase, phases)
    if (wait := branch._wait) is None:
        return compiled
    if wait.must_come and can_lapse(_awaited_part(known_condition(branch)), _list_lifetimes(phases)):
        raise DefinitionError(
            f"phase {branch.name!r}: it waits for the delivery of an owed call, but a fallback that is defined later "
            "returns a call that is not owed: define the awaited phase's fallbacks before it."
        )
    if branch is phase and wait.waiter is not None:
        return _after_wait(compiled, branch, phases[wait.waiter])
    window_s = 0 if wait.form is WaitForm.OPEN_ENDED else branch.settings.timeout_s
    if MAX_TIMEOUT_S - CERTIFICATION_S < window_s <= MAX_TIMEOUT_S:
        window_s = MAX_TIMEOUT_S - CERTIFICATION_S  # No attempt can be longer, and each needs its margin.
    effect = find_dependent_effect([branch, phase], phases) if window_s else None
    if effect is not None:
        _check_alternative(branch, effect, phases)
    awaited = _awaited_part(stored_condition(branch))
    marks = StoredWait(wait.form, awaited, window_s, precedes_effect=effect is not None).encode()
    if wait.form is WaitForm.PLACEHOLDER:
        marks += SKIPPABLE_MARKER
    if branch is not phase and EARLIER_EVENTS_MARKER in branch.metadata:
        marks += EARLIER_EVENTS_MARKER
    # An invalid timeout must stay invalid, so that `validate` reports it.
    has_margin = 0 < window_s <= MAX_TIMEOUT_S
    least = list_least_waits(known_condition(branch) or Always(), _list_lifetimes(phases))
    longest_s = int(max([window_s, *filter(isfinite, least)]))
    return replace(
        compiled,
        timeout_s=longest_s + CERTIFICATION_S if has_margin else branch.settings.timeout_s,
        trigger_condition=_encode_gates(branch),
        metadata=compiled.metadata + marks + NEEDS_NEWER_AGENT,
    )


def _check_alternative(branch: Phase[Any], effect: Phase[Any], phases: Phases) -> None:
    """Raise DefinitionError for an `otherwise` that could run only if a delivery lapsed before this effect."""
    arms = [branch]
    for arm in arms:  # the list grows
        arms += [other for other in phases if is_alternative(other, arm)]
    if branch.when is not None or len(arms) == 1:
        return
    lifetimes = find_wait_lifetimes([(other.index, b"") for other in phases], precedes_effect=True)
    if can_lapse(_awaited_part(known_condition(branch)), lifetimes):
        return
    outcomes = Requirements(phases).outcomes
    is_refuted = outcomes.must_hold(refuting_results(branch))
    # A branch's function runs as a phase before it, which an error should not name.
    for arm in (arm for arm in arms[1:] if arm._stated.test is None):
        if outcomes.runs(arm.index) & is_refuted is FALSE:
            raise DefinitionError(
                f"phase {branch.name!r} can have no `otherwise` like {arm.name!r}: a late delivery must not decide "
                f"whether {effect.name!r} acts, so its `timeout` does not end the wait. To give up at some time, "
                "return a limit from a function, as in "
                "`lambda ctx: all_of(delivered(pay), not_(at_time(ctx.deadline)))`."
            )


def _after_wait(compiled: PhaseDefinition, branch: Phase[Any], waiter: Phase[bool]) -> PhaseDefinition:
    # A call's age counts from the block that its handler reads, so that block must leave time for the delivery.
    max_age_s = min(MAX_READ_AGE_S, (branch.settings.calls_expire_s or 2 * MAX_READ_AGE_S) // 2)
    ended = EndedWait(waiter.index, max_age_s, may_have_event=bool(awaited_events(branch)))
    return replace(
        compiled,
        timeout_s=DEFAULT_TIMEOUT_S,
        trigger_condition=encode(condition_on_chain(branch) or Always()),
        metadata=compiled.metadata + ended.encode(),
    )


def _find_primary(phase: Phase[Any], phases: Phases) -> Phase[Any]:
    """Return the first phase of the chain of fallbacks to which this one belongs."""
    chains = (with_fallbacks(other, phases) for other in phases if other.settings.on_failure != "fail")
    return max((chain for chain in chains if phase in chain), key=len, default=[phase])[0]


def _awaited_part(condition: Condition | None) -> Condition:
    return join_all(filter(is_left_to_operators, conjuncts(condition)))


def _encode_gates(branch: Phase[Any]) -> bytes:
    """Return the tests of results without which the branch's wait cannot end."""
    try:
        return encode(tests_before_wait(branch))
    except TriggerError as error:
        raise DefinitionError(f"phase {branch.name!r}: {error.detail}", error.rule) from error


def _list_lifetimes(phases: Phases) -> Lifetimes:
    """Return each phase's `calls_expire`. Operators read it from the result, which a fallback may have produced."""
    lifetimes = {}
    for phase in phases:
        stated = [candidate.settings.calls_expire_s for candidate in with_fallbacks(phase, phases)]
        if expiring := [lifetime_s for lifetime_s in stated if lifetime_s]:
            lifetimes[phase.index] = max(expiring)
        elif None not in stated:
            lifetimes[phase.index] = OWED
    return lifetimes


def _can_have_placeholder(branch: Phase[Any], awaited: Condition) -> bool:
    """Return True if the branch needs no phase to wait for it, which would cost a certificate.

    The chain dates a delivery, so a restarted operator can sign the handler's own value. No consumer would get the
    placeholder, and the state machine can tell it from a number.
    """
    settings = branch.settings
    return (
        all(isinstance(part, ResultDelivered) and part.chain_id is None for part in conjuncts(awaited))
        and number_range(branch.result_type) is not None
        and not (settings.consumer or settings.remote_consumers)
        and settings.on_failure == "fail"
    )
