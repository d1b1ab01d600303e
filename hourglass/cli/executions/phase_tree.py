"""Renders an execution's phases as a tree, with stake bars and transactions."""

from collections.abc import Mapping, Sequence
from typing import Any

from rich.text import Text
from rich.tree import Tree

from hourglass.cli.executions.phase_lines import (
    describe_contracts,
    describe_delivery,
    describe_result,
    describe_start,
)
from hourglass.reasons import Reason

BAR_CELLS = 24
FULL_BPS = 10_000
FILLED_CELL = "█"
EMPTY_CELL = "░"
THRESHOLD_MARKER = "│"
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
UNMET = f": {Reason.CONDITION_UNMET.code} ("
ROUTINE = tuple(
    f": {reason.code} ("
    for reason in (
        Reason.LATE,
        Reason.NO_ANSWER,
        Reason.NOT_AHEAD,
        Reason.PHASE_NOT_OPEN,
        Reason.STILL_WORKING,
    )
)
"""The reasons of operators that are no cause for alarm, unless the phase has failed."""


def build_phase_tree(title: str, rows: Sequence[Mapping[str, Any]]) -> Tree:
    """Build the tree, placing each phase under its dependency with the highest index."""
    heading = (line for line in (describe_start(rows), describe_contracts(rows)) if line)
    tree = Tree(Text.assemble((title, "bold"), *(f"\n{line}" for line in heading)))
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


def _has_failed(row: Mapping[str, Any]) -> bool:
    return bool(row.get("missed")) or row["status"] not in STATUS_STYLES


def _format_headline(row: Mapping[str, Any]) -> Text:
    style = "red" if _has_failed(row) else STATUS_STYLES[row["status"]]
    text = Text.assemble(
        (f"{row['phase']} {row['name']}", "bold"), f"  {row['type']}  ", (str(row["status"]), style)
    )
    if row.get("missed"):
        text.append(", failed: no result by its deadline", style=style)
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
    lines = [Text(row["condition"])] if row.get("condition") else []
    has_failed = _has_failed(row)
    problems = row["not counted"].splitlines()
    if row["status"] == "SKIPPED" and not has_failed:
        problems = []
    elif not has_failed:
        problems = [line for line in problems if UNMET not in line]
    # Operators sign nothing while a condition does not hold.
    if row["signed bps"] is not None and (row["signed bps"] or problems or not lines):
        lines.append(
            Text.assemble(stake_bar(row["signed bps"], row["needed bps"]), f" {row['stake signed']}")
        )
    if row["signed by"]:
        lines.append(Text(f"signed by {', '.join(row['signed by'])}"))
    lines += [Text(approval_line) for approval_line in map(_format_approvals, row.get("approvals", ()))]
    if row["ticks"]:
        lines.append(Text(f"ticks {row['ticks']}"))
    for line in problems:
        is_routine = not has_failed and any(phrase in line for phrase in ROUTINE)
        lines.append(Text(line, style="dim" if is_routine else "red"))
    if row["result text"]:
        lines.append(Text(f"result {describe_result(row)}"))
    for delivery in row.get("deliveries", ()):
        lines.append(Text(describe_delivery(delivery), style="red" if delivery["failed"] else ""))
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
