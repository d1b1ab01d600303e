"""Critical-path analysis: computes bounds on phase start and end times from the timeouts.

The definition must have passed `validate`, so that it has no cycles. The one or two blocks between phases are ignored.
"""

from collections.abc import Callable
from dataclasses import dataclass

from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import tick_schedule_of


@dataclass(frozen=True, slots=True)
class PhaseWindow:
    """A phase's start and end, in seconds after the execution starts."""

    starts_s: int
    ends_s: int


def worst_case_windows(definition: WorkflowDefinition) -> tuple[PhaseWindow, ...]:
    """Return the latest possible start and end of each phase, assuming that every attempt uses its full timeout.

    A fallback starts after the phase that it replaces has used all attempts. Later phases also wait for the fallback.
    """
    return _compute_windows(
        definition, lambda phase: phase.options.effective_max_attempts * phase.timeout_s, with_fallbacks=True
    )


def min_duration_s(definition: WorkflowDefinition) -> int:
    """Return the minimum duration of an execution, assuming that every series runs to its last tick."""
    spans = _compute_windows(definition, _min_phase_duration_s, with_fallbacks=False)
    return max(span.ends_s for index, span in enumerate(spans) if index not in definition.fallbacks)


def max_duration_s(definition: WorkflowDefinition) -> int:
    """Return the maximum duration of an execution, in seconds."""
    return max(span.ends_s for span in worst_case_windows(definition))


def _min_phase_duration_s(phase: PhaseDefinition) -> int:
    if not PLANS[phase.phase_type].ticks:
        return 0
    schedule = tick_schedule_of(phase.metadata, 0, phase.timeout_s)
    return schedule.due_time(schedule.tick_count)


def _compute_windows(
    definition: WorkflowDefinition, length_s: Callable[[PhaseDefinition], int], with_fallbacks: bool
) -> tuple[PhaseWindow, ...]:
    phases = definition.phases
    fallbacks = [phase.fallback if with_fallbacks else None for phase in phases]
    spans: dict[int, PhaseWindow] = {}

    def span(index: int) -> PhaseWindow:
        if index not in spans:
            phase = phases[index]
            if index in fallbacks:
                start_s = span(fallbacks.index(PhaseIndex(index))).ends_s
            else:
                start_s = max((resolved_s(dependency) for dependency in phase.dependencies), default=0)
            spans[index] = PhaseWindow(start_s, start_s + length_s(phase))
        return spans[index]

    def resolved_s(index: int) -> int:
        fallback = fallbacks[index]
        return span(index).ends_s if fallback is None else resolved_s(fallback)

    return tuple(span(index) for index in range(len(phases)))
