"""In-memory fake of the agent's journal (the slashing-protection database), with the same guarantees."""

from collections.abc import Collection
from contextlib import AbstractContextManager, nullcontext
from copy import copy
from dataclasses import dataclass, field, fields

from agent.journal.freshness import plan_set_watermarks
from agent.journal.local_time import LocalTime
from agent.journal.port import RETAINED_TICKS, Deferrals, DeferralScope, JournalEntry, PrunedAttempt
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.workflow.identifiers import ChainTime, Digest, OperatorSetId, Round, Tick
from messages.types import Attestation, Observation


@dataclass(slots=True)
class MemoryJournal:
    """An in-memory `SlotJournal`. Pass the same instance to a restarted node to simulate a persistent disk."""

    _attestations: dict[ObservationSlot, dict[Round, JournalEntry]] = field(default_factory=dict)
    _observations: dict[ObservationSlot, Observation] = field(default_factory=dict)
    watermark: ChainTime = ChainTime(0)
    last_heartbeat: ChainTime | None = None
    _past: frozenset[PrunedAttempt] = frozenset()
    _latest_ticks: dict[PrunedAttempt, Tick] = field(default_factory=dict)
    set_watermarks: dict[OperatorSetId, ChainTime] = field(default_factory=dict)
    _deferrals: dict[DeferralScope, ChainTime] = field(default_factory=dict)
    _heartbeat_clock: LocalTime | None = None

    def copy(self) -> MemoryJournal:
        """Return an independent snapshot of the journal, to simulate a backup."""
        attestations = {slot: dict(rounds) for slot, rounds in self._attestations.items()}
        copies = {field.name: copy(getattr(self, field.name)) for field in fields(self)}
        copies["_attestations"] = attestations
        return MemoryJournal(**copies)

    def may_contain(self, slot: ObservationSlot | Slot) -> bool:
        """Return True if the journal may hold an attestation or an observation for the slot."""
        slot = slot.observation_slot
        return slot in self._attestations or slot in self._observations

    def attestations(self, slot: ObservationSlot) -> tuple[Attestation, ...]:
        """Every attestation of this phase attempt and tick, by round."""
        rounds = self._attestations.get(slot, {})
        return tuple(rounds[round].attestation for round in sorted(rounds))

    def observation(self, slot: ObservationSlot) -> Observation | None:
        """The observation of this slot, if there is one."""
        return self._observations.get(slot)

    def attestation(self, slot: Slot) -> JournalEntry | None:
        """Return the journal entry for exactly this slot and round, or None if nothing was signed."""
        return self._attestations.get(slot.observation_slot, {}).get(slot.round)

    def is_pruned(self, slot: ObservationSlot | Slot) -> bool:
        """Return True if the slot's signatures may have been deleted because of their age. This includes deletions in a
        journal that was imported.
        """
        if slot.tick and self._latest_ticks.get(_attempt_key(slot), 0) >= slot.tick + RETAINED_TICKS:
            return True
        return (slot.execution_id, slot.phase_index, slot.attempt) in self._past

    def record_attestation(self, digest: Digest, attestation: Attestation) -> JournalEntry:
        """Record an attestation unless the slot already has one, and return the slot's stored entry."""
        slot = attestation.slot
        self._prune_old_ticks(slot)
        rounds = self._attestations.setdefault(slot.observation_slot, {})
        return rounds.setdefault(slot.round, JournalEntry(digest, attestation))

    def record_observation(self, observation: Observation) -> Observation:
        """Record an observation unless the slot already has one, and return the slot's stored observation."""
        self._prune_old_ticks(observation.slot)
        return self._observations.setdefault(observation.slot, observation)

    def _prune_old_ticks(self, slot: ObservationSlot | Slot) -> None:
        observed = slot.observation_slot
        attempt = _attempt_key(slot)
        self._latest_ticks[attempt] = max(slot.tick, self._latest_ticks.get(attempt, Tick(0)))
        if slot.tick > RETAINED_TICKS:
            old = observed.at_tick(Tick(slot.tick - RETAINED_TICKS))
            self._attestations.pop(old, None)
            self._observations.pop(old, None)

    def read_heartbeat_clock(self) -> LocalTime | None:
        """Return the local clock's time at the last heartbeat, or None if unknown."""
        return self._heartbeat_clock

    def record_heartbeat_time(
        self, alive: ChainTime, watermark: ChainTime, clock: LocalTime | None = None
    ) -> None:
        """Record the heartbeat time and the watermark, the time before which the journal may be incomplete. Neither
        value ever decreases.
        """
        if clock is not None or alive > (self.last_heartbeat or 0):
            self._heartbeat_clock = clock
        self.last_heartbeat = ChainTime(max(self.last_heartbeat or 0, alive))
        self.watermark = ChainTime(max(self.watermark, watermark))

    def deferred_until(self, scope: DeferralScope) -> ChainTime:
        """Return the time before which nothing new is signed in the scope, or 0."""
        return self._deferrals.get(scope, ChainTime(0))

    def read_deferrals(self) -> Deferrals:
        """Return all deferrals, for an export."""
        return dict(self._deferrals)

    def record_deferral(self, scope: DeferralScope, until: ChainTime) -> None:
        """Record the deferral unless the scope already has one."""
        self._deferrals.setdefault(scope, until)

    def record_operator_sets(self, operator_sets: Collection[OperatorSetId], since: ChainTime) -> None:
        """Replace the operator sets that the journal protects. A set that is new to it gets the watermark `since`."""
        entries = (entry for rounds in self._attestations.values() for entry in rounds.values())
        signed = (entry.attestation.operator_set for entry in entries)
        self.set_watermarks = plan_set_watermarks(self.set_watermarks, signed, operator_sets, since)

    def transaction(self) -> AbstractContextManager[None]:
        """Return a no-op transaction context, since in-memory writes take effect immediately."""
        return nullcontext()


def _attempt_key(slot: ObservationSlot | Slot) -> PrunedAttempt:
    return slot.execution_id, slot.phase_index, slot.attempt
