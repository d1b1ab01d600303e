"""An in-memory journal that can import the contents of another journal."""

from collections.abc import Collection, Iterable

from agent.journal.port import Deferrals, JournalEntry, PrunedAttempt
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.identifiers import ChainTime, OperatorSetId
from messages.types import Observation


class MergeableMemoryJournal(MemoryJournal):
    """A `MergeableJournal` in memory."""

    def record_all(
        self,
        entries: Iterable[JournalEntry],
        observations: Iterable[Observation],
        alive: ChainTime,
        watermark: ChainTime,
        past: Iterable[PrunedAttempt] = (),
        operator_sets: Collection[OperatorSetId] = (),
        deferrals: Deferrals | None = None,
    ) -> None:
        """Import another journal's records. Existing entries take precedence."""
        for entry in entries:
            self.record_attestation(entry.digest, entry.attestation)
        for observation in observations:
            self.record_observation(observation)
        self._deferrals = {**(deferrals or {}), **self._deferrals}
        self._past = self._past.union(past)
        self.set_watermarks = dict.fromkeys(operator_sets, ChainTime(0)) or self.set_watermarks
        self.record_heartbeat_time(alive, watermark)
