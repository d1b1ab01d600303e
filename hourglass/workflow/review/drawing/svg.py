"""Renders a workflow as a self-contained SVG image, without external fonts, scripts or style sheets.

The image has its own background, so it is legible on any page, and it follows the viewer's dark or light mode.
"""

import unicodedata
from collections.abc import Iterator, Sequence
from xml.sax.saxutils import escape

from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.review.drawing.diagram import DiagramNode, Drawing, build_drawing
from hourglass.workflow.review.drawing.layout import Layout, lay_out

CELL_WIDTH = 7.5
"""The width of one character cell in pixels. Wide characters take two cells."""
LINE_HEIGHT = 17
PADDING = 12
MARGIN = 24
TITLE_HEIGHT = 36
MAX_CELLS = 34
MAX_LINES = 4
"""The maximum number of lines to which one label is wrapped. The node's tooltip shows the full text."""
ELLIPSIS = "…"
STYLE = """
    svg { --paper: #ffffff; --ink: #1f2328; --faint: #59636e; --box: #f6f8fa; --line: #8c959f; --stand-in: #9a6700; }
    @media (prefers-color-scheme: dark) {
      svg { --paper: #0d1117; --ink: #e6edf3; --faint: #9198a1; --box: #161b22; --line: #6e7681; --stand-in: #d29922; }
    }
    .paper { fill: var(--paper); }
    text { font: 12.5px ui-monospace, Menlo, Consolas, monospace; fill: var(--faint); white-space: pre; }
    .title { font-size: 15px; font-weight: bold; fill: var(--ink); }
    .name { font-weight: bold; fill: var(--ink); }
    .node rect { fill: var(--box); stroke: var(--line); }
    .stand-in rect { stroke: var(--stand-in); stroke-dasharray: 5 3; }
    .edge { fill: none; stroke: var(--line); stroke-width: 1.4; marker-end: url(#arrow); }
    .fallback { stroke: var(--stand-in); stroke-dasharray: 5 3; marker-end: url(#arrow-stand-in); }
    #arrow path { fill: var(--line); }
    #arrow-stand-in path { fill: var(--stand-in); }
"""


def render_svg(definition: WorkflowDefinition) -> str:
    """Render a definition that has passed `validate` as an SVG document."""
    drawing = build_drawing(definition)
    texts = [_wrap_node_labels(node) for node in drawing.nodes]
    layout = lay_out(drawing, [_node_size(lines) for lines in texts])
    title = _truncate(drawing.title, MAX_CELLS * 2)
    width = max(layout.width, _display_width(title) * CELL_WIDTH * 1.25) + 2 * MARGIN
    height = layout.height + TITLE_HEIGHT + 2 * MARGIN
    size = f'width="{width:g}" height="{height:g}"'
    return "\n".join(
        (
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {width:g} {height:g}" role="img">',
            f"  <title>{_escape_xml(drawing.title)}</title>",
            f"  <style>{STYLE}  </style>",
            *_arrow_markers(),
            f'  <rect class="paper" {size} rx="8"/>',
            f'  <text class="title" x="{MARGIN}" y="{MARGIN + LINE_HEIGHT}">{_escape_xml(title)}</text>',
            f'  <g transform="translate({(width - layout.width) / 2:g} {MARGIN + TITLE_HEIGHT})">',
            *_render_edges(layout),
            *_render_nodes(drawing, texts, layout),
            "  </g>",
            "</svg>",
            "",
        )
    )


def _arrow_markers() -> Iterator[str]:
    yield "  <defs>"
    for name in ("arrow", "arrow-stand-in"):
        yield (
            f'    <marker id="{name}" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" '
            'orient="auto"><path d="M0 0 L8 4 L0 8 z"/></marker>'
        )
    yield "  </defs>"


def _render_edges(layout: Layout) -> Iterator[str]:
    for edge, points in layout.routes:
        kind = "edge fallback" if edge.is_fallback else "edge"
        yield f'    <path class="{kind}" data-edge="{edge.source}-{edge.target}" d="{edge_path(points)}"/>'


def edge_path(points: Sequence[tuple[float, float]]) -> str:
    """Return SVG path data that runs straight down through each layer, with an S-curve between layers."""
    (x, y), *rest = points
    steps = [f"M{x:g} {y:g}"]
    for number, (to_x, to_y) in enumerate(rest):
        if number % 2:
            half = (y + to_y) / 2
            steps.append(f"C{x:g} {half:g} {to_x:g} {half:g} {to_x:g} {to_y:g}")
        else:
            steps.append(f"L{to_x:g} {to_y:g}")
        x = to_x
        y = to_y
    return " ".join(steps)


def _render_nodes(drawing: Drawing, texts: Sequence[Sequence[str]], layout: Layout) -> Iterator[str]:
    for index, (node, lines, box) in enumerate(zip(drawing.nodes, texts, layout.boxes, strict=True)):
        names = len(_wrap(node.name))
        yield f'    <g class="node{" stand-in" if node.is_fallback else ""}" data-phase="{index}">'
        yield f"      <title>{_escape_xml('; '.join((node.name, *node.lines)))}</title>"
        yield f'      <rect x="{box.x:g}" y="{box.y:g}" width="{box.width:g}" height="{box.height:g}" rx="6"/>'
        for number, line in enumerate(lines):
            y = box.y + PADDING + LINE_HEIGHT * (number + 0.75)
            kind = ' class="name"' if number < names else ""
            yield f'      <text{kind} x="{box.x + PADDING:g}" y="{y:g}">{_escape_xml(line)}</text>'
        yield "    </g>"


# ── Text ──────────────────────────────────────────────────────────────────────────────────────────────


def _wrap_node_labels(node: DiagramNode) -> tuple[str, ...]:
    return tuple(part for line in (node.name, *node.lines) for part in _wrap(line))


def _node_size(lines: Sequence[str]) -> tuple[float, float]:
    return max(map(_display_width, lines)) * CELL_WIDTH + 2 * PADDING, len(lines) * LINE_HEIGHT + 2 * PADDING


def _wrap(text: str) -> list[str]:
    """Break the text into lines that fit a node, at spaces if possible, at most MAX_LINES."""
    lines: list[str] = []
    rest = text
    while _display_width(rest) > MAX_CELLS and len(lines) < MAX_LINES - 1:
        head = _truncate(rest, MAX_CELLS, ellipsis="")
        at_space = head.rfind(" ")
        if at_space > 0:
            head = head[:at_space]
        lines.append(head)
        rest = rest[len(head) :].removeprefix(" ")
    return [*lines, _truncate(rest, MAX_CELLS)]


def _truncate(text: str, cells: int, ellipsis: str = ELLIPSIS) -> str:
    """Truncate the text to `cells` character cells, ending with `ellipsis` if it was shortened."""
    if _display_width(text) <= cells:
        return text
    kept = ""
    room = cells - len(ellipsis)
    for character in text:
        room -= _display_width(character)
        if room < 0:
            break
        kept += character
    return kept + ellipsis


def _display_width(text: str) -> int:
    return sum(2 if unicodedata.east_asian_width(character) in "WF" else 1 for character in text)


def _escape_xml(text: str) -> str:
    """Escape text as XML character data, replacing characters that XML forbids with U+FFFD."""
    return escape(
        "".join(
            character if _is_xml_character(character) else "\N{REPLACEMENT CHARACTER}" for character in text
        )
    )


def _is_xml_character(character: str) -> bool:
    code = ord(character)
    return 0x20 <= code < 0xD800 or 0xE000 <= code < 0xFFFE or code >= 0x10000
