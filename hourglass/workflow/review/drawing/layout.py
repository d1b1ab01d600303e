"""Lays out a diagram in layers, with each node below its dependencies and few edge crossings.

This is a minimal Sugiyama layout. An edge that spans several layers gets a waypoint in each layer, so that it passes
between nodes. Edges from the same node share waypoints, because each of 64 phases may depend on all earlier phases.
Each layer is then sorted by the mean position of its neighbours, in alternating downward and upward sweeps.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from hourglass.workflow.review.drawing.diagram import DiagramEdge, Drawing

SWEEPS = 2
"""The number of down-and-up sorting passes. More passes rarely change a graph of at most 64 nodes."""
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
    """The computed position of each node and the route of each edge.

    An edge starts at the bottom of its source node and ends at the top of its target node. Edges with the same source
    can share their first part. A later edge then starts where it branches off.
    """

    boxes: tuple[Box, ...]
    routes: tuple[tuple[DiagramEdge, tuple[tuple[float, float], ...]], ...]
    """The points through which each edge is drawn. There are two points for each layer that the edge leaves or crosses.
    The last point is at the target node.
    """
    width: float
    height: float


@dataclass(slots=True)
class _LayoutItem:
    """A node, or a waypoint of an edge."""

    layer: int
    width: float
    height: float
    above: list[_LayoutItem] = field(default_factory=list)
    below: list[_LayoutItem] = field(default_factory=list)
    position: int = 0
    x: float = 0.0

    @property
    def center_x(self) -> float:
        """The x coordinate of the item's centre."""
        return self.x + self.width / 2


def lay_out(drawing: Drawing, sizes: Sequence[tuple[float, float]]) -> Layout:
    """Compute the layout of a diagram, given the width and height of each node."""
    depths = assign_layers(drawing)
    nodes = [_LayoutItem(depth, *size) for depth, size in zip(depths, sizes, strict=True)]
    lines: dict[tuple[int, bool], list[_LayoutItem]] = {}
    chains = [
        _link_edge_path(
            lines.setdefault((edge.source, edge.is_fallback), [nodes[edge.source]]), nodes[edge.target]
        )
        for edge in drawing.edges
    ]
    rows: list[list[_LayoutItem]] = [[] for _ in range(max(depths) + 1)]
    for item in (*nodes, *(item for chain in chains for item in chain[1:-1])):
        rows[item.layer].append(item)
    _reduce_crossings(rows)
    width = max(sum(item.width for item in row) + NODE_GAP * (len(row) - 1) for row in rows)
    heights = [max(item.height for item in row) for row in rows]
    tops = [sum(heights[:layer]) + LAYER_GAP * layer for layer in range(len(rows))]
    for row in rows:
        _center_row(row, width)
    boxes = tuple(Box(node.x, tops[node.layer], node.width, node.height) for node in nodes)
    routes = tuple(
        (edge, _route_points(chain, tops, heights)) for edge, chain in zip(drawing.edges, chains, strict=True)
    )
    return Layout(boxes, routes, width, tops[-1] + heights[-1])


def assign_layers(drawing: Drawing) -> tuple[int, ...]:
    """Return each node's layer: 0 for roots, otherwise one more than the layer of its deepest predecessor."""
    sources: list[list[int]] = [[] for _ in drawing.nodes]
    for edge in drawing.edges:
        sources[edge.target].append(edge.source)
    layers: dict[int, int] = {}

    def layer(index: int) -> int:
        if index not in layers:
            layers[index] = 1 + max(map(layer, sources[index]), default=-1)
        return layers[index]

    return tuple(layer(index) for index in range(len(drawing.nodes)))


def _link_edge_path(line: list[_LayoutItem], target: _LayoutItem) -> list[_LayoutItem]:
    """Connect an edge's waypoints to `target`, and return the new part of the path.

    Edges with the same source node share waypoints. `line` holds the source node and the existing waypoints. New
    waypoints are appended to `line`.
    """
    length = target.layer - line[0].layer
    shared = min(len(line), length)
    line += [_LayoutItem(layer, WAYPOINT_WIDTH, 0.0) for layer in range(line[-1].layer + 1, target.layer)]
    chain = [*line[shared - 1 : length], target]
    for upper, lower in pairwise(chain):
        upper.below.append(lower)
        lower.above.append(upper)
    return chain


def _reduce_crossings(rows: list[list[_LayoutItem]]) -> None:
    for row in rows:
        _assign_positions(row)
    for _ in range(SWEEPS):
        for row in rows:
            row.sort(key=lambda item: _mean_neighbour_position(item.above, item))
            _assign_positions(row)
        for row in reversed(rows):
            row.sort(key=lambda item: _mean_neighbour_position(item.below, item))
            _assign_positions(row)


def _assign_positions(row: Iterable[_LayoutItem]) -> None:
    for place, item in enumerate(row):
        item.position = place


def _mean_neighbour_position(neighbours: Sequence[_LayoutItem], item: _LayoutItem) -> float:
    places = [neighbour.position for neighbour in neighbours] or [item.position]
    return sum(places) / len(places)


def _center_row(row: Sequence[_LayoutItem], width: float) -> None:
    x = (width - sum(item.width for item in row) - NODE_GAP * (len(row) - 1)) / 2
    for item in row:
        item.x = x
        x += item.width + NODE_GAP


def _route_points(
    chain: Sequence[_LayoutItem], tops: Sequence[float], heights: Sequence[float]
) -> tuple[tuple[float, float], ...]:
    *through, target = chain
    points = []
    for item in through:
        # If a node is shorter than its row, its edge first runs straight down to clear the neighbouring nodes.
        points.append((item.center_x, tops[item.layer] + item.height))
        points.append((item.center_x, tops[item.layer] + heights[item.layer]))
    points.append((target.center_x, tops[target.layer]))
    return tuple(points)
