"""Resolves the durations, phase names and execution IDs that operations take."""

from typing import TYPE_CHECKING

from hourglass.chain.executions.execution_workflow import fetch_execution_workflow as fetch_execution_workflow
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.durations import whole_seconds
from hourglass.workflow.identifiers import PhaseIndex

# Shell completion loads this module and must stay fast.
if TYPE_CHECKING:
    from hourglass.workflow.definition import WorkflowDefinition


def parse_duration_option(text: object, option: str) -> int:
    """Return the whole seconds of a duration such as 30s, 90m or 7d. Raises ConfigError(INVALID_CONFIG)."""
    try:
        return whole_seconds(text)
    except ValueError as error:
        raise invalid_config_error(f"{option} {text!r}: {error}.") from None


def resolve_phase(definition: WorkflowDefinition, text: str) -> PhaseIndex:
    """Find a phase by name or number. Raises ConfigError(UNKNOWN_NAME), which lists the phases."""
    names = [phase.name for phase in definition.phases]
    if text in names:
        return PhaseIndex(names.index(text))
    if text.isascii() and text.isdigit() and int(text) < len(names):
        return PhaseIndex(int(text))
    listed = ", ".join(repr(name) for name in names)
    raise unknown_name_error(f"{definition.name!r} has no phase {text!r}; it has {listed}.")


def select_stream_phase(definition: WorkflowDefinition, phase_name: str | None) -> PhaseIndex:
    """Return the index of the stream phase with this name. A stream is a phase with `keep="latest"`.

    The name may be omitted if the workflow has exactly one stream. Raises ConfigError if no stream matches, or if the
    choice is ambiguous.
    """
    streams = [PhaseIndex(index) for index, phase in enumerate(definition.phases) if phase.is_stream]
    if phase_name is not None:
        index = resolve_phase(definition, phase_name)
        streams = [stream for stream in streams if stream == index]
    if len(streams) == 1:
        return streams[0]
    if streams:
        names = ", ".join(definition.phases[stream].name for stream in streams)
        raise invalid_config_error(
            f"{definition.name!r} has several streams. Choose one with --phase: {names}."
        )
    subject = f"Phase {phase_name!r}" if phase_name else f"No phase of {definition.name!r}"
    raise invalid_config_error(
        f'{subject} is {"not a" if phase_name else "a"} stream: streams need `keep="latest"`.'
    )
