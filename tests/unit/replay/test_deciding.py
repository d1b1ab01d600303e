"""What it takes to decide once more about a recorded attempt."""

from dataclasses import replace
from pathlib import Path

import pytest

from aggregator.attempt.events import Effect, Event
from aggregator.attempt.session import PhaseSession
from hourglass.bls.signatures import default_backend
from hourglass.replay.aggregator_decision import replay_decision
from hourglass.replay.attempts import RecordedAttempt, recorded_attempts
from hourglass.replay.recording import RecordedMessage
from hourglass.replay.recording_file import decode_recording
from messages.types import Attestation

RECORDING = Path(__file__).parents[2] / "recordings" / "smallest.recording"
HOUR_MS = 3_600_000


@pytest.fixture
def heard(monkeypatch: pytest.MonkeyPatch) -> list[Event]:
    """All that sessions are told."""
    told: list[Event] = []
    receive = PhaseSession.receive

    def listening(session: PhaseSession, event: Event, now: float) -> tuple[Effect, ...]:
        told.append(event)
        return receive(session, event, now)

    monkeypatch.setattr(PhaseSession, "receive", listening)
    return told


def repeating(times: int) -> RecordedAttempt:
    """One operator says the same so often, an hour apart, and nobody else says anything."""
    (attempt, *_) = recorded_attempts(decode_recording(RECORDING.read_bytes()))
    first = next(message for message in attempt.messages if isinstance(message.message, Attestation))
    messages = tuple(RecordedMessage(first.at_ms + HOUR_MS * count, first.message) for count in range(times))
    return replace(attempt, messages=messages)


def test_repeated_messages_are_replayed_in_linear_time(
    heard: list[Event],
) -> None:
    assert replay_decision(repeating(5), default_backend(), bytes) is None
    few = len(heard)
    heard.clear()
    assert replay_decision(repeating(25), default_backend(), bytes) is None
    assert few < len(heard) < 7 * few
