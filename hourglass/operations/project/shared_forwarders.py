"""The rule by which several phases share one `ResultForwarder`. It performs no I/O."""

from collections.abc import Mapping, Sequence, Set
from itertools import combinations

from hourglass.extensions.delivery.contracts.forwarder import SEPARATE_NEEDS, SHARED
from hourglass.workflow.authoring.call_expiry import default_result_age_s
from hourglass.workflow.conditions.formulas import FALSE
from hourglass.workflow.conditions.outcomes import Outcomes
from hourglass.workflow.conditions.published_exclusion import exclude_each_other
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.streams.actions import MAX_LIFETIME_S
from hourglass.workflow.streams.series import sends_calls


def encode_phases(definition: WorkflowDefinition, indexes: Sequence[int]) -> int:
    """Return the `phaseIndex` of a forwarder that serves these phases."""
    if len(indexes) == 1:
        return indexes[0]
    needs = 0 if _are_branches(definition, indexes) else SEPARATE_NEEDS
    return SHARED | needs | sum(1 << index for index in indexes)


def suits_phases(deployed: int, definition: WorkflowDefinition, indexes: Sequence[int]) -> bool:
    """Return True if a forwarder's `phaseIndex` is the one that this release or 0.9.0 gives these phases."""
    if deployed == (wanted := encode_phases(definition, indexes)):
        return True
    return deployed == wanted | SEPARATE_NEEDS and not _were_known_as_branches(definition, indexes)


def longest_age_s(ages_s: Sequence[int]) -> int:
    """Return the `maxResultAge` that suits all phases. Zero means no limit."""
    return max(ages_s) if all(ages_s) else 0


def explain_conflict(
    definition: WorkflowDefinition,
    indexes: Sequence[int],
    lifetimes: Mapping[int, int | None],
    payloads: Set[bytes] | None,
) -> str:
    """Return the reason why the phases cannot share a forwarder, with a remedy, or "" if they can."""
    phases = [definition.phases[index] for index in indexes]
    subject = f"the phases {', '.join(repr(phase.name) for phase in phases)} share a forwarder, but"
    remedy = "declare another forwarder in hourglass.yaml, and name it in `deliver_to`"
    unstated = [repr(definition.phases[index].name) for index in indexes if lifetimes.get(index) is None]
    if len(phases) < 2:
        return ""
    if any(map(sends_calls, phases)):
        return f"{subject} a `watch` needs its own: {remedy}"
    if 1 << max(indexes) >= SEPARATE_NEEDS:
        return f"{subject} only a workflow's first {SEPARATE_NEEDS.bit_length() - 1} phases can: {remedy}"
    if not unstated:
        return ""
    # Calls without terms have only the forwarder's `maxResultAge`, which also decides whether they can be void.
    shortest_s, *_, longest_s = sorted(default_result_age_s(phase, None, payloads) for phase in phases)
    if not _are_branches(definition, indexes):
        cause = "more than one of them can act in an execution"
    elif (
        len(unstated) < len(phases) or longest_s > 2 * shortest_s or shortest_s <= MAX_LIFETIME_S < longest_s
    ):
        cause = "their calls last for different times"
    else:
        return ""
    return (
        f'{subject} {cause}. Give {" and ".join(unstated)} `calls_expire="5m"` for a response, or '
        f'`calls_expire="never"` for work that is owed. Or {remedy}'
    )


def _are_branches(definition: WorkflowDefinition, indexes: Sequence[int]) -> bool:
    """Return True if at most one of the phases has a result in any execution."""
    outcomes = Outcomes.of_definition(definition)
    return all(
        first in definition.fallback_chain(second)
        or second in definition.fallback_chain(first)
        or outcomes.runs(first) & outcomes.runs(second) is FALSE
        for first, second in combinations(map(PhaseIndex, indexes), 2)
    )


def _were_known_as_branches(definition: WorkflowDefinition, indexes: Sequence[int]) -> bool:
    """Return True if release 0.9.0 could prove `_are_branches`. If not, its forwarder has separate needs."""
    # Another phase's result may come from its fallback, and then proves nothing about its condition.
    conditions = [
        decode(phase.trigger_condition, phase.dependencies)
        if phase.trigger_condition and (index in indexes or phase.fallback is None)
        else None
        for index, phase in enumerate(definition.phases)
    ]
    return all(
        first in definition.fallback_chain(second)
        or second in definition.fallback_chain(first)
        or exclude_each_other(first, second, conditions)
        for first, second in combinations(map(PhaseIndex, indexes), 2)
    )
