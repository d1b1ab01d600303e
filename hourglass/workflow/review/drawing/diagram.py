"""Builds the diagram of a workflow: its phases with their settings, dependencies and fallbacks.

`mermaid` renders a diagram for web pages and `drawing.svg` renders it as an image. Names are user input, so both
renderers escape them.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from hourglass.workflow.conditions.stored_waits import WaitForm, decode_whole_condition, wait_of
from hourglass.workflow.conditions.trigger_description import describe_condition
from hourglass.workflow.definition import FailurePolicy, PhaseDefinition, TriggerMode, WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import alarm_plan_of, decode_continuous_metadata, tick_schedule_of

SHOWN_DIGITS = 4
"""The number of hex digits shown at each end of an abbreviated AVS address."""
BASIS_POINTS_PER_PERCENT = 100
UNITS = ((86_400, "d"), (3_600, "h"), (60, "min"), (1, "s"))
HASH_ONLY = "long results stored by hash"
SAFE_CHARACTERS = frozenset(" .,-_/+=")
"""Characters other than ASCII letters and digits that need no escaping in Mermaid or YAML."""


@dataclass(frozen=True, slots=True)
class DiagramNode:
    """A diagram node that represents one phase."""

    name: str
    lines: tuple[str, ...]
    """The label's lines, starting with the phase type and operator set."""
    is_fallback: bool
    """True if the phase is another phase's fallback."""


@dataclass(frozen=True, slots=True)
class DiagramEdge:
    """An edge from a phase to a dependent phase or to its fallback."""

    source: PhaseIndex
    target: PhaseIndex
    is_fallback: bool


@dataclass(frozen=True, slots=True)
class Drawing:
    """A workflow diagram. Nodes are ordered by phase index."""

    title: str
    nodes: tuple[DiagramNode, ...]
    edges: tuple[DiagramEdge, ...]


def build_drawing(definition: WorkflowDefinition) -> Drawing:
    """Build the diagram of a definition that has passed `validate`."""
    fallbacks = definition.fallbacks
    title = definition.name
    if definition.execution_timeout_s:
        title += f" (at most {format_duration(definition.execution_timeout_s)})"
    return Drawing(
        title,
        tuple(
            DiagramNode(phase.name, tuple(_label_lines(phase)), index in fallbacks)
            for index, phase in enumerate(definition.phases)
        ),
        tuple(_build_edges(definition)),
    )


def format_duration(seconds: int) -> str:
    """Format seconds as a duration, for example 3690 as "1 h 1 min 30 s"."""
    parts = []
    for size, unit in UNITS:
        count, seconds = divmod(seconds, size)
        if count:
            parts.append(f"{count} {unit}")
    return " ".join(parts) or "0 s"


def format_threshold(basis_points: int) -> str:
    """Format a threshold, for example 6667 as "66.67 % of stake" and 0 as "any stake"."""
    if basis_points == 0:
        return "any stake"
    whole, rest = divmod(basis_points, BASIS_POINTS_PER_PERCENT)
    decimals = f".{rest:02d}".rstrip("0") if rest else ""
    return f"{whole}{decimals} % of stake"


def _build_edges(definition: WorkflowDefinition) -> Iterator[DiagramEdge]:
    for number, phase in enumerate(definition.phases):
        index = PhaseIndex(number)
        fallback = phase.fallback
        # A fallback has the same dependencies as its primary phase, so only the edge from that phase is drawn.
        if index not in definition.fallbacks:
            yield from (DiagramEdge(dependency, index, False) for dependency in phase.dependencies)
        if fallback is not None:
            yield DiagramEdge(index, fallback, True)


# ── Node labels ─────────────────────────────────────────────────────────────────────────────────────────


def _label_lines(phase: PhaseDefinition) -> Iterator[str]:
    avs = phase.options.avs
    yield f"{phase.phase_type.name}, set {phase.operator_set_id}" + (
        f" of {_abbreviate_address(avs)}" if avs else ""
    )
    yield f"{format_threshold(phase.consensus_threshold)}, {format_duration(phase.timeout_s)}"
    if phase.required_stake:
        yield f"at least {phase.required_stake} stake"
    if PLANS[phase.phase_type].ticks:
        yield _ticks_label(phase)
    if PLANS[phase.phase_type].gated:
        yield from _condition_labels(phase)
    if phase.options.effective_max_attempts > 1:
        yield f"up to {phase.options.effective_max_attempts} attempts"
    if phase.options.on_failure is FailurePolicy.CONTINUE:
        yield "on failure: continue"
    if phase.hash_only:
        yield HASH_ONLY


def _ticks_label(phase: PhaseDefinition) -> str:
    interval_s = decode_continuous_metadata(phase.metadata).interval_s
    ending = ", until an alarm" if alarm_plan_of(phase) else ""
    ticks = tick_schedule_of(phase.metadata, 0, phase.timeout_s).tick_count
    return f"{ticks} tick{'s' if ticks != 1 else ''}, each {format_duration(interval_s)}{ending}"


def _condition_labels(phase: PhaseDefinition) -> Iterator[str]:
    checker = "a source" if phase.options.trigger_mode is TriggerMode.SOURCE else "its operators"
    condition = describe_condition(decode_whole_condition(phase))
    yield f"when {condition[:1].lower()}{condition[1:]}, checked by {checker}"
    if (wait := wait_of(phase)) is not None and wait.form is not WaitForm.OPEN_ENDED:
        outcome = "False" if wait.form is WaitForm.BOOL else "skipped"
        yield f"{outcome} after {format_duration(wait.window_s)}"
    elif phase.options.skip_if_unmet:
        yield "otherwise skipped"


def _abbreviate_address(address: Address) -> str:
    text = str(address)
    return f"{text[: 2 + SHOWN_DIGITS]}…{text[-SHOWN_DIGITS:]}"


# ── Mermaid ───────────────────────────────────────────────────────────────────────────────────────────


def render_mermaid(definition: WorkflowDefinition) -> str:
    """Render the workflow as a Mermaid flowchart (https://mermaid.js.org), for embedding in Markdown."""
    drawing = build_drawing(definition)
    lines = ["---", f'title: "{_escape_yaml(drawing.title)}"', "---", "flowchart TD"]
    for index, node in enumerate(drawing.nodes):
        label = "<br/>".join((f"<b>{_escape_mermaid(node.name)}</b>", *map(_escape_mermaid, node.lines)))
        opening, closing = ("([", "])") if node.is_fallback else ("[", "]")
        lines.append(f'    p{index}{opening}"{label}"{closing}')
    for edge in drawing.edges:
        arrow = "-. on failure .->" if edge.is_fallback else "-->"
        lines.append(f"    p{edge.source} {arrow} p{edge.target}")
    return "\n".join(lines) + "\n"


def _is_safe_character(character: str) -> bool:
    return character in SAFE_CHARACTERS or (character.isascii() and character.isalnum())


def _escape_mermaid(text: str) -> str:
    """Escape special characters as Mermaid entity codes."""
    return "".join(
        character if _is_safe_character(character) else f"#{ord(character)};" for character in text
    )


def _escape_yaml(text: str) -> str:
    """Escape text for a double-quoted YAML scalar, which uses the same UTF-16 escapes as JSON."""
    units = text.encode("utf-16-be", "surrogatepass")
    return "".join(
        chr(unit) if unit < 128 and _is_safe_character(chr(unit)) else f"\\u{unit:04x}"
        for unit in (int.from_bytes(units[offset : offset + 2], "big") for offset in range(0, len(units), 2))
    )
