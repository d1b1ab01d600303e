"""The suffix of a schedule's creation call, which records on-chain where the schedule's terms came from.

The factory ignores the suffix. `release publish` reads it to end only the schedules that a project once declared.
"""

from enum import Enum


class ScheduleMark(bytes, Enum):
    """The origin of a schedule's terms."""

    DECLARED = b"hourglass:declared"
    """A workflow's code."""
    MANUAL = b"hourglass:manual"
    """A command's options."""


def find_mark(calldata: bytes) -> ScheduleMark | None:
    """Return the mark in a transaction's input, in which a Safe nests the call. None unless there is one kind."""
    marks = [mark for mark in ScheduleMark if mark.value in calldata]
    return marks[0] if len(marks) == 1 else None


def describe_mark(suffix: bytes) -> str:
    """Return a sentence for signers if the bytes after a call's arguments are a mark, and otherwise ""."""
    if suffix == ScheduleMark.DECLARED.value:
        return "A suffix marks the schedule as declared in the workflow's code"
    return "A suffix marks the schedule as made by hand" if suffix == ScheduleMark.MANUAL.value else ""
