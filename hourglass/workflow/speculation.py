"""Speculative execution: which phases operators may run before they start on-chain, and the rounds they sign in."""

from collections.abc import Iterable

from hourglass.workflow.definition import PhaseDefinition, TriggerMode
from hourglass.workflow.identifiers import PhaseIndex, Round
from hourglass.workflow.phases import PLANS
from hourglass.workflow.trigger_encoding import decode
from hourglass.workflow.trigger_rules import chain_events, evaluate_from_results

FIRST_SPECULATIVE_ROUND = Round(2**31)
"""The first round number reserved for speculative signatures. A separate range keeps round 0 available if a speculative
result is discarded. The state machine defines the same constant.
"""
SPECULATIVE_ROUND_COUNT = 32
"""The number of speculative rounds that the state machine accepts: one per aggregator that it can list."""
SPECULATIVE_HANDLER_ROUNDS = range(FIRST_SPECULATIVE_ROUND, FIRST_SPECULATIVE_ROUND + 4)
"""The speculative rounds in which agents sign handler results. Each wrong prediction uses up one round. Requests are
unauthenticated, so this range also limits how many signatures a third party can obtain.
"""
SPECULATIVE_LABEL = "ahead of its start"
"""The label shown to users for messages about a phase that had not yet started on-chain."""


def format_round(round: Round) -> str:
    """Format a round number for use within a sentence."""
    return f"the round {SPECULATIVE_LABEL}" if round >= FIRST_SPECULATIVE_ROUND else f"round {round}"


def can_run_speculatively(phase: PhaseDefinition, results: Iterable[tuple[PhaseIndex, bytes | None]]) -> bool:
    """Return True if operators may execute the phase speculatively, before its dependencies' results are on-chain.

    The phase must have no ticks and no trigger source. If it has a condition, the dependencies' results must be enough
    to satisfy it.
    """
    if PLANS[phase.phase_type].ticks or phase.options.trigger_mode is TriggerMode.SOURCE:
        return False
    if not phase.trigger_condition:
        return True
    condition = decode(phase.trigger_condition, phase.dependencies)
    return evaluate_from_results(condition, results) is True and not chain_events(condition)
