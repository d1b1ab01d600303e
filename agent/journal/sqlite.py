"""The SQLite journal: an operator's slashing-protection database. Entries are fsynced before release and kept for a
month.

The journal has one row per attestation slot and one per observation slot. It uses SQLite's rollback journal with
`synchronous = EXTRA`, so a commit returns only when the data and its directory entry are on disk. Write-ahead logging
would need the same fsyncs to be as safe, and would split committed data across two files that a copy could separate.

Three mechanisms prevent equivocation (double-signing) after an operational mistake:

1. Exclusive lock. The file is locked while it is open, so two agents cannot share a journal.

2. High-water mark. A restored backup lacks signatures that were already released. Every commit therefore increments a
   counter in the journal and then in a separate mark file, before any signature is released. A journal that is behind
   its mark is rejected (`agent.journal.high_water_mark`).

3. Watermark. The files cannot reveal that both were restored together or deleted. A running agent therefore writes the
   chain time to the journal every few seconds as a heartbeat. If the journal is new or its heartbeat is old at startup,
   the watermark is raised to the current chain time, and attempts that started earlier get no new attestations. Pruning
   also raises the watermark (`agent.journal.pruning`). An operator set that is new to the journal gets a watermark
   of its own (`agent.journal.freshness`).
"""

import os
import sqlite3
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from operator import attrgetter
from pathlib import Path
from typing import Any

from agent.journal.deferrals import SELECT_DEFERRAL, insert_deferrals, read_deferrals, scope_key
from agent.journal.freshness import SELECT_HEARTBEAT_CLOCK, plan_set_watermarks, replace_heartbeat_clock
from agent.journal.high_water_mark import (
    CLOSED,
    MARK_SUFFIX,
    may_be_outdated,
    rollback_file_of,
    write_high_water_mark,
)
from agent.journal.local_time import LocalTime
from agent.journal.port import RETAINED_TICKS, Deferrals, DeferralScope, JournalEntry, PrunedAttempt
from agent.journal.pruning import LATEST_TICK, Change, plan_pruning, prune_old_ticks
from agent.journal.rows import (
    ATTESTATION_VALUES,
    OBSERVATION_VALUES,
    attestation_row,
    entry_from_row,
    observation_from_row,
    observation_row,
    pruned_attempt_from_row,
    require_blob,
    slot_from_row,
    slot_key,
)
from agent.journal.schema import SLOT_COLUMNS, prepare_schema, sqlite_version_hint
from agent.journal.slot_filter import SlotFilter
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.common.file_presence import is_folder, is_present
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.runtime.disk_sync import SQLITE_PRAGMAS
from hourglass.workflow.identifiers import Address, ChainTime, Digest, OperatorSetId
from messages.types import Attestation, Observation

LOCK_TIMEOUT_S = 1.0
"""How long to wait for the database lock. A read-only inspection (`agent.journal.reader`) releases the lock quickly,
whereas another running agent never releases it.
"""
READ_BATCH_SIZE = 100
"""Rows fetched per batch. A phase result has up to 16 KiB, and a task result up to 128 KiB."""
SLOTS = """
SELECT execution_id, phase_index, tick FROM attestations
UNION ALL SELECT execution_id, phase_index, tick FROM observations
"""
_filter_key = attrgetter("execution_id", "phase_index", "tick")


@dataclass(slots=True, eq=False)
class _QueuedWrite:
    """An attestation that is queued for the next commit."""

    entry: JournalEntry
    recorded: JournalEntry | None = None
    """The entry stored for the slot, set once the commit is done."""


@dataclass(slots=True)
class _Transaction:
    """The state of an atomic commit that groups several writes by one thread."""

    failure: BaseException | None = None
    """The error of the first failed write. All later writes in the transaction fail too."""


