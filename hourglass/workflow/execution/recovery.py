"""The one rule that says what an event still needs, given its executions.

Aggregators act on it, and `status` reports it. It depends only on the chain, so every reader agrees at any time, and
an event that it has given up stays given up until its author acts.
"""

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from enum import Enum

from hourglass.reasons import Reason
from hourglass.workflow.call_marks import is_marked, is_owed_phase, owes_calls, returns_calls
from hourglass.workflow.conditions.stored_waits import wait_of
from hourglass.workflow.conditions.trigger_conditions import is_dynamic
from hourglass.workflow.conditions.trigger_rules import awaited_deliveries
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.starting_event import decode_event_payload, max_retry_delay_s

MAX_FAILED_EXECUTIONS = 3
"""The executions of one event that may end in a handler's failure. Those that an outage ends do not count."""
MAX_AUTOMATIC_RESUMES = 29
"""Enough for the failures, and for outages until the longest life of an event is over."""
FIRST_WAIT_S = 60
LONGEST_WAIT_S = 2 * 86_400
MINING_MARGIN_S = 1_800
"""Time allowed for a start transaction to wait in the mempool, up to a third of the event's life."""
WORST_FIRST = MissCause.PERMANENT, MissCause.FAILURE, MissCause.UNMET, MissCause.OUTAGE


class Step(Enum):
    """The next step that an event needs."""

    START = "it has no execution yet"
    WAIT = "an execution is running"
    RESTART = "its execution ended without a result, so another replaces it"
    RESUME = "its execution ended early, so another keeps its results and runs the rest"
    NOTHING = "its execution ran every phase that can act"
    LOST = "it gets no further execution, unless its author retries it"
    DISMISSED = "its author has given it up"


@dataclass(frozen=True, slots=True)
class EventRun:
    """One execution of an event."""

    state: ExecutionState
    definition: WorkflowDefinition
    started_at: int
    causes: Mapping[PhaseIndex, MissCause]
    """The cause for each phase that failed, or was skipped at its deadline."""
    consumers: Set[PhaseIndex] = frozenset()
    """The phases that have a consumer on any chain. They matter only if `causes` is not empty."""
    is_sponsored: bool = True
    """False if a third party started it. Operators may rightly have refused it, so its failure does not count."""
    acted_before: Set[str] = frozenset()
    """The phases that have had an effect in earlier executions. A retry keeps their calls as empty results."""

    @property
    def results(self) -> dict[PhaseIndex, bytes]:
        """The certified results."""
        return {
            index: phase.completed.result for index, phase in self.state.phases.items() if phase.completed
        }

    @property
    def effects(self) -> set[PhaseIndex]:
        """The phases that return calls or have a consumer."""
        phases = enumerate(self.definition.phases)
        return {PhaseIndex(index) for index, phase in phases if returns_calls(phase)}.union(self.consumers)

    @property
    def has_calls(self) -> bool:
        """True if a phase that is marked as returning calls has returned some."""
        return any(
            result and returns_calls(self.definition.phases[index]) for index, result in self.results.items()
        )


@dataclass(frozen=True, slots=True)
class EventFacts:
    """The on-chain facts about an event."""

    time: int
    topics: tuple[bytes | None, ...]
    life_s: int
    """The seconds after `time` in which operators accept a start."""
    runs: Sequence[EventRun] = ()
    """The executions, oldest first."""
    is_dismissed: bool = False
    is_watched: bool = True
    """False if the schedule can no longer start the event, because it has ended, or was paused and resumed since."""


@dataclass(frozen=True, slots=True)
class Need:
    """An event's next step, with the reason for one that follows a failure."""

    step: Step
    reason: Reason | None = None
    detail: str = ""
    cause: MissCause | None = None
    not_before: int = 0
    not_after: int = 0
    """The chain times between which the next execution may start."""


def find_need(event: EventFacts, now: int) -> Need:
    """Return what an event needs at a chain time."""
    heeded = _add_earlier_effects(run for run in event.runs if not _is_refused(run, event.time))
    latest = heeded[-1] if heeded else None
    if latest is not None and latest.state.status is ExecutionStatus.RUNNING:
        return Need(Step.WAIT)
    if latest is not None and latest.state.status is ExecutionStatus.CANCELLED:
        return Need(Step.DISMISSED)
    # A third party's execution that failed without a result has changed nothing.
    runs = [
        run
        for run in heeded
        if run.is_sponsored or run.results or (run is latest and not find_missed_phases(run))
    ]
    if runs and runs[-1].state.status is not ExecutionStatus.CANCELLED and not find_missed_phases(runs[-1]):
        return Need(Step.NOTHING)
    if event.is_dismissed:
        return Need(Step.DISMISSED)
    need = _after_miss(event, runs) if runs and find_missed_phases(runs[-1]) else _first_start(event)
    if need.step is Step.LOST:
        return need
    if not event.is_watched:
        detail = f"{need.detail} Its schedule has since ended or been paused."
        return Need(Step.LOST, Reason.SERVICE_STOPPED, detail.strip(), need.cause)
    if now > need.not_after:
        detail = f"{need.detail} The event is {now - event.time} s old; the limit is {need.not_after - event.time} s."
        return Need(Step.LOST, Reason.EVENT_TOO_OLD, detail.strip(), need.cause)
    return need


