"""When a phase attempt reached each of its steps, and when each operator answered: a session dates neither. Pure.

Agents say the same again whenever they are asked; the first time is kept. It is lost with the session, and nobody but
whoever watches misses it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from hashlib import blake2b
from typing import Any

from aggregator.attempt.events import (
    AttestationReceived,
    CertificateHolds,
    Certify,
    Effect,
    Event,
    ObservationReceived,
    Opened,
    PublishRequest,
    RefusalReceived,
    SignProposal,
    Submit,
)
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.slots import Slot, tick_of
from hourglass.workflow.identifiers import Address, Round, Tick


class Step(StrEnum):
    """In the order in which they happen; a phase without observations skips two."""

    OPENED = "opened"
    ASKED = "asked"
    FIRST_OBSERVATION = "first observation"
    PROPOSED = "proposed"
    FIRST_ATTESTATION = "first attestation"
    LAST_ATTESTATION = "last attestation"
    """So far: others may still come, after the quorum too."""
    QUORUM = "quorum"
    CERTIFIED = "certified"
    SUBMITTED = "submitted"
    MINED = "mined"


BEGINS: Mapping[type[Event | Effect], Step] = {
    Opened: Step.OPENED,
    PublishRequest: Step.ASKED,
    ObservationReceived: Step.FIRST_OBSERVATION,
    SignProposal: Step.PROPOSED,
    AttestationReceived: Step.FIRST_ATTESTATION,
    Certify: Step.QUORUM,
    CertificateHolds: Step.CERTIFIED,
    Submit: Step.SUBMITTED,
}


@dataclass(slots=True)
class StepTimes:
    """Loop time of each step: of the first moment of all but LAST_ATTESTATION."""

    at: dict[Step, float] = field(default_factory=dict)

    def mark(self, step: Step, now: float) -> None:
        """Remember it, unless it was reached before."""
        self.at.setdefault(step, now)

    def note(self, one: Event | Effect, now: float) -> None:
        """Remember the step that begins with this event or effect, if any does."""
        step = BEGINS.get(type(one))
        if step is None:
            return
        self.at.setdefault(step, now)
        if step is Step.FIRST_ATTESTATION:
            self.at[Step.LAST_ATTESTATION] = now

    @property
    def answered_s(self) -> tuple[float, ...]:
        """From the first request to the quorum; nothing if there was none."""
        return (self.at[Step.QUORUM] - self.at[Step.ASKED],) if Step.QUORUM in self.at else ()

    def seconds(self) -> dict[str, float]:
        """Seconds from the opening to each step that was reached."""
        opened = self.at.get(Step.OPENED, 0.0)
        return {step.value: self.at[step] - opened for step in Step if step in self.at}


MAX_ANSWERS = 2_048
"""Answers of all members of one session together: each of 168 ticks observed and signed by six."""
MIN_ANSWERS = 4
"""Answers of each member, however many there are: an observation, a signature, and one of either in another round."""
SHORT_HASH_BYTES = 8
"""It tells a few values apart, and proves nothing."""


class Said(StrEnum):
    """What kind of answer it was."""

    OBSERVED = "observed"
    SIGNED = "signed"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class TimedAnswer:
    """What one operator said, as far as it tells it from its other answers."""

    said: Said
    tick: Tick
    round: Round
    about: str
    """The value's `short_hash`; of a refusal its reason's code."""
    detail: str = field(default="", compare=False)
    """What an operator says beside the reason of its first refusal."""


@dataclass(slots=True)
class AnswerTimes:
    """Loop time of each answer of one session's members, by operator."""

    table: AnyTable
    at: dict[Address, dict[TimedAnswer, float]] = field(default_factory=dict)
    _latest: tuple[bytes, TimedAnswer] | None = None
    """The latest signed result, and the answer that it makes: most operators sign the same."""

    def heard(self, event: Event, now: float) -> None:
        """Remember an answer, unless it was heard before or comes from nobody in the table."""
        match event:
            case ObservationReceived(message):
                about = short_hash(message.observation.value)
                answer = TimedAnswer(Said.OBSERVED, tick_of(message.slot), Round(0), about)
            case AttestationReceived(message):
                answer = self._signed(message.slot, message.result)
            case RefusalReceived(message):
                answer = TimedAnswer(
                    Said.REFUSED, tick_of(message.slot), Round(0), message.reason_code, message.detail
                )
            case _:
                return
        if message.operator not in self.table.members:
            return
        known = self.at.setdefault(message.operator, {})
        known.setdefault(answer, now)
        if len(known) > max(MIN_ANSWERS, MAX_ANSWERS // len(self.table.operators)):
            del known[next(iter(known))]

    def _signed(self, slot: Slot, result: bytes) -> TimedAnswer:
        if self._latest is not None:
            before, answer = self._latest
            if result == before and (answer.tick, answer.round) == (slot.tick, slot.round):
                return answer
        answer = TimedAnswer(Said.SIGNED, slot.tick, slot.round, short_hash(result))
        self._latest = result, answer
        return answer

    def signing_times(self, opened: float) -> dict[Address, float]:
        """Seconds from `opened` to each operator's first signature, of those who signed."""
        # Answers are kept in the order in which they came.
        signed = {
            who: next((at for answer, at in known.items() if answer.said is Said.SIGNED), None)
            for who, known in self.at.items()
        }
        return {who: at - opened for who, at in signed.items() if at is not None}

    def told(self, opened: float) -> list[dict[str, Any]]:
        """Plain data, in the order in which they came; times in seconds from `opened`."""
        answers = [(at, who, answer) for who, known in self.at.items() for answer, at in known.items()]
        return [
            {
                "operator": str(who),
                "said": answer.said.value,
                "tick": answer.tick,
                "round": answer.round,
                "about": answer.about,
                "detail": answer.detail,
                "at_s": at - opened,
            }
            for at, who, answer in sorted(answers, key=lambda one: one[0])
        ]


def short_hash(value: bytes) -> str:
    """16 hexadecimal digits by which `Answer.about` names a value."""
    return blake2b(value, digest_size=SHORT_HASH_BYTES).hexdigest()
