"""Makes `ExecutionCover` refuse a workflow with a waiting branch, which a buyer could let miss its deadline.

Deployed contracts see no wait in the metadata. They insure a phase that is skipped if its condition is unmet, and whose
condition only compares results. A waiting phase therefore gets an equivalent form that is not of this kind.
"""

from dataclasses import replace

from hourglass.errors import DefinitionError
from hourglass.workflow.conditions.forms import conjuncts, join_all
from hourglass.workflow.conditions.stored_waits import wait_of
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    HasResult,
    ResultCompare,
    TriggerError,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import decode, encode, map_leaves
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition


def with_uninsured_waits(definition: WorkflowDefinition) -> WorkflowDefinition:
    """Return an equivalent definition that cannot be insured if it has a wait. Raises DefinitionError."""
    if not definition.execution_timeout_s:
        return definition  # It cannot be insured anyway, and a longer condition costs gas.
    phases = (phase if wait_of(phase) is None else _as_uninsured(phase) for phase in definition.phases)
    return replace(definition, phases=tuple(phases))


def _as_uninsured(phase: PhaseDefinition) -> PhaseDefinition:
    gates = decode(phase.trigger_condition, phase.dependencies)
    if any(isinstance(leaf, HasResult) for leaf in leaves_of(gates)):
        return phase
    tests = (leaf for leaf in (*conjuncts(gates), *leaves_of(gates)) if isinstance(leaf, ResultCompare))
    if (test := next(tests, None)) is None:
        return replace(phase, options=replace(phase.options, skip_if_unmet=False))  # It is never unmet.
    # A comparison is false without a result, so the added test changes nothing.
    has_result = HasResult(test.phase_index)
    if test in conjuncts(gates):
        longer = join_all([gates, has_result])
    else:
        longer = map_leaves(gates, lambda leaf: AllOf((leaf, has_result)) if leaf is test else leaf)
    try:
        return replace(phase, trigger_condition=encode(longer))
    except TriggerError as error:
        raise DefinitionError(
            f"phase {phase.name!r}: its tests of results are too long for a wait in a workflow with a `timeout`: "
            "return them from an earlier `bool` phase, and test that.",
            error.rule,
        ) from error
