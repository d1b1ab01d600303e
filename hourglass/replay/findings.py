"""Data types for the findings of a replay."""

from dataclasses import dataclass
from enum import Enum

from hourglass.records.result_text import decode_for_display, format_hex
from hourglass.replay.attempts import RecordedAttempt


class ReplayVerdict(Enum):
    """The outcome of comparing a recomputed value with the recorded one."""

    EXACT = "exact"
    """The recomputed value is identical to the recorded value."""
    DIFFERS = "differs"
    GAP = "gap"
    """The recording lacks the data needed for the comparison."""


@dataclass(frozen=True, slots=True)
class ReplayFinding:
    """The result of one replay check: its subject, its verdict and an explanation."""

    what: str
    verdict: ReplayVerdict
    detail: str


@dataclass(frozen=True, slots=True)
class ReplayedAttempt:
    """One phase attempt with its findings."""

    attempt: RecordedAttempt
    findings: tuple[ReplayFinding, ...]


def match_finding(subject: str, detail: str) -> ReplayFinding:
    """Create a finding for a recomputed value that matches the recording."""
    return ReplayFinding(subject, ReplayVerdict.EXACT, detail)


def mismatch_finding(subject: str, detail: str) -> ReplayFinding:
    """Create a finding for a recomputed value that differs from the recording."""
    return ReplayFinding(subject, ReplayVerdict.DIFFERS, detail)


def missing_data_finding(subject: str, detail: str) -> ReplayFinding:
    """Create a finding for a check that the recording has too little data for."""
    return ReplayFinding(subject, ReplayVerdict.GAP, detail)


def format_result(value: bytes) -> str:
    """Format a result of unknown type for display: numbers and text as they are, and anything else as hex."""
    reading = decode_for_display(value)
    return reading.short_text if reading.form in ("number", "text") else format_hex(value)