@dataclass(slots=True)
class Journal:
    """A journal stored in SQLite. Create it with `open`. Thread-safe: a lock serializes all access."""

    path: Path
    _connection: sqlite3.Connection
    _mark: int
    _generation: int
    _last_heartbeat: ChainTime | None = None
    _watermark: ChainTime = ChainTime(0)
    _access_lock: threading.RLock = field(default_factory=threading.RLock)
    _marked_generation: int = 0
    """The commit counter last written to the high-water mark file."""
    _queued: list[_QueuedWrite] = field(default_factory=list)
    """Attestations waiting to be written. Each belongs to a thread that is waiting for the journal's lock."""
    _may_have_pruned: bool = True
    """True if any attempt may have been pruned. While False, lookups in the table of pruned attempts are skipped."""
    _may_have_deferrals: bool = True
    """While False, lookups of deferrals are skipped, so that they need not wait for a commit."""
    _transaction: _Transaction | None = None
    """The open transaction of the thread that holds the lock, if any."""
    _slots: SlotFilter = field(default_factory=SlotFilter)
    _set_watermarks: Mapping[OperatorSetId, ChainTime] = field(default_factory=dict)

    @classmethod
    @contextmanager
    def open(cls, path: Path) -> Iterator[Journal]:
        """Open or create a journal.

        Raises SignerError(JOURNAL_UNAVAILABLE) if the journal is locked, corrupt or behind its high-water mark.
        """
        mark: int | None = None
        connection: sqlite3.Connection | None = None
        opened: Journal | None = None
        lock = threading.RLock()
        with _translate_storage_errors(path, OSError):
            has_folder = is_folder(path.parent)
        if not has_folder:
            detail = f"{path}: the folder {path.parent} does not exist."
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, detail)
        try:
            with _translate_storage_errors(path, sqlite3.Error, OSError, ValueError):
                mark_path = path.with_name(path.name + MARK_SUFFIX)
                # Create both files with owner-only access: the journal reveals results before they are public on-chain.
                mark = os.open(mark_path, os.O_RDWR | os.O_CREAT, 0o600)
                os.close(os.open(path, os.O_RDWR | os.O_CREAT, 0o600))
                has_rollback_file = is_present(rollback_file_of(path))
                connection = sqlite3.connect(
                    path, timeout=LOCK_TIMEOUT_S, isolation_level=None, check_same_thread=False
                )
                _lock_journal(connection)
                generation = prepare_schema(connection)
                mark_text = os.pread(mark, 32, 0).decode("ascii")
                marked = int(mark_text or "0")
                if generation and may_be_outdated(mark_text, has_rollback_file):
                    # The journal may be outdated, so discard its heartbeat. The freshness check then raises the
                    # watermark.
                    connection.execute("UPDATE times SET alive = NULL")
                alive, watermark = connection.execute("SELECT alive, watermark FROM times").fetchone()
            if generation < marked:
                raise SignerError(
                    Reason.JOURNAL_UNAVAILABLE,
                    f"{path} has {generation} commits, but its high-water mark records {marked}: the journal was "
                    "replaced by an older copy.",
                )
            with _translate_storage_errors(path, sqlite3.Error, OSError):
                # The first commit creates SQLite's rollback file, which must exist whenever the journal is marked as
                # open.
                connection.execute("UPDATE generation SET commits = commits + 1")
                generation += 1
                # A crash right after a commit leaves the mark behind. Update it before any signature is resent.
                write_high_water_mark(mark, generation)
                has_pruned = connection.execute("SELECT 1 FROM past LIMIT 1").fetchone() is not None
            opened = cls(path, connection, mark, generation, alive, watermark, lock, generation)
            opened._may_have_pruned = has_pruned
            with _translate_storage_errors(path, sqlite3.Error, TypeError):  # A corrupt tick is no number.
                opened._may_have_deferrals = bool(opened._fetch_first_row("SELECT 1 FROM deferrals LIMIT 1"))
                opened._slots.add(connection.execute(SLOTS))
                opened._set_watermarks = {
                    OperatorSetId(Address(avs), number): since
                    for avs, number, since in connection.execute("SELECT * FROM operator_sets")
                }
            yield opened
        finally:
            # Take the lock, because a cancelled caller's thread may still be using the journal. Closing the connection
            # under that thread would crash SQLite, and the mark's file descriptor could be reused for another file.
            with lock:
                if opened is not None:
                    with suppress(OSError):
                        write_high_water_mark(opened._mark, opened._generation, CLOSED)
                if connection is not None:
                    connection.close()
                if mark is not None:
                    os.close(mark)

    @property
    def watermark(self) -> ChainTime:
        """The chain time before which the journal may be incomplete. Attempts that started earlier get no new
        attestations.
        """
        return self._watermark

    @property
    def set_watermarks(self) -> Mapping[OperatorSetId, ChainTime]:
        """For each operator set, the chain time since which this journal has protected it without a gap."""
        return self._set_watermarks

    @property
    def last_heartbeat(self) -> ChainTime | None:
        """The chain time of the journal's latest heartbeat, or None if unknown."""
        return self._last_heartbeat

    def check_owner(self, operator: Address) -> None:
        """Raise SignerError(JOURNAL_UNAVAILABLE) if the journal holds another operator's signatures.

        Another operator's journal lacks this operator's signing history. Its heartbeat may still be recent, so the
        startup check for outdated journals would miss the mistake.
        """
        row = self._fetch_first_row(
            "SELECT operator FROM attestations WHERE operator != ? "
            "UNION ALL SELECT operator FROM observations WHERE operator != ? LIMIT 1",
            (bytes(operator), bytes(operator)),
        )
        if row is not None:
            detail = (
                f"{self.path} holds signatures of {Address(require_blob(row[0]))}, so it is not the journal of "
                f"{operator}."
            )
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, detail)

    def may_contain(self, slot: ObservationSlot | Slot) -> bool:
        """Return False if the journal definitely has no entry for the slot. Does not read the disk."""
        return self._slots.may_contain(slot)

    def attestations(self, slot: ObservationSlot) -> tuple[Attestation, ...]:
        """Return all attestations for this phase attempt and tick, ordered by round."""
        if not self.may_contain(slot):
            return ()
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            self._sync_high_water_mark()
            rows = self._connection.execute(
                f"SELECT * FROM attestations WHERE ({SLOT_COLUMNS}) = (?, ?, ?, ?, ?, ?) ORDER BY round",
                slot_key(slot),
            ).fetchall()
        return tuple(entry_from_row(slot, row).attestation for row in rows)

    def observation(self, slot: ObservationSlot) -> Observation | None:
        """Return the observation for this slot, or None."""
        if not self.may_contain(slot):
            return None
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            self._sync_high_water_mark()
            return self._read_observation(slot)

    def attestation(self, slot: Slot) -> JournalEntry | None:
        """Return the journal entry for this exact slot and round, or None."""
        if not self.may_contain(slot):
            return None
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            self._sync_high_water_mark()
            return self._read_entry(slot)

    def is_pruned(self, slot: ObservationSlot | Slot) -> bool:
        """Return True if signatures for this attempt or tick may have been pruned, in which case nothing new may be
        signed.
        """
        if slot.tick and self._latest_tick(slot) >= slot.tick + RETAINED_TICKS:
            return True
        if not self._may_have_pruned:
            return False
        attempt: PrunedAttempt = (slot.execution_id, slot.phase_index, slot.attempt)
        query = "SELECT 1 FROM past WHERE (execution_id, phase_index, attempt) = (?, ?, ?)"
        return self._fetch_first_row(query, attempt) is not None

    def _latest_tick(self, slot: ObservationSlot | Slot) -> int:
        (latest,) = self._fetch_first_row(LATEST_TICK, slot_key(slot)[:-1] * 2)
        return int(latest)

    def size(self) -> tuple[int, int]:
        """Return the number of attestations and the number of observations in the journal."""
        counted = "SELECT (SELECT count(*) FROM attestations), (SELECT count(*) FROM observations)"
        attested, observed = self._fetch_first_row(counted)
        return attested, observed

    def iter_contents(self) -> tuple[Iterator[JournalEntry], Iterator[Observation], Iterator[PrunedAttempt]]:
        """Return lazy iterators over all attestations, observations and pruned attempts, in insertion order."""
        return (
            self._iter_table("attestations", lambda row: entry_from_row(slot_from_row(row), row)),
            self._iter_table("observations", lambda row: observation_from_row(slot_from_row(row), row)),
            self._iter_table("past", pruned_attempt_from_row),
        )

    def record_attestation(self, digest: Digest, attestation: Attestation) -> JournalEntry:
        """Record the attestation unless the slot already has one, and return the slot's stored entry.

        Outside `transaction`, the entry is on disk when this method returns. The caller must compare the digests to
        detect a conflict.
        """
        own_write = _QueuedWrite(JournalEntry(digest, attestation))
        self._queued.append(own_write)
        try:
            with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
                # The previous lock holder may already have committed this entry in its batch.
                return own_write.recorded or self._commit_queued_attestations(own_write)
        finally:
            if own_write.recorded is None:
                self._queued.remove(own_write)

    def _commit_queued_attestations(self, own_write: _QueuedWrite) -> JournalEntry:
        """Record all queued attestations in one commit, so that they share one fsync (group commit)."""
        self._sync_high_water_mark()
        # An open transaction can still fail, so it must not mark other threads' entries as recorded.
        waiting = tuple(self._queued) if self._transaction is None else (own_write,)
        stored: dict[Slot, JournalEntry] = {}
        new: list[JournalEntry] = []
        for queued in waiting:
            slot = queued.entry.attestation.slot
            if slot not in stored:
                existing = self._read_entry(slot)
                stored[slot] = existing or queued.entry
                if existing is None:
                    new.append(queued.entry)
        if new:
            keys = [slot_key(entry.attestation.slot) for entry in new if entry.attestation.slot.tick]
            pruning = [prune_old_ticks("attestations", keys)] if keys else []
            self._write((f"INSERT INTO {ATTESTATION_VALUES}", self._attestation_rows(new)), *pruning)
        for queued in waiting:
            queued.recorded = stored[queued.entry.attestation.slot]
            self._queued.remove(queued)
        return stored[own_write.entry.attestation.slot]

    def record_observation(self, observation: Observation) -> Observation:
        """Record the observation unless the slot already has one, and return the slot's stored observation."""
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            self._sync_high_water_mark()
            existing = self._read_observation(observation.slot)
            if existing is not None:
                return existing
            self._write(
                (f"INSERT INTO {OBSERVATION_VALUES}", self._observation_rows([observation])),
                prune_old_ticks("observations", [slot_key(observation.slot)]),
            )
            return observation

    def read_heartbeat_clock(self) -> LocalTime | None:
        """Return the local clock's time at the last heartbeat, or None if unknown."""
        row = self._fetch_first_row(SELECT_HEARTBEAT_CLOCK)
        return None if row is None else LocalTime(*row)

    def record_heartbeat_time(
        self, alive: ChainTime, watermark: ChainTime, clock: LocalTime | None = None
    ) -> None:
        """Durably advance the heartbeat time and the watermark, and prune expired entries. Neither time decreases."""
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            pruning_watermark, changes = plan_pruning(self._connection, alive)
            self._may_have_pruned |= pruning_watermark > 0
            changes += (replace_heartbeat_clock(max(alive, self._last_heartbeat or 0), clock),)
            self._write_with_timestamps(alive, ChainTime(max(watermark, pruning_watermark)), *changes)

    def deferred_until(self, scope: DeferralScope) -> ChainTime:
        """Return the time before which nothing new is signed in the scope, or 0."""
        row = self._fetch_first_row(SELECT_DEFERRAL, scope_key(scope)) if self._may_have_deferrals else None
        return ChainTime(0 if row is None else row[0])

    def read_deferrals(self) -> Deferrals:
        """Return all deferrals, for an export."""
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            return read_deferrals(self._connection)

    def record_deferral(self, scope: DeferralScope, until: ChainTime) -> None:
        """Durably record the deferral unless the scope already has one."""
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            self._may_have_deferrals = True
            self._write(insert_deferrals({scope: until}))

    def record_operator_sets(self, operator_sets: Collection[OperatorSetId], since: ChainTime) -> None:
        """Durably replace the operator sets that the journal protects. A new set gets the watermark `since`."""

        def read_signed_sets() -> Iterator[OperatorSetId]:
            for avs, number in self._connection.execute("SELECT DISTINCT avs, set_number FROM attestations"):
                yield OperatorSetId(Address(avs), number)

        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            planned = plan_set_watermarks(self._set_watermarks, read_signed_sets(), operator_sets, since)
            if planned != self._set_watermarks:
                self._write(*_replace_operator_sets(planned))
                self._set_watermarks = planned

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
        """Add another journal's entries in one durable, atomic commit. Existing entries are kept.

        Any `operator_sets` replace the sets that the journal protects.
        """
        protected = dict.fromkeys(operator_sets, ChainTime(0))
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            self._may_have_pruned = self._may_have_deferrals = True
            self._write_with_timestamps(
                alive,
                watermark,
                (f"INSERT OR IGNORE INTO {ATTESTATION_VALUES}", self._attestation_rows(entries)),
                (f"INSERT OR IGNORE INTO {OBSERVATION_VALUES}", self._observation_rows(observations)),
                ("INSERT OR IGNORE INTO past VALUES (?, ?, ?)", past),
                insert_deferrals(deferrals or {}),
                *(_replace_operator_sets(protected) if protected else ()),
            )
            self._set_watermarks = protected or self._set_watermarks

    # ── Internals ─────────────────────────────────────────────────────────────────────────────────────

    def _fetch_first_row(self, query: str, values: tuple[object, ...] = ()) -> Any:
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error):
            return self._connection.execute(query, values).fetchone()

    def _attestation_rows(self, entries: Iterable[JournalEntry]) -> Iterator[tuple[object, ...]]:
        """Yield the attestation rows to insert. Each slot is added to the Bloom filter first, so that the filter never
        misses a stored row.
        """
        for entry in entries:
            self._slots.add([_filter_key(entry.attestation.slot)])
            yield attestation_row(entry.digest, entry.attestation)

    def _observation_rows(self, observations: Iterable[Observation]) -> Iterator[tuple[object, ...]]:
        for observation in observations:
            self._slots.add([_filter_key(observation.slot)])
            yield observation_row(observation)

    def _iter_table[T](self, table: str, read: Callable[[tuple[object, ...]], T]) -> Iterator[T]:
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error):
            rows = self._connection.execute(f"SELECT * FROM {table} ORDER BY rowid")
        while True:
            # Release the lock between batches: the caller may abandon the iterator, and closing the journal needs the
            # lock.
            with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, ValueError):
                batch = [read(row) for row in rows.fetchmany(READ_BATCH_SIZE)]
            if not batch:
                return
            yield from batch

    def _write_with_timestamps(self, alive: ChainTime, watermark: ChainTime, *changes: Change) -> None:
        later = ChainTime(max(self._last_heartbeat or 0, alive))
        higher = ChainTime(max(self._watermark, watermark))
        self._write(*changes, ("UPDATE times SET alive = ?, watermark = ?", [(later, higher)]))
        self._last_heartbeat = later
        self._watermark = higher

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Group this thread's writes into one atomic commit, so that they share one fsync.

        Nothing is durable until the context exits, so no signature may be released before then. If any write failed,
        the exit raises SignerError(JOURNAL_UNAVAILABLE) and nothing is recorded.
        """
        with self._access_lock, _translate_storage_errors(self.path, sqlite3.Error, OSError):
            shared = self._transaction = _Transaction()
            try:
                yield
                if shared.failure is not None:
                    raise shared.failure
                if self._connection.in_transaction:
                    self._commit()
            finally:
                self._transaction = None
                self._roll_back()

    def _write(self, *changes: Change) -> None:
        """Apply the changes in one commit, or as part of the open transaction."""
        shared = self._transaction
        if shared is not None and shared.failure is not None:
            raise shared.failure
        try:
            if not self._connection.in_transaction:
                self._connection.execute("BEGIN IMMEDIATE")
            for statement, values in changes:
                self._connection.executemany(statement, values)
            if shared is None:
                self._commit()
        except BaseException as error:
            if shared is not None:
                shared.failure = error
            self._roll_back()
            raise

    def _roll_back(self) -> None:
        if self._connection.in_transaction:
            self._connection.execute("ROLLBACK")

    def _commit(self) -> None:
        generation = self._generation + 1
        self._connection.execute("UPDATE generation SET commits = ?", (generation,))
        self._connection.execute("COMMIT")
        self._generation = generation
        # Update the mark after the commit and before any signature is released. A crash in between leaves the mark
        # behind, which is harmless. The opposite order would leave the journal behind its mark and block the next
        # start.
        self._sync_high_water_mark()

    def _sync_high_water_mark(self) -> None:
        """Write the current commit counter to the high-water mark file if the file is behind.

        This runs before any signature is returned, because an earlier write to the file may have failed.
        """
        if self._marked_generation < self._generation:
            write_high_water_mark(self._mark, self._generation)
            self._marked_generation = self._generation

    def _read_entry(self, slot: Slot) -> JournalEntry | None:
        if not self.may_contain(slot):
            return None
        row = self._connection.execute(
            f"SELECT * FROM attestations WHERE ({SLOT_COLUMNS}, round) = (?, ?, ?, ?, ?, ?, ?)",
            (*slot_key(slot), slot.round),
        ).fetchone()
        return None if row is None else entry_from_row(slot.observation_slot, row)

    def _read_observation(self, slot: ObservationSlot) -> Observation | None:
        if not self.may_contain(slot):
            return None
        row = self._connection.execute(
            f"SELECT * FROM observations WHERE ({SLOT_COLUMNS}) = (?, ?, ?, ?, ?, ?)", slot_key(slot)
        ).fetchone()
        return None if row is None else observation_from_row(slot, row)


def _replace_operator_sets(watermarks: Mapping[OperatorSetId, ChainTime]) -> tuple[Change, Change]:
    rows = [(bytes(avs), number, since) for (avs, number), since in watermarks.items()]
    return ("DELETE FROM operator_sets", [()]), ("INSERT INTO operator_sets VALUES (?, ?, ?)", rows)


def _lock_journal(connection: sqlite3.Connection) -> None:
    connection.execute("PRAGMA locking_mode = EXCLUSIVE")
    connection.execute("PRAGMA journal_mode = DELETE")
    for pragma in SQLITE_PRAGMAS:
        connection.execute(pragma)
    # Take the lock now rather than at the first signature, so that a second agent fails at startup.
    connection.execute("BEGIN EXCLUSIVE")
    connection.execute("COMMIT")


@contextmanager
def _translate_storage_errors(path: Path, *errors: type[Exception]) -> Iterator[None]:
    try:
        yield
    except errors as error:
        raise SignerError(
            Reason.JOURNAL_UNAVAILABLE, f"{path}: {error}.{sqlite_version_hint(error)}"
        ) from error
