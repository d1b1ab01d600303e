"""Places a drawing's nodes in layers, each below its dependencies, with few crossing edges.

This is Sugiyama's method in its simplest form: an edge across several layers gets a waypoint in each, so that it runs
between nodes. Edges from one node share their waypoints: each of 64 phases may depend on all earlier ones. Then each
layer is sorted by its neighbours' positions, down and up a few times.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from hourglass.workflow.drawing.diagram import DiagramEdge, Drawing

SWEEPS = 2
"""Each goes down and up. More rarely change a graph of at most 64 nodes."""
NODE_GAP = 28
LAYER_GAP = 48
WAYPOINT_WIDTH = 12


@dataclass(frozen=True, slots=True)
class Box:
    """A node's rectangle in pixels, from the top left."""

    x: float
    y: float
    width: float
    height: float


@dataclass(frozen=True, slots=True)
class Layout:
    """The boxes by node, and each edge's route to its target's top: from its source's bottom, or from where it leaves
    an earlier route of the same source."""

    boxes: tuple[Box, ...]
    routes: tuple[tuple[DiagramEdge, tuple[tuple[float, float], ...]], ...]
    """The points come in pairs, one for each layer that the edge leaves or crosses, and end at the target."""
    width: float
    height: float


@dataclass(slots=True)
class _Item:
    """A node, or a waypoint of an edge."""

    layer: int
    width: float
    height: float
    above: list["_Item"] = field(default_factory=list)
    below: list["_Item"] = field(default_factory=list)
    place: int = 0
    x: float = 0.0

    @property
    def middle(self) -> float:
        """The x coordinate of its centre."""
        return self.x + self.width / 2


def lay_out(drawing: Drawing, sizes: Sequence[tuple[float, float]]) -> Layout:
    """Place nodes of these sizes."""
    depths = layers_of(drawing)
    nodes = [_Item(depth, *size) for depth, size in zip(depths, sizes, strict=True)]
    lines: dict[tuple[int, bool], list[_Item]] = {}
    chains = [
        _chain(lines.setdefault((edge.source, edge.is_fallback), [nodes[edge.source]]), nodes[edge.target])
        for edge in drawing.edges
    ]
    rows: list[list[_Item]] = [[] for _ in range(max(depths) + 1)]
    for item in (*nodes, *(item for chain in chains for item in chain[1:-1])):
        rows[item.layer].append(item)
    _sort(rows)
    width = max(sum(item.width for item in row) + NODE_GAP * (len(row) - 1) for row in rows)
    heights = [max(item.height for item in row) for row in rows]
    tops = [sum(heights[:layer]) + LAYER_GAP * layer for layer in range(len(rows))]
    for row in rows:
        _spread(row, width)
    boxes = tuple(Box(one.x, tops[one.layer], one.width, one.height) for one in nodes)
    routes = tuple(
        (edge, _route(chain, tops, heights)) for edge, chain in zip(drawing.edges, chains, strict=True)
    )
    return Layout(boxes, routes, width, tops[-1] + heights[-1])


def layers_of(drawing: Drawing) -> tuple[int, ...]:
    """Each node's layer, from 0: one more than its deepest predecessor's."""
    sources: list[list[int]] = [[] for _ in drawing.nodes]
    for edge in drawing.edges:
        sources[edge.target].append(edge.source)
    layers: dict[int, int] = {}

    def layer(index: int) -> int:
        if index not in layers:
            layers[index] = 1 + max(map(layer, sources[index]), default=-1)
        return layers[index]

    return tuple(layer(index) for index in range(len(drawing.nodes)))


def _chain(line: list[_Item], target: _Item) -> list[_Item]:
    """The part of an edge that no earlier one has, linked. `line`: their source, and the waypoints below it so far."""
    length = target.layer - line[0].layer
    shared = min(len(line), length)
    line += [_Item(layer, WAYPOINT_WIDTH, 0.0) for layer in range(line[-1].layer + 1, target.layer)]
    chain = [*line[shared - 1 : length], target]
    for upper, lower in pairwise(chain):
        upper.below.append(lower)
        lower.above.append(upper)
    return chain


def _sort(rows: list[list[_Item]]) -> None:
    for row in rows:
        _number(row)
    for _ in range(SWEEPS):
        for row in rows:
            row.sort(key=lambda item: _mean(item.above, item))
            _number(row)
        for row in reversed(rows):
            row.sort(key=lambda item: _mean(item.below, item))
            _number(row)


def _number(row: Iterable[_Item]) -> None:
    for place, item in enumerate(row):
        item.place = place


def _mean(neighbours: Sequence[_Item], item: _Item) -> float:
    places = [one.place for one in neighbours] or [item.place]
    return sum(places) / len(places)


def _spread(row: Sequence[_Item], width: float) -> None:
    """Place a row's items side by side, centred."""
    x = (width - sum(item.width for item in row) - NODE_GAP * (len(row) - 1)) / 2
    for item in row:
        item.x = x
        x += item.width + NODE_GAP


def _route(
    chain: Sequence[_Item], tops: Sequence[float], heights: Sequence[float]
) -> tuple[tuple[float, float], ...]:
    *through, target = chain
    points = []
    for item in through:
        # An edge from a node that is lower than its row first runs straight down, past its neighbours.
        points.append((item.middle, tops[item.layer] + item.height))
        points.append((item.middle, tops[item.layer] + heights[item.layer]))
    points.append((target.middle, tops[target.layer]))
    return tuple(points)
