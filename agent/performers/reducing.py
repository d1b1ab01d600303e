"""Reduces a gRPC performer's observations with the built-in reducer that the on-chain definition names.

A gRPC performer provides no reducers, and its observations are untyped bytes. The agent therefore supports only
built-in reducers that work on any bytes, or whose name determines the value type. All operators with the same
definition compute the same result, whichever performer they use.
"""

from collections.abc import Sequence
from typing import Any

from agent.performers.port import PerformerCall, Reduction
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import BYTES, INT, TEXT, ValueType
from hourglass.workflow.handler.chain_reads import SeenEvent
from hourglass.workflow.identifiers import PhaseIndex, StakeWeight
from hourglass.workflow.phases import PLANS
from hourglass.workflow.reducers.basic import (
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
from hourglass.workflow.reducers.fields import reduce_remaining
from hourglass.workflow.reducers.tolerance import split_tolerance
from hourglass.workflow.reducers.votes import weighted_vote
from hourglass.workflow.streams.decimals import without_decimals
from hourglass.workflow.streams.observation_limits import LARGE_PREFIX
from hourglass.workflow.streams.series import decode_continuous_metadata, decode_observations

_INTEGER_REDUCERS: tuple[Reducer[Any], ...] = (
    stake_weighted_median,
    median,
    stake_weighted_mean,
    mean,
    trimmed_mean,
    total,
)
_BYTES_REDUCERS: tuple[Reducer[Any], ...] = (identical, majority)
BUILTIN_REDUCERS: dict[str, tuple[Reducer[Any], ValueType[Any]]] = {
    **{reducer.name: (reducer, INT) for reducer in _INTEGER_REDUCERS},
    # The encoding is canonical, so comparing bytes is equivalent to comparing values.
    **{reducer.name: (reducer, BYTES) for reducer in _BYTES_REDUCERS},
    weighted_vote.name: (weighted_vote, TEXT),
}
"""The supported reducers by their name in a phase's metadata, each with the type of its inputs and result."""


class BuiltinReducers:
    """A `Performer` base that has no workflow code and provides only the built-in reducers."""

    __slots__ = ()

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Raise HandlerError(UNKNOWN_WORKFLOW), because there is no handler to run."""
        raise HandlerError(
            Reason.UNKNOWN_WORKFLOW,
            f"This agent has no handler for phase {work.phase_name!r}, because the workflow's code is not "
            "loaded.",
        )

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Return None, so that the condition is evaluated from chain state and the first dependency's result."""
        return None

    def runs_definition(self, definition_hash: bytes) -> bool:
        """Return False, because there is no handler."""
        return False

    def poll_interval_s(self, definition: bytes, phase_index: PhaseIndex) -> int | None:
        """Return None, because only Python workflows specify a polling interval."""
        return None

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Raise HandlerError(PERFORMER_UNSUITED), because only Python workflows can compute a condition."""
        raise HandlerError(
            Reason.PERFORMER_UNSUITED,
            f"Phase {work.phase_name!r} computes its condition in code or is a branch that waits, which gRPC "
            "performers do not support: list the workflow under `workflows`.",
        )

    async def find_first_accepted_event(
        self, work: PerformerCall, filter_index: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Raise HandlerError(PERFORMER_UNSUITED), because only Python workflows can filter events."""
        await self.compute_condition(work, timeout_s)
        return None

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Apply the definition's built-in reducer. Raises HandlerError(REDUCER_UNKNOWN | REDUCER_FAILED)."""
        return apply_builtin_reducer(reduction.phase, reduction.observations)


def apply_builtin_reducer(phase: PhaseDefinition, observations: Sequence[tuple[bytes, StakeWeight]]) -> bytes:
    """Apply the phase's built-in reducer and return the encoded result. Observations of the wrong type are skipped.

    Raises HandlerError(REDUCER_UNKNOWN | REDUCER_FAILED).
    """
    name = _reducer_name(phase)
    if name not in BUILTIN_REDUCERS:
        raise HandlerError(Reason.REDUCER_UNKNOWN, f"Phase {phase.name!r} names {name!r}."[:200])
    reducer, value_type = BUILTIN_REDUCERS[name]
    decoded = decode_observations(observations, phase.phase_type, value_type)
    try:
        return value_type.encode(
            reduce_remaining(reducer, decoded, sum(weight for _, weight in observations))
        )
    except ValueError as error:
        raise HandlerError(Reason.REDUCER_FAILED, f"{name}: {error}"[:200]) from error


def _reducer_name(phase: PhaseDefinition) -> str:
    try:
        if PLANS[phase.phase_type].ticks:
            return decode_continuous_metadata(phase.metadata).reducer
        (name,) = abi.decode(["string"], phase.metadata)
    except ValueError as error:
        raise HandlerError(
            Reason.REDUCER_UNKNOWN, f"The metadata of phase {phase.name!r} does not name a reducer."[:200]
        ) from error
    return without_decimals(split_tolerance(str(name).removeprefix(LARGE_PREFIX))[1])