def _add_earlier_effects(runs: Iterable[EventRun]) -> list[EventRun]:
    linked = list[EventRun]()
    acted = frozenset[str]()
    for run in runs:
        linked.append(replace(run, acted_before=acted))
        definition = run.definition
        own = {index for index in run.effects if run.results.get(index)}
        # A fallback's result is kept under the name of its phase.
        acted |= {
            phase.name
            for index, phase in enumerate(definition.phases)
            if own.intersection(definition.fallback_chain(PhaseIndex(index)))
        }
    return linked


def _is_refused(run: EventRun, event_time: int) -> bool:
    """Return True for an execution that anyone can start and operators refuse: an early one, or a stranger's retry."""
    claimed = decode_event_payload(run.state.payload)
    is_strangers_retry = not run.is_sponsored and claimed is not None and claimed.is_retry
    return not run.results and (is_strangers_retry or run.started_at < event_time)


def find_missed_phases(run: EventRun) -> list[PhaseIndex]:
    """Return the phases whose lack of a result has kept an ended execution from an effect."""
    state = run.state
    phases = run.definition.phases
    # A fallback stands in for its phase, and a condition that stayed false is a decision to skip one.
    missed = [
        index
        for index, cause in sorted(run.causes.items())
        if state.phase(index).fallback is None
        and not (state.phase(index).status is PhaseStatus.SKIPPED and cause is MissCause.UNMET)
    ]
    # Any phase of a failed execution may be one that another workflow awaits.
    if not run.results or state.status is ExecutionStatus.FAILED:
        return missed
    # Without a consumer, whoever reads the execution most likely reads its last phase.
    effects = run.effects or {PhaseIndex(len(phases) - 1)}
    acted = {
        index
        for index, result in run.results.items()
        if (result and index in run.effects) or phases[index].name in run.acted_before
    }
    unserved = {
        index
        for index in missed
        if run.causes[index] is MissCause.OUTAGE
        and any(phases[cost].name not in run.acted_before for cost in _list_protected_effects(run, index))
    }
    # A phase that acted without the missed one did so by its author's failure policy, and that decision stands.
    # It settles no owed call that nobody could work on, though, and no effect that a late delivery has cost.
    return [
        index
        for index in missed
        if index in unserved
        or (effects & _following(run, index, skipped_only=True) and not acted & _following(run, index))
    ]


def _list_protected_effects(run: EventRun, missed: PhaseIndex) -> set[PhaseIndex]:
    """Return the effects that this phase's miss has cost, and that an outage must not decide."""
    phase = run.definition.phases[missed]
    if is_owed_phase(phase):
        return {missed}
    wait = wait_of(phase)
    if wait is not None and (is_dynamic(wait.condition) or awaited_deliveries(wait.condition)):
        return run.effects & _following(run, missed, skipped_only=True)
    return set()


def _following(run: EventRun, missed: PhaseIndex, skipped_only: bool = False) -> set[PhaseIndex]:
    """Return a phase, the phases that it stands in for, and those that depend on them, or only the skipped ones."""
    definition = run.definition
    indices = [PhaseIndex(index) for index in range(len(definition.phases))]
    reached = {index for index in indices if missed in definition.fallback_chain(index)}
    later = [
        index for index in indices if not skipped_only or run.state.phase(index).status is PhaseStatus.SKIPPED
    ]
    while (
        more := {index for index in later if reached & set(definition.phases[index].dependencies)} - reached
    ):
        reached |= more
    return reached


def find_cause(run: EventRun) -> MissCause | None:
    """Return the worst cause among the phases that the execution has missed.

    A failed execution went on after the failure of an optional phase, so that is not why it has failed. An unmet
    condition counts there too, because a successor would wait for it again.
    """
    has_failed = run.state.status is ExecutionStatus.FAILED
    causes = {
        run.causes[index]
        for index in find_missed_phases(run)
        if not (has_failed and run.state.phase(index).given_up) or run.causes[index] is MissCause.UNMET
    }
    return next((cause for cause in WORST_FIRST if cause in causes), None)


