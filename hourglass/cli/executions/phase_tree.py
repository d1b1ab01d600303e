"""Renders an execution as a tree of phases, with status, stake bars, signers, time left and transactions."""

from collections.abc import Mapping, Sequence
from typing import Any

from rich.text import Text
from rich.tree import Tree

BAR_CELLS = 24
FULL_BPS = 10_000
FILLED_CELL, EMPTY_CELL, THRESHOLD_MARKER = "█", "░", "│"
STATUS_STYLES: Mapping[str, str] = {
    "COMPLETED": "green",
    "VERIFIED": "green",
    "ACTIVE": "yellow",
    "CREATED": "yellow",
    "CONDITIONAL_WAITING": "cyan",
    "PENDING": "dim",
    "SKIPPED": "dim",
    "INTERRUPTED": "dim",
}
"""The display style of each status. Statuses that are not listed are red."""


def build_phase_tree(title: str, rows: Sequence[Mapping[str, Any]]) -> Tree:
    """Build the tree, placing each phase under its dependency with the highest index."""
    tree = Tree(Text(title, style="bold"))
    nodes: dict[int, Tree] = {}
    pending = list(rows)
    while pending:
        # Phases may be defined in any order. The graph is acyclic, so at least one phase is always ready.
        ready = next(row for row in pending if all(dependency in nodes for dependency in row["after"]))
        pending.remove(ready)
        above = nodes[max(ready["after"])] if ready["after"] else tree
        node = nodes[ready["phase"]] = above.add(_format_headline(ready))
        for line in _format_details(ready):
            node.add(line)
    return tree


def _format_headline(row: Mapping[str, Any]) -> Text:
    style = STATUS_STYLES.get(row["status"], "red")
    text = Text.assemble(
        (f"{row['phase']} {row['name']}", "bold"), f"  {row['type']}  ", (str(row["status"]), style)
    )
    if row["progress"]:
        text.append(f", {row['progress']}")
    if row["attempt"] not in ("", 0, 1):
        text.append(f", attempt {row['attempt']}")
    if row["seconds left"] != "":
        text.append(f"  {row['seconds left']} s left")
    if len(row["after"]) > 1:
        text.append(f"  after {' and '.join(map(str, row['after']))}", style="dim")
    return text


def _format_details(row: Mapping[str, Any]) -> list[Text]:
    lines = []
    if row["signed bps"] is not None:
        lines.append(
            Text.assemble(stake_bar(row["signed bps"], row["needed bps"]), f" {row['stake signed']}")
        )
    if row["signed by"]:
        lines.append(Text(f"signed by {', '.join(row['signed by'])}"))
    lines += [Text(approval_line) for approval_line in map(_format_approvals, row.get("approvals", ()))]
    if row["ticks"]:
        lines.append(Text(f"ticks {row['ticks']}"))
    lines += [Text(line, style="red") for line in row["not counted"].splitlines()]
    if row["result"]:
        lines.append(Text(f"result {row['result']}"))
    if row.get("delivery"):
        lines.append(Text(row["delivery"]))
    lines += [
        Text(f"{transaction['what']} {transaction['transaction']}", style="dim")
        for transaction in row["transactions"]
    ]
    return lines


def _format_approvals(state: Mapping[str, Any]) -> str:
    approved, missing = (", ".join(state[key]) or "none" for key in ("approved", "missing"))
    return f"{len(state['approved'])} of {state['required']} approvals: {approved}; missing: {missing}"


def stake_bar(signed_bps: int, needed_bps: int) -> Text:
    """Render a bar of the share of stake that has signed, with a marker at the quorum threshold."""
    filled = signed_bps * BAR_CELLS // FULL_BPS
    mark = min(BAR_CELLS - 1, needed_bps * BAR_CELLS // FULL_BPS)
    cells = [FILLED_CELL if cell < filled else EMPTY_CELL for cell in range(BAR_CELLS)]
    cells[mark] = THRESHOLD_MARKER
    return Text("".join(cells), style="green" if signed_bps >= needed_bps else "yellow")
