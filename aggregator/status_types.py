"""The response types of an aggregator's `GET /status`.

Stake weights are decimal strings, because they exceed the integer precision of JSON parsers. Bytes are 0x-prefixed
hexadecimal. Times are Unix timestamps in chain time.
"""

from typing import Literal, NotRequired, TypedDict

from hourglass.records.stream_health import StreamHealth


class DigestStatus(TypedDict):
    """A result that operators have signed, with its digest."""

    digest: str
    round: int
    result: str
    signed_weights: list[str]
    """The total stake of the digest's signers, per stake weight type."""


class OperatorStatus(TypedDict):
    """One operator's responses for the current slot."""

    operator: str
    """The operator's address."""
    weights: list[str]
    observed: str | None
    """The value that the operator observed, or null."""
    signed: list[str]
    """The digests that the operator signed."""
    reason: str | None
    """The reason code that explains a missing or rejected response, or null."""


class SignedTickStatus(TypedDict):
    """A value that operators signed at a tick."""

    digest: str
    round: int
    result: str
    """The signed value. Its first byte tells whether this tick ends the series."""
    signers: list[str]


class TickAnswersStatus(TypedDict):
    """The responses received while a tick was open. Operators that do not appear did not respond."""

    observers: list[str]
    signed: list[SignedTickStatus]
    reasons: dict[str, str]
    """The reason code for each operator whose response is missing or was rejected."""


class CertifiedTickStatus(TypedDict):
    """A tick that reached quorum."""

    tick: int
    due: int
    missed: Literal[False]
    value: str
    signed: str
    """The encoded value that the operators signed."""
    stop: bool
    """True if this tick ends the series."""
    round: int
    signed_weights: list[str]
    signature: str
    signers: list[str]
    """The addresses of the operators that signed."""
    answers: TickAnswersStatus | None
    """The operators' responses, or null if this node was not running during the tick."""


class MissedTickStatus(TypedDict):
    """A tick that ended without reaching quorum."""

    tick: int
    due: int
    missed: Literal[True]
    answers: TickAnswersStatus | None
    """The operators' responses, or null if this node was not running during the tick."""


TickStatus = CertifiedTickStatus | MissedTickStatus


class TicksStatus(TypedDict):
    """The ticks of a CONTINUOUS phase."""

    scheduled: int
    certified: int
    """The number of ticks that reached quorum. For a stream, the true number may be higher."""
    interval_s: int
    known: list[TickStatus]
    """The finished ticks. For a stream, only the most recent ones."""


class AttemptStatus(TypedDict):
    """The status of a phase attempt or TaskMailbox task.

    In a CONTINUOUS phase, `digests` and `operators` describe only the latest tick, whose number is in `tick`. When
    `tick` is 0, these two fields describe the whole series instead. The field `ticks` describes all ticks.
    """

    execution: str
    phase: int
    kind: str
    """Either `phase` or `task`."""
    name: str
    type: str
    attempt: int
    waiting: bool
    """True if the phase is waiting for its trigger."""
    ahead: bool
    """True if the attempt runs speculatively, before the phase has started on-chain."""
    unmined: bool
    """True if the result is certified but not yet accepted on-chain."""
    operator_set: str
    """The operator set, as `<AVS address>/<set number>`."""
    reference_timestamp: int
    """The reference timestamp of the operator table that this attempt uses."""
    deadline: int
    threshold_bps: int
    """The share of stake that must sign one result, in basis points."""
    total_weights: list[str]
    """The total stake of all operators, per stake weight type."""
    observed_weights: list[str] | None
    """The stake of the operators that sent observations, or null for phases without observations."""
    digests: list[DigestStatus]
    decided: str | None
    """The digest that reached quorum, or null."""
    result: str | None
    operators: list[OperatorStatus]
    tick: int
    ticks: TicksStatus | None
    """The tick status of a CONTINUOUS phase, otherwise null."""


class StreamStatus(TypedDict):
    """A running stream."""

    execution: str
    workflow: str
    """The workflow's ID."""
    workflow_name: str
    phase: int
    name: str
    """The phase's name."""
    health: StreamHealth
    rejected_on: list[int]
    """The chains whose verifier or feed rejects the tables of this execution and of all that overlap it."""
    replaced: NotRequired[bool]
    """True if the stream has stopped, but an execution under a newer table produces its values. No alert fires then."""


class AggregatorStatus(TypedDict):
    """An aggregator's current state."""

    aggregator: str
    """The address of the aggregator's account."""
    head: int | None
    """The number of the latest block that the aggregator has read."""
    chain_time: int | None
    """The timestamp of the latest block that the aggregator has read."""
    executions: int
    """The number of executions that the aggregator has in memory. It keeps all running executions and up to 10,000
    ended ones.
    """
    open_phases: list[AttemptStatus]
    open_tasks: list[AttemptStatus]
    streams: list[StreamStatus]
    """The running streams. Stalled streams come first."""
    shedding: NotRequired[str | None]
    """While work is shed or delayed, a sentence that names the limiting nodes."""
    refused: dict[str, int]
    """The number of responses rejected before reaching a session, by reason code."""
    features: list[str]
    """The workflow features that earlier releases lack and would silently ignore, such as `until`."""