def _first_start(event: EventFacts) -> Need:
    step = Step.RESTART if event.runs else Step.START
    return Need(step, not_after=event.time + event.life_s)


def _after_miss(event: EventFacts, runs: Sequence[EventRun]) -> Need:
    run = runs[-1]
    cause = find_cause(run)
    index = next(index for index in find_missed_phases(run) if run.causes[index] is cause)
    subject = f"Phase {run.definition.phases[index].name!r} of execution 0x{run.state.execution_id.hex()}"
    reason, detail = _describe_miss(subject, cause)
    if acted := sorted(
        {
            earlier.definition.phases[i].name
            for earlier in runs
            for i in earlier.effects
            if earlier.results.get(i)
        }
    ):
        detail += f" Do not repeat the action of {', '.join(map(repr, acted))}, whose result is certified."
    if cause is MissCause.PERMANENT:
        return Need(Step.LOST, reason, detail, cause)
    failures = sum(find_cause(earlier) not in (None, MissCause.OUTAGE) for earlier in runs)
    if cause is not MissCause.OUTAGE and failures >= MAX_FAILED_EXECUTIONS:
        return Need(
            Step.LOST, reason, f"{detail} The event has had {failures} executions that failed.", cause
        )
    if objection := _objection_to_resume(runs, cause) if run.results else _objection_to_restart(run):
        return Need(Step.LOST, reason, f"{detail} {objection}".strip(), cause)
    is_outage = cause is MissCause.OUTAGE
    wait_s = wait_after_outages_s(len(runs) - failures) if is_outage else wait_after_failures_s(failures)
    # An execution that has acted must be finished, even if it owes nothing: a freeze needs its release.
    has_acted = any(is_marked(earlier.definition) and earlier.has_calls for earlier in runs)
    life_s = max_retry_delay_s(event.topics, event.life_s) if has_acted else event.life_s
    step = Step.RESUME if run.results else Step.RESTART
    not_before = run.started_at + wait_s
    not_after = event.time + life_s
    # The wait must not pass over the end of the event's life.
    if run.started_at < (last_try_at := not_after - 2 * mining_margin_s(life_s)):
        not_before = min(not_before, last_try_at)
    return Need(step, reason, detail, cause, not_before, not_after)


def mining_margin_s(life_s: int) -> int:
    """Return how long before the end of an event's life aggregators stop starting it."""
    return min(MINING_MARGIN_S, life_s // 3)


def wait_after_failures_s(failures: int) -> int:
    """Return the least time between the start of an execution whose handlers failed and the next."""
    return int(FIRST_WAIT_S * 10 ** (failures - 1))


def wait_after_outages_s(outages: int) -> int:
    """Return the least time between the start of an execution that an outage ended and the next."""
    return min(FIRST_WAIT_S << (outages - 1), LONGEST_WAIT_S)


def _describe_miss(subject: str, cause: MissCause | None) -> tuple[Reason, str]:
    if cause is MissCause.PERMANENT:
        return Reason.PERMANENT_ERROR, f"{subject} raised `PermanentError`."
    if cause is MissCause.OUTAGE:
        return Reason.QUORUM_NOT_REACHED, f"{subject} got no result, because no quorum could work on it."
    if cause is MissCause.UNMET:
        return Reason.CONDITION_UNMET, f"{subject} failed, because its condition did not hold."
    return Reason.QUORUM_NOT_REACHED, f"{subject} failed."


def _objection_to_restart(run: EventRun) -> str:
    """Return why only the author may restart an execution without results, as a sentence, or ""."""
    statuses = {run.state.phase(index).status for index in find_missed_phases(run)}
    if statuses == {PhaseStatus.SKIPPED} and not is_marked(run.definition):
        return "Its deadline has skipped it, and without `rules: 2` that ends the wait."
    return ""


def _objection_to_resume(runs: Sequence[EventRun], cause: MissCause | None) -> str:
    """Return why only the author may continue after an execution with results, as a sentence, or ""."""
    run = runs[-1]
    if cause is MissCause.UNMET:
        return "Another execution would wait longer than its author has allowed."
    if not is_marked(run.definition):
        return "Aggregators resume only a workflow that returns calls and states `rules: 2`."
    if run.definition.execution_timeout_s and not owes_calls(run.definition):
        return "Another execution would exceed the workflow's own timeout."
    if sum(bool(earlier.results) for earlier in runs) > MAX_AUTOMATIC_RESUMES:
        return f"The event has been resumed {MAX_AUTOMATIC_RESUMES} times."
    return ""
