"""The answer of an aggregator to GET /status.

Weights are decimal strings: they exceed what JSON readers keep. Bytes are hexadecimal with 0x. Times are seconds since
1970 by the chain's clock.
"""

from typing import Literal

from typing_extensions import TypedDict


class DigestStatus(TypedDict):
    """A result that operators signed, or were asked to sign."""

    digest: str
    round: int
    result: str
    signed_weights: list[str]
    """The stake of its signers, per column of the operator table."""


class OperatorStatus(TypedDict):
    """What one operator of the table did in the current slot."""

    operator: str
    """Its address."""
    weights: list[str]
    observed: str | None
    """The value that it observed."""
    signed: list[str]
    """The digests that it signed."""
    reason: str | None
    """Why its answer is missing or does not count: a reason's code."""


class SignedTickStatus(TypedDict):
    """A value that operators signed at a tick."""

    digest: str
    round: int
    result: str
    """The value. Its first byte says whether it ends the series."""
    signers: list[str]


class TickAnswersStatus(TypedDict):
    """The answers to a tick until its time was over. Operators that are not in it were silent."""

    observers: list[str]
    signed: list[SignedTickStatus]
    reasons: dict[str, str]
    """Why each operator's answer is missing or did not count, as a reason's code."""


class CertifiedTickStatus(TypedDict):
    """A tick that has its quorum."""

    tick: int
    due: int
    missed: Literal[False]
    value: str
    signed: str
    """The value as operators sign it."""
    stop: bool
    """Does it end the series?"""
    round: int
    signed_weights: list[str]
    signature: str
    signers: list[str]
    """Their operators' addresses."""
    answers: TickAnswersStatus | None
    """null if this node did not run then."""


class MissedTickStatus(TypedDict):
    """A tick whose time was over before it had a quorum."""

    tick: int
    due: int
    missed: Literal[True]
    answers: TickAnswersStatus | None
    """null if this node did not run then."""


TickStatus = CertifiedTickStatus | MissedTickStatus


class TicksStatus(TypedDict):
    """The ticks of a CONTINUOUS phase."""

    scheduled: int
    certified: int
    """How many have their quorum; where only the latest value stays, at least."""
    interval_s: int
    known: list[TickStatus]
    """Where only the latest value stays, the latest ones."""


class AttemptStatus(TypedDict):
    """A phase attempt, or a plain task.

    In a CONTINUOUS phase, `digests` and `operators` are about the current slot, which `tick` names: the latest tick, or
    the whole series (0). `ticks` has every tick.
    """

    execution: str
    phase: int
    kind: str
    """phase or task."""
    name: str
    type: str
    attempt: int
    waiting: bool
    """It waits for its trigger."""
    ahead: bool
    """Operators are asked for it before the chain has started it."""
    unmined: bool
    """It is certified, and the chain has not taken its result yet."""
    operator_set: str
    """AVS/number."""
    reference_timestamp: int
    """The pinned operator table's."""
    deadline: int
    threshold_bps: int
    """The share of stake that must sign one result, in hundredths of a percent."""
    total_weights: list[str]
    """The stake of all operators, per column."""
    observed_weights: list[str] | None
    """The stake of the operators that observed; null in phases without observations."""
    digests: list[DigestStatus]
    decided: str | None
    """The digest that has its quorum."""
    result: str | None
    operators: list[OperatorStatus]
    tick: int
    ticks: TicksStatus | None
    """null unless the phase is CONTINUOUS."""


class AggregatorStatus(TypedDict):
    """An aggregator's current state."""

    aggregator: str
    """Its account's address."""
    head: int | None
    """The newest block that it has read."""
    chain_time: int | None
    """That block's."""
    executions: int
    """How many it knows: all that run, and the latest 10,000 that ended, or fewer with long results."""
    open_phases: list[AttemptStatus]
    open_tasks: list[AttemptStatus]
    refused: dict[str, int]
    """How many answers it rejected, by the reason's code."""
