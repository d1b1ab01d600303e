"""Looks up the phases that an author's options name."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.conditions.trigger_conditions import Condition, TriggerError
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.limits import MAX_PHASES

Phases = Sequence[Phase[Any]]


def resolve_phases(listed: Iterable[object], phases: Phases) -> list[Phase[Any]]:
    """Return the phases that an option lists as objects or by name."""
    # An invalid option can hold anything, and `compile` reports it.
    known = {entry for entry in listed if isinstance(entry, Phase | str)}
    return [phase for phase in phases if phase in known or phase.name in known]


def list_names(listed: Iterable[Phase[Any] | str]) -> tuple[str, ...]:
    """Return the names of the phases that an option lists, whether or not they are defined yet."""
    return tuple(str(getattr(entry, "name", entry)) for entry in listed)


def with_dependencies(phase: Phase[Any], others: Phases) -> Phase[Any]:
    """Return the phase with these phases at the end of `after`, unless it lists them already."""
    after = phase.settings.after
    after += tuple(other for other in dict.fromkeys(others) if other not in after and other.name not in after)
    return replace(phase, settings=replace(phase.settings, after=after))


def with_fallbacks(phase: Phase[Any], phases: Phases) -> list[Phase[Any]]:
    """Return the phase and its fallbacks, as far as they are defined."""
    chain = [phase]
    while (last := chain[-1].settings.on_failure) not in ("fail", "continue"):
        if not (fallback := [other for other in resolve_phases([last], phases) if other not in chain]):
            break
        chain += fallback
    return chain


def stored_condition(phase: Phase[Any]) -> Condition | None:
    """Return the phase's condition as the definition stores it, or None if it has none."""
    return _decode(phase.trigger_condition) if phase.trigger_condition else None


@lru_cache(4 * MAX_PHASES)
def _decode(encoded: bytes) -> Condition | None:
    try:
        return decode(encoded, map(PhaseIndex, range(MAX_PHASES)))
    except TriggerError:
        return None  # `compile` reports it
