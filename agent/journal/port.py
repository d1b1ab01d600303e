"""What the signer needs of a journal: what was signed where, for ever, and since when it can vouch for that."""

from collections.abc import Iterable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Protocol

from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.workflow.identifiers import Attempt, ChainTime, Digest, ExecutionId, PhaseIndex
from hourglass.workflow.series import MAX_TICKS
from messages.types import Attestation, Observation

PastAttempt = tuple[ExecutionId, PhaseIndex, Attempt]
"""One in which something was signed that a journal has forgotten."""


@dataclass(frozen=True, slots=True)
class JournalEntry:
    """A signature that was released, or may have been: the digest decides whether another one is the same."""

    digest: Digest
    attestation: Attestation


KEPT_TICKS = MAX_TICKS
"""The number of an attempt's latest ticks that the journal holds. Only streams have more."""


class SlotJournal(Protocol):
    """One operator's memory. Each method may raise SignerError(JOURNAL_UNAVAILABLE); each may block for an fsync."""

    @property
    def watermark(self) -> ChainTime:
        """In attempts that began before, nothing may be signed that is not here: this journal can't vouch for them."""
        ...

    @property
    def alive(self) -> ChainTime | None:
        """The latest chain time at which it is known to have been in use; None: never."""
        ...

    def may_have(self, slot: ObservationSlot | Slot) -> bool:
        """Has anything of this slot to be looked up? False: there is nothing. Known at once, from memory."""
        ...

    def attestations(self, slot: ObservationSlot) -> tuple[Attestation, ...]:
        """Every attestation of this phase attempt and tick, by round."""
        ...

    def observation(self, slot: ObservationSlot) -> Observation | None:
        """The observation of this slot, if there is one."""
        ...

    def attestation(self, slot: Slot) -> JournalEntry | None:
        """What was signed in this very slot, if anything was."""
        ...

    def is_past(self, slot: ObservationSlot | Slot) -> bool:
        """Has it forgotten anything that was signed in this attempt, or may it have in this tick? Then nothing is, any
        more."""
        ...

    def record_attestation(self, digest: Digest, attestation: Attestation) -> JournalEntry:
        """What stands for this slot from now on: this entry if there was none, else the older one. On disk, then."""
        ...

    def record_observation(self, observation: Observation) -> Observation:
        """What stands for this slot from now on: this one if there was none, else the older one. On disk, then."""
        ...

    def record_time(self, alive: ChainTime, watermark: ChainTime) -> None:
        """Both only ever rise. On disk, then."""
        ...

    def one_commit(self) -> AbstractContextManager[None]:
        """Around several uses by one thread: what they record is on disk only at its end, all of it or, if that raises
        SignerError, none."""
        ...


class MergeableJournal(SlotJournal, Protocol):
    """One that can also take in what another journal holds."""

    def record_all(
        self,
        entries: Iterable[JournalEntry],
        observations: Iterable[Observation],
        alive: ChainTime,
        watermark: ChainTime,
        past: Iterable[PastAttempt] = (),
    ) -> None:
        """What another journal holds, where this one has nothing: all of it or none. On disk, then."""
        ...
