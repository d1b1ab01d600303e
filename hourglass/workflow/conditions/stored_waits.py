"""The waits that a definition of `rules: 2` keeps in a phase's metadata, where the state machine does not see them.

At a deadline, the state machine skips a phase whose stored condition it cannot decide, even if no operator was running.
A branch therefore stores only its tests of results as its condition. A missed deadline is then a failed attempt, and
only a certified result ends the wait.
"""

import re
import struct
from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache

from hourglass.workflow.conditions.forms import join_all
from hourglass.workflow.conditions.trigger_conditions import Always, Condition, TriggerError
from hourglass.workflow.conditions.trigger_encoding import decode, encode
from hourglass.workflow.definition import PhaseDefinition, TriggerMode
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.limits import SKIPPED_RESULT

WAIT_MARKER = b"\xffwait="
"""Starts a wait. `WAIT_HEADER` follows, and then the condition."""
WAIT_HEADER = struct.Struct(">BIH")
"""A wait's form, its window in seconds, and the length of its condition in bytes."""
PRECEDES_EFFECT = 0x80
"""A flag in the byte of the form."""
AFTER_WAIT_MARKER = b"\xffafter_wait="
AFTER_WAIT_FIELDS = struct.Struct(">BH?")
CACHE_SIZE = 1_024

_ZEROS = re.compile(rb"\0{1,255}")
_COUNTED_ZEROS = re.compile(rb"\0(.)", re.DOTALL)


class WaitForm(IntEnum):
    """The result that operators certify when a wait's window has passed."""

    OPEN_ENDED = 0
    """Nothing. The wait has no window, because what it awaits must still come."""
    BOOL = 1
    """False. The phase runs no handler, and its result is True if the condition has held."""
    PLACEHOLDER = 2
    """`SKIPPED_RESULT`, in place of the handler's value."""


LAPSED_RESULTS = {WaitForm.BOOL: BOOL.encode(False), WaitForm.PLACEHOLDER: SKIPPED_RESULT}


@dataclass(frozen=True, slots=True)
class StoredWait:
    """The part of a phase's condition that only operators evaluate."""

    form: WaitForm
    condition: Condition
    window_s: int = 0
    """The time from the start of the phase's first attempt in which the condition must hold."""
    precedes_effect: bool = False
    """True if the end of the window can decide whether a call or a delivery is made. See `lapsing.py`."""

    def encode(self) -> bytes:
        """Return the bytes for the phase's metadata. Raises TriggerError."""
        # An encoded condition is mostly padding, and can be twice as long as the metadata.
        packed = _ZEROS.sub(lambda zeros: bytes([0, len(zeros[0])]), encode(self.condition))
        form = self.form | (PRECEDES_EFFECT if self.precedes_effect else 0)
        return WAIT_MARKER + WAIT_HEADER.pack(form, self.window_s, len(packed)) + packed


@dataclass(frozen=True, slots=True)
class EndedWait:
    """Names the `bool` phase that has waited for a branch, whose handler still sees how the wait ended."""

    phase_index: PhaseIndex
    max_age_s: int
    """The handler reads the block in which the condition came to hold, unless that is longer before its start."""
    may_have_event: bool

    def encode(self) -> bytes:
        """Return the bytes for the branch's metadata."""
        return AFTER_WAIT_MARKER + AFTER_WAIT_FIELDS.pack(
            self.phase_index, self.max_age_s, self.may_have_event
        )


def wait_of(phase: PhaseDefinition) -> StoredWait | None:
    """Return the wait in the phase's metadata, or None if it has none or a malformed one."""
    if WAIT_MARKER not in phase.metadata or not _is_evaluated_by_operators(phase):
        return None
    return _decode_wait(phase.metadata, phase.dependencies)


def has_unreadable_wait(phase: PhaseDefinition) -> bool:
    """Return True if the phase has a wait that is malformed, or of a form that a later release has added."""
    return WAIT_MARKER in phase.metadata and wait_of(phase) is None


def ended_wait_of(phase: PhaseDefinition) -> EndedWait | None:
    """Return the wait that another phase has done for this one, or None."""
    fields = phase.metadata.partition(AFTER_WAIT_MARKER)[2]
    if len(fields) < AFTER_WAIT_FIELDS.size or not _is_evaluated_by_operators(phase):
        return None
    ended = EndedWait(*AFTER_WAIT_FIELDS.unpack_from(fields))
    return ended if ended.phase_index in phase.dependencies else None


def is_open_ended_wait(phase: PhaseDefinition) -> bool:
    """Return True if the phase waits only for times, blocks and the deliveries of owed calls.

    These must still come, so `condition_unmet` at the phase's deadline is neither a decision nor a failure.
    """
    return (wait := wait_of(phase)) is not None and wait.form is WaitForm.OPEN_ENDED


def has_lapsed(phase: PhaseDefinition, result: bytes) -> bool:
    """Return True if this result of the phase says that its window has passed without the condition."""
    wait = wait_of(phase)
    return wait is not None and result == LAPSED_RESULTS.get(wait.form)


def is_certified_without_handler(phase: PhaseDefinition, result: bytes) -> bool:
    """Return True if this result of the phase only says how its wait has ended."""
    wait = wait_of(phase)
    return wait is not None and (wait.form is WaitForm.BOOL or has_lapsed(phase, result))


def decode_whole_condition(phase: PhaseDefinition) -> Condition:
    """Return the stored condition joined with the wait, or Always for a phase without either. Raises TriggerError."""
    stored = decode(phase.trigger_condition, phase.dependencies) if phase.trigger_condition else Always()
    return stored if (wait := wait_of(phase)) is None else join_all([stored, wait.condition])


def _is_evaluated_by_operators(phase: PhaseDefinition) -> bool:
    return bool(phase.trigger_condition) and phase.options.trigger_mode is TriggerMode.OPERATORS


@lru_cache(CACHE_SIZE)
def _decode_wait(metadata: bytes, dependencies: tuple[PhaseIndex, ...]) -> StoredWait | None:
    fields = metadata.partition(WAIT_MARKER)[2]
    try:
        form, window_s, length = WAIT_HEADER.unpack_from(fields)
        encoded = _COUNTED_ZEROS.sub(lambda count: bytes(count[1][0]), fields[WAIT_HEADER.size :][:length])
        condition = decode(encoded, dependencies)
        return StoredWait(
            WaitForm(form & ~PRECEDES_EFFECT), condition, window_s, bool(form & PRECEDES_EFFECT)
        )
    except struct.error, ValueError, TriggerError:
        return None  # Anyone can register any metadata.
