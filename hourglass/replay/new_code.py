"""New handler code on recorded inputs: would operators that run it have signed what a quorum signed then?

Each phase gets its recorded inputs, so one difference never causes another. Deterministic handlers run, and reducers
of phases that observe. Handlers that observe do not run: the world has changed since.
"""

from collections import defaultdict
from dataclasses import dataclass, replace

from hourglass.errors import ChainError, HandlerError, RefusedError
from hourglass.reasons import Reason
from hourglass.records.result_text import alike, cut, read
from hourglass.replay.attempts import DecidedSlot, RecordedAttempt, attempts_of, decided_slots
from hourglass.replay.findings import ReplayVerdict, shown
from hourglass.replay.operator_results import ReplayTools, result_in, verified_ticks
from hourglass.replay.recording import RecordedMessage, Recording
from hourglass.workflow.authored_phase import Phase
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.chain_reads import ChainReadError
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Attempt, PhaseIndex, Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.series import certified_value
from hourglass.workflow.trigger_conditions import DecidedByCode
from hourglass.workflow.trigger_encoding import decode
from hourglass.workflow.trigger_rules import chain_events
from messages.types import Proposal

MAX_CHARACTERS = 120
"""Characters of a result that are shown."""
NO_TICKS = "no tick is in the recording"


@dataclass(frozen=True, slots=True)
class RerunResult:
    """One result, by the recorded code and by the new one."""

    phase_index: PhaseIndex
    phase: str
    attempt: Attempt
    tick: Tick
    verdict: ReplayVerdict
    recorded: str
    """The value that the new code's types decode."""
    now: str
    """The same of the new result, or why there is none."""


async def rerun(recording: Recording, workflow: Workflow, tools: ReplayTools) -> tuple[RerunResult, ...]:
    """Every result of the execution. The handlers of `tools` are those of `workflow`."""
    results: list[RerunResult] = []
    for attempt in attempts_of(recording):
        if attempt.terms.plan.ticks:
            results += await _rerun_ticks(attempt, workflow, tools)
        else:
            results += [await _rerun(slot, attempt, workflow, tools) for slot in decided_slots(attempt)]
    return tuple(results)


async def _rerun_ticks(attempt: RecordedAttempt, workflow: Workflow, tools: ReplayTools) -> list[RerunResult]:
    """Compare a CONTINUOUS phase tick by tick: its result follows from those."""
    ticks = [decided for decided in decided_slots(attempt) if decided.slot.tick] or verified_ticks(
        attempt, tools
    )
    if not ticks and attempt.completed is not None:
        slot, recorded = attempt.terms.slot, read(attempt.completed.result).text
        return [
            RerunResult(
                slot.phase_index,
                attempt.terms.phase.name,
                slot.attempt,
                Tick(0),
                ReplayVerdict.GAP,
                cut(recorded, MAX_CHARACTERS),
                NO_TICKS,
            )
        ]
    # A stream has thousands of ticks: searching all messages for each would take quadratic time.
    proposals: dict[Tick, list[RecordedMessage]] = defaultdict(list)
    for recorded_message in attempt.messages:
        if isinstance(recorded_message.message, Proposal):
            proposals[recorded_message.message.slot.tick].append(recorded_message)
    # Times are measured from the first message.
    first = attempt.messages[:1]
    return [
        await _rerun(tick, replace(attempt, messages=(*first, *proposals[tick.slot.tick])), workflow, tools)
        for tick in ticks
    ]


async def _rerun(
    one: DecidedSlot, attempt: RecordedAttempt, workflow: Workflow, tools: ReplayTools
) -> RerunResult:
    defined, slot = attempt.terms.phase, one.slot

    def compared(verdict: ReplayVerdict, recorded: str, now: str) -> RerunResult:
        return RerunResult(slot.phase_index, defined.name, slot.attempt, slot.tick, verdict, recorded, now)

    phase = workflow.phases[slot.phase_index] if slot.phase_index < len(workflow.phases) else None
    if phase is None or (phase.name, phase.phase_type) != (defined.name, defined.phase_type):
        there = "nothing" if phase is None else f"{phase.name!r}, {phase.phase_type.name}"
        return compared(ReplayVerdict.DIFFERS, shown(one.result), f"the new code has {there} in its place")
    recorded = _decoded(one.result, phase, slot.tick)
    try:
        value = await result_in(slot, attempt, tools, one.result)
    except ChainError as error:
        return compared(ReplayVerdict.GAP, recorded, f"what it read could not be read again: {error}")
    except (HandlerError, RefusedError) as error:
        if isinstance(error, ChainReadError) and error.reason is not Reason.TOO_MANY_READS:
            return compared(ReplayVerdict.GAP, recorded, f"what it read could not be read again: {error}")
        if tools.past is None and _awaits_event(defined):
            return compared(
                ReplayVerdict.GAP, recorded, "it waited for an event: --network names the chain that has it"
            )
        return compared(ReplayVerdict.DIFFERS, recorded, f"{error.reason.code}: {error.detail}")
    if value is None:
        return compared(ReplayVerdict.GAP, recorded, "its proposal is not in the recording")
    now = _decoded(value, phase, slot.tick)
    if value == one.result:
        return compared(ReplayVerdict.EXACT, recorded, now)
    if now == recorded:
        # What is shown of them is cut off before they differ.
        now += f" another from byte {alike(value, one.result)} on"
    return compared(ReplayVerdict.DIFFERS, recorded, now)


def _awaits_event(phase: PhaseDefinition) -> bool:
    if not PLANS[phase.phase_type].gated:
        return False
    condition = decode(phase.trigger_condition, phase.dependencies)
    return isinstance(condition, DecidedByCode) or bool(chain_events(condition))


def _decoded(value: bytes, phase: Phase[object], tick: Tick) -> str:
    """The value in its type's words; like any other result if it is of another type."""
    ending, kind = "", phase.result_type
    if tick:
        observed = certified_value(value)
        value, kind, ending = (
            observed.value,
            phase.value_type,
            ", and the series ends" if observed.stop else "",
        )
    try:
        return cut(repr(kind.decode(value)), MAX_CHARACTERS) + ending
    except ValueError:
        return shown(value) + ending
