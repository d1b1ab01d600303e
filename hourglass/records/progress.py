"""The response of an aggregator's `GET /progress`, from which an author learns what the chain does not show.

Ticks and refusals are off-chain. The report is unsigned, so it can mislead a reader but never causes a transaction.
"""

from typing import Annotated, NotRequired, TypedDict

from pydantic import Field, TypeAdapter, ValidationError

MAX_PROGRESS_EXECUTIONS = 16
"""The most executions that one request may name."""
MAX_DETAIL_CHARS = 1_000
MAX_REVERT_BYTES = 512
"""Room for the longest error of a forwarder."""
Number = Annotated[int, Field(ge=0, lt=2**32)]
Hex = Annotated[str, Field(pattern=r"^0x([0-9a-f]{2})*$")]
RevertData = Annotated[Hex, Field(max_length=2 + 2 * MAX_REVERT_BYTES)]


class PhaseProblem(TypedDict):
    """One problem of an open phase."""

    reason: str
    detail: Annotated[str, Field(max_length=MAX_DETAIL_CHARS)]
    """A sentence without text from authors or operators."""


class PhaseProgress(TypedDict):
    """An open phase attempt."""

    execution: str
    phase: int
    checked_s_ago: Number | None
    """Seconds since a stream's latest certified tick or a condition's latest poll, or None if there has been none."""
    problems: list[PhaseProblem]
    calls_since: NotRequired[Number]
    """If the latest tick of a `watch` has calls, the time since which every tick has had some."""
    revert_data: NotRequired[RevertData]
    """The error with which the forwarder rejects those calls in a simulation."""


class CallAttempts(TypedDict):
    """An aggregator's record of a `watch`. docs/reference/service-health.md explains the fields."""

    execution: str
    phase: int
    checked_at: Number
    actions: Number
    backoff_s: Number
    missed_needs: Number
    missed_since: Number
    missed_at: Number
    missed_error: RevertData
    idle_proof: Hex


class AwaitedPhase(TypedDict):
    """A closed attempt of a phase that awaited its condition. The reader knows whether the phase was skipped."""

    execution: str
    phase: int
    reasons: list[str]


class Progress(TypedDict):
    """An aggregator's report on the open phases of some executions."""

    chain_time: int | None
    """The timestamp of the latest block that the aggregator has read, or None while it starts."""
    phases: list[PhaseProgress]
    forwarders: NotRequired[list[CallAttempts]]
    awaited: NotRequired[list[AwaitedPhase]]
    permanent_errors: NotRequired[dict[str, list[int]]]
    """The phases in which `PermanentError` prevented a quorum, by execution."""
    obstacle: NotRequired[PhaseProblem]
    """Present if the aggregator lacks the bus, is not allowlisted, or could not pay for a result."""


def parse_progress(response: object) -> Progress | None:
    """Return a response as a report, or None if it is something else."""
    try:
        return TypeAdapter(Progress).validate_python(response)
    except ValidationError:
        return None
