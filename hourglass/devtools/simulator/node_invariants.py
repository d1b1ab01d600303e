"""Checks the invariants that only the running nodes' memory can show: their bounds, and whom they accuse."""

import asyncio
from collections.abc import Sequence

from agent.node import MAX_DUTIES
from hourglass.devtools.simulator.invariants import InvariantChecker
from hourglass.devtools.simulator.node import SimulatedNode

MAX_TASKS_PER_NODE = 300
"""The maximum number of asyncio tasks per node, averaged over all nodes. A higher number indicates that tasks are
leaking.
"""


def check_nodes(
    checker: InvariantChecker, agents: Sequence[SimulatedNode], aggregators: Sequence[SimulatedNode]
) -> None:
    """Report a node that exceeds a bound or accuses an honest party. Call this on the simulation's event loop."""
    _check_duty_counts(checker, agents)
    _check_accused_operators(checker, aggregators)
    _check_task_count(checker, len(agents) + len(aggregators))
    _check_named_aggregators(checker, agents)


def _check_duty_counts(checker: InvariantChecker, agents: Sequence[SimulatedNode]) -> None:
    for node in agents:
        if node.inner is not None and len(node.inner.duties) > MAX_DUTIES:
            checker.report_violation(
                f"{node.name} has {len(node.inner.duties)} duties, which exceeds the limit."
            )


def _check_accused_operators(checker: InvariantChecker, aggregators: Sequence[SimulatedNode]) -> None:
    """Check that no honest operator is accused of signing conflicting results."""
    for node in aggregators:
        for accused, _ in [] if node.inner is None else node.inner.accusations.equivocations:
            if accused in checker.honest:
                checker.report_violation(
                    f"{node.name} has slashing evidence against honest operator {accused}."
                )


def _check_task_count(checker: InvariantChecker, node_count: int) -> None:
    tasks = len(asyncio.all_tasks())
    if tasks > MAX_TASKS_PER_NODE * node_count:
        checker.report_violation(
            f"There are {tasks} tasks in {node_count} nodes, which suggests an asyncio task leak."
        )


def _check_named_aggregators(checker: InvariantChecker, agents: Sequence[SimulatedNode]) -> None:
    """Check that no agent's alert names an honest aggregator."""
    for node in agents:
        for named in () if node.inner is None else node.inner.conflicts.named_at:
            if named not in checker.byzantine_aggregators:
                checker.report_violation(f"{node.name} names honest aggregator {named} in an alert.")
