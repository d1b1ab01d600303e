"""Phases that operators can work before the chain has started them, and the round in which they sign these."""

from collections.abc import Iterable

from hourglass.workflow.definition import PhaseDefinition, TriggerMode
from hourglass.workflow.identifiers import PhaseIndex, Round
from hourglass.workflow.phases import PLANS
from hourglass.workflow.trigger_encoding import decode
from hourglass.workflow.trigger_rules import chain_events, decided

FIRST_ROUND_AHEAD = Round(2**31)
"""In this round operators sign what the chain has yet to start. What they have signed there in vain leaves round 0
free. The state machine has the same constant."""
ROUNDS_AHEAD = 32
"""The number of speculative rounds that the state machine accepts: one for each aggregator that it can list."""
HANDLER_ROUNDS_AHEAD = range(FIRST_ROUND_AHEAD, FIRST_ROUND_AHEAD + 4)
"""The speculative rounds in which agents sign a handler's result: each failed forecast uses one up. Requests are not
signed, so this also bounds the signatures that anybody can ask for."""
AHEAD_OF_START = "ahead of its start"
"""What people read of what was said about a phase before the chain had started it."""


def round_name(round: Round) -> str:
    """A round as people read it, within a sentence."""
    return f"the round {AHEAD_OF_START}" if round >= FIRST_ROUND_AHEAD else f"round {round}"


def can_go_ahead(phase: PhaseDefinition, results: Iterable[tuple[PhaseIndex, bytes | None]]) -> bool:
    """Whether a phase can be worked from earlier results alone, as far as its definition says.

    It has no ticks then, no source triggers it, and its condition needs nothing but these results.
    """
    if PLANS[phase.phase_type].ticks or phase.options.trigger_mode is TriggerMode.SOURCE:
        return False
    if not phase.trigger_condition:
        return True
    condition = decode(phase.trigger_condition, phase.dependencies)
    return decided(condition, results) is True and not chain_events(condition)
