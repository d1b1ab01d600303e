"""The rules for speculative execution, in which operators run a phase before it has started on-chain."""

from collections.abc import Iterable

from hourglass.workflow.conditions.stored_waits import ended_wait_of, wait_of
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import chain_events, evaluate_from_results
from hourglass.workflow.definition import PhaseDefinition, TriggerMode
from hourglass.workflow.identifiers import FIRST_SPECULATIVE_ROUND as FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phases import PLANS

SPECULATIVE_ROUND_COUNT = 32
"""The number of speculative rounds that the state machine accepts. It equals the maximum number of aggregators, so each
aggregator can lead one round.
"""
SPECULATIVE_HANDLER_ROUNDS = range(FIRST_SPECULATIVE_ROUND, FIRST_SPECULATIVE_ROUND + 4)
"""The rounds in which an agent may sign a handler's result before the phase has started on-chain.

Each time the predicted inputs turn out to be wrong, the next round is used. Anyone can request such a signature, so the
short range also limits how many signatures an attacker can collect.
"""


def can_run_speculatively(phase: PhaseDefinition, results: Iterable[tuple[PhaseIndex, bytes | None]]) -> bool:
    """Return True if operators may run the phase before the results of its dependencies are on-chain.

    CONTINUOUS phases and phases that wait for a trigger source never qualify. A phase with a condition qualifies only
    if the dependencies' results alone satisfy the condition.
    """
    if PLANS[phase.phase_type].ticks or phase.options.trigger_mode is TriggerMode.SOURCE:
        return False
    if not phase.trigger_condition:
        return True
    if wait_of(phase) is not None or ended_wait_of(phase) is not None:
        return False
    condition = decode(phase.trigger_condition, phase.dependencies)
    return evaluate_from_results(condition, results) is True and not chain_events(condition)
