"""Runs new handler code on recorded inputs, to check whether it reproduces the results that a quorum signed.

Each phase gets its recorded inputs, so a difference in one phase does not propagate to others. Deterministic handlers
and reducers are run. Handlers that observe external data are not run, because that data has changed since the
recording.
"""

from collections import defaultdict
from dataclasses import dataclass, replace

from hourglass.chain.executions.resume_plan import primary_name
from hourglass.errors import ChainError, HandlerError, RefusedError
from hourglass.reasons import Reason
from hourglass.records.result_text import common_prefix_length, decode_for_display, truncate
from hourglass.replay.attempts import DecidedSlot, RecordedAttempt, decided_slots, recorded_attempts
from hourglass.replay.findings import ReplayVerdict, format_result
from hourglass.replay.kept_results import find_kept_source
from hourglass.replay.operator_results import ReplayTools, recompute_result, verified_ticks
from hourglass.replay.recording import RecordedMessage, Recording
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.stored_waits import ended_wait_of
from hourglass.workflow.conditions.trigger_conditions import is_dynamic
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import chain_events
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.handler.chain_reads import ChainReadError
from hourglass.workflow.identifiers import Attempt, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import decode_certified_value
from messages.types import Proposal, ShortProposal

MAX_CHARACTERS = 120
"""Maximum number of characters of a result that are displayed."""
NO_TICKS = "the recording contains no ticks"
FORBIDDEN_READS = (Reason.TOO_MANY_READS, Reason.CHAIN_NOT_DECLARED)


@dataclass(frozen=True, slots=True)
class RerunResult:
    """A comparison of one recorded result with the result of the new code."""

    phase_index: PhaseIndex
    phase: str
    attempt: Attempt
    tick: Tick
    verdict: ReplayVerdict
    recorded: str
    """The recorded result, decoded with the new code's types."""
    now: str
    """The result of the new code, decoded for display. If the code gave no result, this text says why."""


async def rerun(recording: Recording, workflow: Workflow, tools: ReplayTools) -> tuple[RerunResult, ...]:
    """Recompute every result of the execution with new code. `tools.handlers` must be the handlers of `workflow`."""
    results: list[RerunResult] = []
    for attempt in recorded_attempts(recording):
        if attempt.terms.plan.ticks:
            results += await _rerun_ticks(attempt, workflow, tools)
        else:
            results += [await _rerun(slot, attempt, workflow, tools) for slot in decided_slots(attempt)]
    return tuple(results)


async def _rerun_ticks(attempt: RecordedAttempt, workflow: Workflow, tools: ReplayTools) -> list[RerunResult]:
    """Compare a CONTINUOUS phase tick by tick, because the phase's result is derived from its ticks."""
    ticks = [decided for decided in decided_slots(attempt) if decided.slot.tick] or verified_ticks(
        attempt, tools
    )
    if not ticks and attempt.completion_event is not None:
        slot = attempt.terms.slot
        recorded = decode_for_display(attempt.completion_event.result).text
        return [
            RerunResult(
                slot.phase_index,
                attempt.terms.phase.name,
                slot.attempt,
                Tick(0),
                ReplayVerdict.GAP,
                truncate(recorded, MAX_CHARACTERS),
                NO_TICKS,
            )
        ]
    # A stream has thousands of ticks: searching all messages for each would take quadratic time.
    proposals: dict[Tick, list[RecordedMessage]] = defaultdict(list)
    for recorded_message in attempt.messages:
        if isinstance(recorded_message.message, Proposal | ShortProposal):
            proposals[recorded_message.message.slot.tick].append(recorded_message)
    # Keep the first message, because times are measured from it.
    first = attempt.messages[:1]
    return [
        await _rerun(tick, replace(attempt, messages=(*first, *proposals[tick.slot.tick])), workflow, tools)
        for tick in ticks
    ]


async def _rerun(
    decided: DecidedSlot, attempt: RecordedAttempt, workflow: Workflow, tools: ReplayTools
) -> RerunResult:
    recorded_phase = attempt.terms.phase
    slot = decided.slot

    def compared(verdict: ReplayVerdict, recorded: str, now: str) -> RerunResult:
        return RerunResult(
            slot.phase_index, recorded_phase.name, slot.attempt, slot.tick, verdict, recorded, now
        )

    phase = workflow.phases[slot.phase_index] if slot.phase_index < len(workflow.phases) else None
    if phase is None or (phase.name, phase.phase_type) != (recorded_phase.name, recorded_phase.phase_type):
        replacement = "nothing" if phase is None else f"{phase.name!r}, {phase.phase_type.name}"
        return compared(
            ReplayVerdict.DIFFERS,
            format_result(decided.result),
            f"the new code has {replacement} in its place",
        )
    recorded = _format_typed_result(decided.result, phase, slot.tick)
    try:
        if source := await _find_source(decided, attempt, tools):
            detail = f"the retry repeats a result of execution 0x{source.hex()}: replay that execution"
            return compared(ReplayVerdict.GAP, recorded, detail)
        value = await recompute_result(slot, attempt, tools, decided.result)
    except (ChainError, HandlerError, RefusedError) as error:
        is_failed_read = isinstance(error, ChainReadError) and error.reason not in FORBIDDEN_READS
        if is_failed_read or isinstance(error, ChainError):
            return compared(
                ReplayVerdict.GAP, recorded, f"the handler's chain reads could not be repeated: {error}"
            )
        if tools.past_chain is None and _awaits_event(recorded_phase):
            return compared(
                ReplayVerdict.GAP,
                recorded,
                "the phase waited for an event: pass --network to read the event from the chain",
            )
        return compared(ReplayVerdict.DIFFERS, recorded, f"{error.reason.code}: {error.detail}")
    if value is None:
        return compared(ReplayVerdict.GAP, recorded, "the proposal is not in the recording")
    now = _format_typed_result(value, phase, slot.tick)
    if value == decided.result:
        return compared(ReplayVerdict.EXACT, recorded, now)
    if now == recorded:
        # The displayed values are truncated before the first difference.
        now += f" differs from byte {common_prefix_length(value, decided.result)} on"
    return compared(ReplayVerdict.DIFFERS, recorded, now)


async def _find_source(
    decided: DecidedSlot, attempt: RecordedAttempt, tools: ReplayTools
) -> ExecutionId | None:
    """Return the execution from which a retry may have kept this result. Raises ChainError."""
    terms = attempt.terms
    if tools.past_chain is None or terms.plan.ticks:
        return None
    name = primary_name(tools.workflow.definition, terms.slot.phase_index)
    source = await find_kept_source(tools.past_chain.chain, terms.payload, name, decided.result)
    return None if source is None else source.key[0]


def _awaits_event(phase: PhaseDefinition) -> bool:
    if not PLANS[phase.phase_type].gated:
        return False
    if (ended := ended_wait_of(phase)) is not None:
        return ended.may_have_event
    condition = decode(phase.trigger_condition, phase.dependencies)
    return is_dynamic(condition) or bool(chain_events(condition))


def _format_typed_result(value: bytes, phase: Phase[object], tick: Tick) -> str:
    """Format a value using the phase's declared type, falling back to generic formatting if it cannot be decoded."""
    ending = ""
    kind = phase.result_type
    if tick:
        observed = decode_certified_value(value)
        value = observed.value
        kind = phase.value_type
        ending = ", and the series ends" if observed.stop else ""
    try:
        return truncate(repr(kind.decode(value)), MAX_CHARACTERS) + ending
    except ValueError:
        return format_result(value) + ending
