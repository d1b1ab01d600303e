"""Reduces what gRPC performers observed, by the rule that the definition on-chain names.

A performer of another language has no reducers, and its observations come without a type. So the agent runs those of
this project's rules whose meaning does not depend on the type, or whose name says it: whoever holds the same definition
gets the same value, with whichever performer.
"""

from collections.abc import Sequence
from typing import Any

from agent.performers.port import Reduction, Work
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow import abi
from hourglass.workflow.chain_reads import SeenEvent
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import PhaseIndex, StakeWeight
from hourglass.workflow.phases import PLANS
from hourglass.workflow.reducers import (
    Reducer,
    identical,
    majority,
    mean,
    median,
    stake_weighted_mean,
    stake_weighted_median,
    total,
    trimmed_mean,
)
from hourglass.workflow.series import decode_continuous, decode_observations
from hourglass.workflow.trigger_conditions import Condition
from hourglass.workflow.value_codecs import BYTES, INT, TEXT, ValueType
from hourglass.workflow.votes import weighted_vote

_OF_INTEGERS: tuple[Reducer[Any], ...] = (
    stake_weighted_median,
    median,
    stake_weighted_mean,
    mean,
    trimmed_mean,
    total,
)
_OF_ANY_BYTES: tuple[Reducer[Any], ...] = (identical, majority)
RULES: dict[str, tuple[Reducer[Any], ValueType[Any]]] = {
    **{rule.name: (rule, INT) for rule in _OF_INTEGERS},
    # One value has one encoding, so that comparing bytes compares values.
    **{rule.name: (rule, BYTES) for rule in _OF_ANY_BYTES},
    weighted_vote.name: (weighted_vote, TEXT),
}
"""Reducers by their names in a phase's metadata, with the type of the values that they take and give."""


class DefinedReducers:
    """A `Performer` without the author's Python code: it has the reducers that definitions name, and no handlers."""

    __slots__ = ()

    async def perform(self, work: Work, timeout_s: float) -> bytes:
        """Never: raises HandlerError(UNKNOWN_WORKFLOW)."""
        raise HandlerError(Reason.UNKNOWN_WORKFLOW, f"Phase {work.phase_name!r} needs its author's code.")

    async def watch(self, work: Work, timeout_s: float) -> list[bytes] | None:
        """Nothing: the condition is judged by what the chain holds and by the first dependency's result."""
        return None

    def look_every_s(self, definition: bytes, phase_index: PhaseIndex) -> int | None:
        """None: there is nobody to ask."""
        return None

    async def condition(self, work: Work, timeout_s: float) -> Condition:
        """Never: raises HandlerError(PERFORMER_UNSUITED)."""
        raise HandlerError(
            Reason.PERFORMER_UNSUITED,
            f"The code of phase {work.phase_name!r} gives its condition, and gRPC performers can't be asked for one: "
            "list the workflow under `workflows`.",
        )

    async def first_accepted(
        self, work: Work, place: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Never asked: such conditions are refused."""
        await self.condition(work, timeout_s)
        return None

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Reduces by the rule that the definition names. Raises HandlerError(REDUCER_UNKNOWN | REDUCER_FAILED)."""
        return reduce_as_defined(reduction.phase, reduction.observations)


def reduce_as_defined(phase: PhaseDefinition, observations: Sequence[tuple[bytes, StakeWeight]]) -> bytes:
    """The agreed value, encoded. An observation that is none of the rule's type is left out.

    Raises HandlerError(REDUCER_UNKNOWN | REDUCER_FAILED).
    """
    name = _reducer_of(phase)
    if name not in RULES:
        raise HandlerError(Reason.REDUCER_UNKNOWN, f"Phase {phase.name!r} names {name!r}."[:200])
    rule, value_type = RULES[name]
    seen = decode_observations(observations, phase.phase_type, value_type)
    try:
        return value_type.encode(rule.reduce(seen))
    except ValueError as error:
        raise HandlerError(Reason.REDUCER_FAILED, f"{name}: {error}"[:200]) from error


def _reducer_of(phase: PhaseDefinition) -> str:
    try:
        if PLANS[phase.phase_type].ticks:
            return decode_continuous(phase.metadata).reducer
        (name,) = abi.decode(["string"], phase.metadata)
    except ValueError as error:
        raise HandlerError(
            Reason.REDUCER_UNKNOWN, f"The metadata of phase {phase.name!r} names none."[:200]
        ) from error
    return str(name)
