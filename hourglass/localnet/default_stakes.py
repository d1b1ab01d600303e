"""Scales the made-up stakes of a test network to what a workflow requires in production."""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from hourglass.operations.project.settings import ProjectConfig
    from hourglass.workflow.authoring.workflow import Workflow


def required_stake_of(workflows: Iterable[Workflow], project: ProjectConfig) -> int:
    """Return the greatest stake that a phase, a policy or a feed requires of an operator set."""
    stakes = [phase.settings.required_stake for workflow in workflows for phase in workflow.phases]
    stakes += [policy.min_stake or 0 for policy in project.policies.values()]
    return max((*stakes, *(feed.min_stake or 0 for feed in project.feeds.values())), default=0)


def scale_stakes(weights: Sequence[int], required: int) -> tuple[int, ...]:
    """Return the weights. If their total is below `required`, multiply them so that it is at least twice that."""
    total = sum(weights)
    factor = 1 if total >= required else -(-2 * required // total)
    return tuple(weight * factor for weight in weights)
