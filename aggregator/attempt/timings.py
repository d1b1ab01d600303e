"""Records when a phase attempt reached each step and when each operator responded.

Agents resend the same response to every repeated request, so the timeline keeps only its first arrival. The timings are
for monitoring, and are not persisted.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from hashlib import blake2b
from typing import Any

from aggregator.attempt.events import (
    AttestationReceived,
    CertificateVerified,
    Certify,
    Effect,
    Event,
    ObservationReceived,
    PublishRequest,
    RefusalReceived,
    SessionOpened,
    SignProposal,
    Submit,
)
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.slots import Slot, tick_of
from hourglass.workflow.identifiers import Address, Round, Tick


class Step(StrEnum):
    """The steps of a phase attempt, in order. Some steps occur only in phases that collect observations."""

    OPENED = "opened"
    ASKED = "asked"
    FIRST_OBSERVATION = "first observation"
    PROPOSED = "proposed"
    FIRST_ATTESTATION = "first attestation"
    LAST_ATTESTATION = "last attestation"
    """The arrival of the most recent attestation. Unlike other steps, this step can repeat, even after quorum."""
    QUORUM = "quorum"
    CERTIFIED = "certified"
    SUBMITTED = "submitted"
    MINED = "mined"


STEP_STARTED_BY: Mapping[type[Event | Effect], Step] = {
    SessionOpened: Step.OPENED,
    PublishRequest: Step.ASKED,
    ObservationReceived: Step.FIRST_OBSERVATION,
    SignProposal: Step.PROPOSED,
    AttestationReceived: Step.FIRST_ATTESTATION,
    Certify: Step.QUORUM,
    CertificateVerified: Step.CERTIFIED,
    Submit: Step.SUBMITTED,
}


@dataclass(slots=True)
class StepTimes:
    """The event loop time at which an attempt first reached each step.

    The step `LAST_ATTESTATION` is an exception: its time is updated with every attestation.
    """

    at: dict[Step, float] = field(default_factory=dict)

    def record_step_time(self, step: Step, now: float) -> None:
        """Record the time of a step, unless the step was reached earlier."""
        self.at.setdefault(step, now)

    def record_step_for_event(self, occurrence: Event | Effect, now: float) -> None:
        """Record the step that this event or effect starts, if any."""
        step = STEP_STARTED_BY.get(type(occurrence))
        if step is None:
            return
        self.at.setdefault(step, now)
        if step is Step.FIRST_ATTESTATION:
            self.at[Step.LAST_ATTESTATION] = now

    def seconds_per_step(self) -> dict[str, float]:
        """Return the seconds from the session's opening to each step that it reached."""
        opened = self.at.get(Step.OPENED, 0.0)
        return {step.value: self.at[step] - opened for step in Step if step in self.at}


MAX_RESPONSES_PER_SESSION = 2_048
"""Maximum responses recorded per session: enough for six operators to observe and sign 168 ticks."""
MIN_RESPONSES_PER_OPERATOR = 4
"""Minimum number of responses that a session records per operator, however large the operator set is.

This is enough for two rounds, each with one observation and one signature.
"""
SHORT_HASH_BYTES = 8
"""Length of the hash that distinguishes values for display. It is too short to serve as proof."""


class ResponseKind(StrEnum):
    """The type of an operator's response."""

    OBSERVED = "observed"
    SIGNED = "signed"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class ResponseRecord:
    """The fields that identify a response. A repeated response has an equal record."""

    said: ResponseKind
    tick: Tick
    round: Round
    about: str
    """The content of the response: the `short_hash` of a value, or the reason code of a refusal."""
    detail: str = field(default="", compare=False)
    """The operator's free-text explanation of a refusal. If the refusal is repeated, the first text is kept."""


@dataclass(slots=True)
class ResponseTimes:
    """The event loop time at which each response to a session arrived, by operator."""

    table: AnyTable
    at: dict[Address, dict[ResponseRecord, float]] = field(default_factory=dict)
    latest: dict[Address, tuple[ResponseRecord, float]] = field(default_factory=dict)
    """Each operator's most recent response and its arrival time, even if the response is a repetition."""
    tracebacks: dict[Address, dict[str, str]] = field(default_factory=dict)
    """Each operator's most recent refusal that has stack frames, as JSON."""
    _latest: tuple[bytes, ResponseRecord] | None = None
    """The last signed result and its record, cached because most operators sign the same result."""

    def record(self, event: Event, now: float) -> None:
        """Record a response's arrival time, ignoring duplicates and operators outside the table."""
        match event:
            case ObservationReceived(message):
                about = short_hash(message.observation.value)
                response = ResponseRecord(ResponseKind.OBSERVED, tick_of(message.slot), Round(0), about)
            case AttestationReceived(message):
                response = self._attestation_record(message.slot, message.result)
            case RefusalReceived(message):
                response = ResponseRecord(
                    ResponseKind.REFUSED, tick_of(message.slot), Round(0), message.reason_code, message.detail
                )
            case _:
                return
        if message.operator not in self.table.members:
            return
        self.latest[message.operator] = response, now
        if isinstance(event, RefusalReceived) and (refusal := event.message).frames:
            self.tracebacks[refusal.operator] = {
                "operator": str(refusal.operator),
                "reason": refusal.reason_code,
                "detail": refusal.detail,
                "frames": refusal.frames,
            }
        known = self.at.setdefault(message.operator, {})
        known.setdefault(response, now)
        if len(known) > max(
            MIN_RESPONSES_PER_OPERATOR, MAX_RESPONSES_PER_SESSION // len(self.table.operators)
        ):
            del known[next(iter(known))]

    def _attestation_record(self, slot: Slot, result: bytes) -> ResponseRecord:
        if self._latest is not None:
            before, response = self._latest
            if result == before and (response.tick, response.round) == (slot.tick, slot.round):
                return response
        response = ResponseRecord(ResponseKind.SIGNED, slot.tick, slot.round, short_hash(result))
        self._latest = result, response
        return response

    def signing_times(self, opened: float) -> dict[Address, float]:
        """Return the seconds from `opened` to the first signature of each operator that signed."""
        # Responses are stored in arrival order.
        signed = {
            operator: next(
                (at for response, at in known.items() if response.said is ResponseKind.SIGNED), None
            )
            for operator, known in self.at.items()
        }
        return {operator: at - opened for operator, at in signed.items() if at is not None}

    def to_json(self, opened: float) -> list[dict[str, Any]]:
        """Return the responses as JSON-compatible data in arrival order, with times in seconds since `opened`."""
        responses = [
            (at, operator, response) for operator, known in self.at.items() for response, at in known.items()
        ]
        return [
            {
                "operator": str(operator),
                "said": response.said.value,
                "tick": response.tick,
                "round": response.round,
                "about": response.about,
                "detail": response.detail,
                "at_s": at - opened,
            }
            for at, operator, response in sorted(responses, key=lambda entry: entry[0])
        ]


def short_hash(value: bytes) -> str:
    """Return the 16-digit hexadecimal hash that identifies a value in `ResponseRecord.about`."""
    return blake2b(value, digest_size=SHORT_HASH_BYTES).hexdigest()
