"""What this operator has signed and observed: fsynced before anything leaves the process, and kept for a month.

One row per slot and one per observation slot, in SQLite with a rollback journal and `synchronous = EXTRA`: a commit
returns only when the data and its directory entry are on disk. Write-ahead logging
would be as safe only with the same fsyncs, and would spread the truth over two files that a copy can tear apart.

Two agents cannot share a journal: the file is locked for as long as it is open. A *restored backup* is the danger
that no database can see by itself: an old copy has forgotten signatures that were released. So every commit raises a
counter in the journal and then in a second file beside it, the high-water mark, before anything is released. A
journal that is behind its mark is refused.

Both files restored together, from one and the same old copy, or both deleted, no file can tell. The chain can: while
an agent runs, its journal notes the chain's time every few seconds; one that comes back long after its last note may be
an old copy, and a new one may stand in for one that was lost. Then the *watermark* rises to the chain's time: attempts
that began before are signed only where the journal says what was signed. So it also rises above what is so old that
the journal may forget it (`agent.journal.pruning`).
"""

import os
import sqlite3
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar

from agent.journal.port import KEPT_TICKS, JournalEntry, PastAttempt
from agent.journal.pruning import DAYS, LATEST_TICK, PAST, Change, forgotten, without_old_ticks
from agent.journal.slot_filter import SlotFilter
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    ChainId,
    ChainTime,
    Digest,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    Tick,
)
from messages.types import Attestation, Observation

T = TypeVar("T")
SCHEMA_VERSION = 2
MARK_SUFFIX = ".mark"
OPEN, CLOSED = "\n", " "
"""After the mark's number: whether the journal is in use. White space, so that an earlier release reads the number."""
LOCK_TIMEOUT_S = 1.0
"""Whoever looks at a journal has it for a moment (`agent.journal.reader`), another agent for good."""
READ_AT_ONCE = 100
"""Rows; a result has up to 16 KiB, a task's 128."""
SLOT_COLUMNS = "chain_id, state_machine, execution_id, phase_index, attempt, tick"
STRICT_SINCE = (3, 37)
"""The first SQLite with STRICT tables. RHEL 9 has 3.34."""
SCHEMA = f"""
CREATE TABLE attestations (
    chain_id TEXT NOT NULL, state_machine BLOB NOT NULL, execution_id BLOB NOT NULL,
    phase_index INTEGER NOT NULL, attempt INTEGER NOT NULL, tick INTEGER NOT NULL, round INTEGER NOT NULL,
    digest BLOB NOT NULL, avs BLOB NOT NULL, set_number INTEGER NOT NULL, operator BLOB NOT NULL,
    inputs_hash BLOB NOT NULL, reference_timestamp INTEGER NOT NULL, result BLOB NOT NULL, signature BLOB NOT NULL,
    UNIQUE ({SLOT_COLUMNS}, round)
) STRICT;
CREATE TABLE observations (
    chain_id TEXT NOT NULL, state_machine BLOB NOT NULL, execution_id BLOB NOT NULL,
    phase_index INTEGER NOT NULL, attempt INTEGER NOT NULL, tick INTEGER NOT NULL,
    avs BLOB NOT NULL, set_number INTEGER NOT NULL, operator BLOB NOT NULL,
    inputs_hash BLOB NOT NULL, value BLOB NOT NULL, signature BLOB NOT NULL,
    UNIQUE ({SLOT_COLUMNS})
) STRICT;
CREATE TABLE generation (commits INTEGER NOT NULL) STRICT;
INSERT INTO generation VALUES (0);
"""
ATTESTED = f"attestations VALUES ({', '.join('?' * 15)})"
OBSERVED = f"observations VALUES ({', '.join('?' * 12)})"
PHASES = """
SELECT execution_id, phase_index FROM attestations UNION ALL SELECT execution_id, phase_index FROM observations
"""
TIMES = """
CREATE TABLE times (alive INTEGER, watermark INTEGER NOT NULL) STRICT;
INSERT INTO times VALUES (NULL, 0);
"""
"""Chain times, since schema 2."""


@dataclass(slots=True, eq=False)
class _Waiting:
    """An attestation that is to be recorded."""

    wanted: JournalEntry
    recorded: JournalEntry | None = None
    """What stands for its slot on disk."""


@dataclass(slots=True)
class _SharedCommit:
    """What one thread records in it is on disk at its end, or none of it."""

    failure: BaseException | None = None
    """Why one of its writes was not made. No other is made then."""


@dataclass(slots=True)
class Journal:
    """Opened with `open`. Usable from several threads, one at a time."""

    path: Path
    _connection: sqlite3.Connection
    _mark: int
    _generation: int
    _alive: ChainTime | None = None
    _watermark: ChainTime = ChainTime(0)
    _turn: threading.RLock = field(default_factory=threading.RLock)
    _marked: int = 0
    """The generation that the mark says."""
    _waiting: list["_Waiting"] = field(default_factory=list)
    """Attestations to record, each with a thread that waits for its turn."""
    _may_have_forgotten: bool = True
    """False: nothing, so nobody need look."""
    _shared: _SharedCommit | None = None
    """The entries that the thread writes which has the turn."""
    _slots: SlotFilter = field(default_factory=SlotFilter)

    @classmethod
    @contextmanager
    def open(cls, path: Path) -> Iterator["Journal"]:
        """Open or create. Raises SignerError(JOURNAL_UNAVAILABLE): locked, damaged, or older than its mark."""
        mark: int | None = None
        connection: sqlite3.Connection | None = None
        opened: Journal | None = None
        turn = threading.RLock()
        if not path.parent.is_dir():
            detail = f"{path}: the folder {path.parent} does not exist."
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, detail)
        try:
            with _unavailable_if(path, sqlite3.Error, OSError, ValueError):
                mark_path = path.with_name(path.name + MARK_SUFFIX)
                # Closed to others from its first moment: it tells what was signed before the chain does.
                mark = os.open(mark_path, os.O_RDWR | os.O_CREAT, 0o600)
                os.close(os.open(path, os.O_RDWR | os.O_CREAT, 0o600))
                can_undo = undo_of(path).exists()
                connection = sqlite3.connect(
                    path, timeout=LOCK_TIMEOUT_S, isolation_level=None, check_same_thread=False
                )
                _lock(connection)
                generation = _prepare(connection)
                said = os.pread(mark, 32, 0).decode("ascii")
                marked = int(said or "0")
                if generation and is_doubtful(said, can_undo):
                    # So when it was in use is not known.
                    connection.execute("UPDATE times SET alive = NULL")
                alive, watermark = connection.execute("SELECT alive, watermark FROM times").fetchone()
            if generation < marked:
                raise SignerError(
                    Reason.JOURNAL_UNAVAILABLE,
                    f"{path} has {generation} commits, its mark says {marked}: an older copy was put in its place.",
                )
            with _unavailable_if(path, sqlite3.Error, OSError):
                # With the first commit comes SQLite's own file, which an open journal must not be without.
                connection.execute("UPDATE generation SET commits = commits + 1")
                generation += 1
                # Dying between a commit and its mark leaves the mark behind: raise it before anything is said again.
                _raise_mark(mark, generation)
                has_forgotten = connection.execute("SELECT 1 FROM past LIMIT 1").fetchone() is not None
            opened = cls(path, connection, mark, generation, alive, watermark, turn, generation)
            opened._may_have_forgotten = has_forgotten
            with _unavailable_if(path, sqlite3.Error):
                opened._slots.add(connection.execute(PHASES))
            yield opened
        finally:
            # A thread that was let go may still be in the middle of a use: closed under it, SQLite crashes, and the
            # mark's number may be another file's by then.
            with turn:
                if opened is not None:
                    with suppress(OSError):
                        _raise_mark(opened._mark, opened._generation, CLOSED)
                if connection is not None:
                    connection.close()
                if mark is not None:
                    os.close(mark)

    @property
    def watermark(self) -> ChainTime:
        """In attempts that began before, nothing may be signed that is not here."""
        return self._watermark

    @property
    def alive(self) -> ChainTime | None:
        """The latest chain time at which it is known to have been in use; None: never."""
        return self._alive

    def check_owner(self, operator: Address) -> None:
        """Raises SignerError(JOURNAL_UNAVAILABLE) if another operator has signed here: of this one's signatures it
        knows nothing, and would vouch for them all the same."""
        row = self._first_row(
            "SELECT operator FROM attestations WHERE operator != ? "
            "UNION ALL SELECT operator FROM observations WHERE operator != ? LIMIT 1",
            (bytes(operator), bytes(operator)),
        )
        if row is not None:
            detail = f"{self.path} has signatures of {Address(_blob(row[0]))}: it is not {operator}'s."
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, detail)

    def may_have(self, slot: ObservationSlot | Slot) -> bool:
        """Has anything of this slot to be looked up? False: there is nothing."""
        return self._slots.may_have(slot)

    def attestations(self, slot: ObservationSlot) -> tuple[Attestation, ...]:
        """Every attestation of this phase attempt and tick, by round."""
        if not self.may_have(slot):
            return ()
        with self._turn, _unavailable_if(self.path, sqlite3.Error, OSError):
            self._raise_mark()
            rows = self._connection.execute(
                f"SELECT * FROM attestations WHERE ({SLOT_COLUMNS}) = (?, ?, ?, ?, ?, ?) ORDER BY round",
                _key(slot),
            ).fetchall()
        return tuple(_entry(slot, row).attestation for row in rows)

    def observation(self, slot: ObservationSlot) -> Observation | None:
        """The observation of this slot, if there is one."""
        if not self.may_have(slot):
            return None
        with self._turn, _unavailable_if(self.path, sqlite3.Error, OSError):
            self._raise_mark()
            return self._observation(slot)

    def attestation(self, slot: Slot) -> JournalEntry | None:
        """What was signed in this very slot, if anything was."""
        if not self.may_have(slot):
            return None
        with self._turn, _unavailable_if(self.path, sqlite3.Error, OSError):
            self._raise_mark()
            return self._entry(slot)

    def is_past(self, slot: ObservationSlot | Slot) -> bool:
        """Has it forgotten anything that was signed in this attempt, or may it have in this tick? Then nothing is, any
        more."""
        if slot.tick and self._latest_tick(slot) >= slot.tick + KEPT_TICKS:
            return True
        if not self._may_have_forgotten:
            return False
        attempt: PastAttempt = (slot.execution_id, slot.phase_index, slot.attempt)
        found = "SELECT 1 FROM past WHERE (execution_id, phase_index, attempt) = (?, ?, ?)"
        return self._first_row(found, attempt) is not None

    def _latest_tick(self, slot: ObservationSlot | Slot) -> int:
        (latest,) = self._first_row(LATEST_TICK, _key(slot)[:-1] * 2)
        return int(latest)

    def size(self) -> tuple[int, int]:
        """How many attestations and observations it holds. In a year that may be millions."""
        counted = "SELECT (SELECT count(*) FROM attestations), (SELECT count(*) FROM observations)"
        attested, observed = self._first_row(counted)
        return attested, observed

    def everything(self) -> tuple[Iterator[JournalEntry], Iterator[Observation], Iterator[PastAttempt]]:
        """All attestations and all observations, in the order in which they were made, and the attempts of which it has
        forgotten some; never all in memory."""
        return (
            self._all("attestations", lambda row: _entry(_slot(row), row)),
            self._all("observations", lambda row: _observed(_slot(row), row)),
            self._all("past", _past),
        )

    def record_attestation(self, digest: Digest, attestation: Attestation) -> JournalEntry:
        """What stands in the journal for this slot from now on: this entry if there was none, else the older one.

        When it returns, that entry is on disk. It is the caller's to compare digests.
        """
        mine = _Waiting(JournalEntry(digest, attestation))
        self._waiting.append(mine)
        try:
            with self._turn, _unavailable_if(self.path, sqlite3.Error, OSError):
                # Whoever had the turn before may have written this one, too.
                return mine.recorded or self._record_waiting(mine)
        finally:
            if mine.recorded is None:
                self._waiting.remove(mine)

    def _record_waiting(self, mine: "_Waiting") -> JournalEntry:
        """One commit, and so one wait for the disk, for all who wait for it."""
        self._raise_mark()
        # A shared commit has yet to succeed: other threads must not take theirs for recorded before.
        waiting = tuple(self._waiting) if self._shared is None else (mine,)
        stands: dict[Slot, JournalEntry] = {}
        new: list[JournalEntry] = []
        for one in waiting:
            slot = one.wanted.attestation.slot
            if slot not in stands:
                found = self._entry(slot)
                stands[slot] = found or one.wanted
                if found is None:
                    new.append(one.wanted)
        if new:
            keys = [_key(one.attestation.slot) for one in new]
            self._write(
                (f"INSERT INTO {ATTESTED}", self._attested(new)), without_old_ticks("attestations", keys)
            )
        for one in waiting:
            one.recorded = stands[one.wanted.attestation.slot]
            self._waiting.remove(one)
        return stands[mine.wanted.attestation.slot]

    def record_observation(self, observation: Observation) -> Observation:
        """What stands in the journal for this slot from now on: this one if there was none, else the older one."""
        with self._turn, _unavailable_if(self.path, sqlite3.Error, OSError):
            self._raise_mark()
            found = self._observation(observation.slot)
            if found is not None:
                return found
            self._write(
                (f"INSERT INTO {OBSERVED}", self._observed([observation])),
                without_old_ticks("observations", [_key(observation.slot)]),
            )
            return observation

    def record_time(self, alive: ChainTime, watermark: ChainTime) -> None:
        """Both only ever rise, and what is too old to matter goes; on disk when it returns."""
        with self._turn, _unavailable_if(self.path, sqlite3.Error, OSError):
            below, changes = forgotten(self._connection, alive)
            self._may_have_forgotten |= below > 0
            self._note(alive, ChainTime(max(watermark, below)), *changes)

    def record_all(
        self,
        entries: Iterable[JournalEntry],
        observations: Iterable[Observation],
        alive: ChainTime,
        watermark: ChainTime,
        past: Iterable[PastAttempt] = (),
    ) -> None:
        """What another journal holds, where this one has nothing: all of it is on disk when it returns, or nothing."""
        with self._turn, _unavailable_if(self.path, sqlite3.Error, OSError):
            self._may_have_forgotten = True
            self._note(
                alive,
                watermark,
                (f"INSERT OR IGNORE INTO {ATTESTED}", self._attested(entries)),
                (f"INSERT OR IGNORE INTO {OBSERVED}", self._observed(observations)),
                ("INSERT OR IGNORE INTO past VALUES (?, ?, ?)", past),
            )

    # ── How ───────────────────────────────────────────────────────────────────────────────────────────

    def _first_row(self, query: str, values: tuple[object, ...] = ()) -> Any:
        with self._turn, _unavailable_if(self.path, sqlite3.Error):
            return self._connection.execute(query, values).fetchone()

    def _attested(self, entries: Iterable[JournalEntry]) -> Iterator[tuple[object, ...]]:
        """Rows to insert. Their slots are known before they are: a thread that looks meanwhile looks in vain."""
        for one in entries:
            self._slots.add([(one.attestation.slot.execution_id, one.attestation.slot.phase_index)])
            yield _attested_row(one.digest, one.attestation)

    def _observed(self, observations: Iterable[Observation]) -> Iterator[tuple[object, ...]]:
        for one in observations:
            self._slots.add([(one.slot.execution_id, one.slot.phase_index)])
            yield _observed_row(one)

    def _all(self, table: str, read: Callable[[tuple[object, ...]], T]) -> Iterator[T]:
        with self._turn, _unavailable_if(self.path, sqlite3.Error):
            rows = self._connection.execute(f"SELECT * FROM {table} ORDER BY rowid")
        while True:
            # Not while somebody else looks at them: they may never ask for the next, and closing waits for its turn.
            with self._turn, _unavailable_if(self.path, sqlite3.Error, ValueError):
                some = [read(row) for row in rows.fetchmany(READ_AT_ONCE)]
            if not some:
                return
            yield from some

    def _note(self, alive: ChainTime, watermark: ChainTime, *changes: Change) -> None:
        later = ChainTime(max(self._alive or 0, alive))
        higher = ChainTime(max(self._watermark, watermark))
        self._write(*changes, ("UPDATE times SET alive = ?, watermark = ?", [(later, higher)]))
        self._alive, self._watermark = later, higher

    @contextmanager
    def one_commit(self) -> Iterator[None]:
        """One commit, and so one wait for the disk, for all that this thread records meanwhile.

        Nothing of it is on disk before the end, so none of it may be released before. Raises
        SignerError(JOURNAL_UNAVAILABLE) at the end if any of it could not be written: then none of it is recorded.
        """
        with self._turn, _unavailable_if(self.path, sqlite3.Error, OSError):
            shared = self._shared = _SharedCommit()
            try:
                yield
                if shared.failure is not None:
                    raise shared.failure
                if self._connection.in_transaction:
                    self._commit()
            finally:
                self._shared = None
                self._roll_back()

    def _write(self, *changes: Change) -> None:
        """One commit of them all, or a part of the shared one."""
        shared = self._shared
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
        # After the commit and before anything is released: dying in between leaves the mark behind, which is
        # harmless; the other order would leave the journal behind, and refuse to start for nothing.
        self._raise_mark()

    def _raise_mark(self) -> None:
        """Before anything is said: an earlier try may have failed."""
        if self._marked < self._generation:
            _raise_mark(self._mark, self._generation)
            self._marked = self._generation

    def _entry(self, slot: Slot) -> JournalEntry | None:
        if not self.may_have(slot):
            return None
        row = self._connection.execute(
            f"SELECT * FROM attestations WHERE ({SLOT_COLUMNS}, round) = (?, ?, ?, ?, ?, ?, ?)",
            (*_key(slot), slot.round),
        ).fetchone()
        return None if row is None else _entry(slot.observation_slot, row)

    def _observation(self, slot: ObservationSlot) -> Observation | None:
        if not self.may_have(slot):
            return None
        row = self._connection.execute(
            f"SELECT * FROM observations WHERE ({SLOT_COLUMNS}) = (?, ?, ?, ?, ?, ?)", _key(slot)
        ).fetchone()
        return None if row is None else _observed(slot, row)


def _raise_mark(mark: int, generation: int, state: str = OPEN) -> None:
    os.pwrite(mark, f"{generation}{state}".encode("ascii"), 0)
    os.fdatasync(mark)


def undo_of(path: Path) -> Path:
    """SQLite's own file beside an open journal, which alone undoes a write that was cut short."""
    return Path(f"{path.resolve()}-journal")


def is_doubtful(marked: str, can_undo: bool) -> bool:
    """May signatures of any age be missing? Without its mark a journal may be any copy. Whoever moves one that was not
    closed may leave behind what undoes a write, and without that it may be torn."""
    return not int(marked or "0") or (marked.endswith(OPEN) and not can_undo)


def _lock(connection: sqlite3.Connection) -> None:
    connection.execute("PRAGMA locking_mode = EXCLUSIVE")
    connection.execute("PRAGMA journal_mode = DELETE")
    connection.execute("PRAGMA synchronous = EXTRA")
    # Takes the lock now, not at the first signature: a second agent must fail at its start.
    connection.execute("BEGIN EXCLUSIVE")
    connection.execute("COMMIT")


def _prepare(connection: sqlite3.Connection) -> int:
    """Create the schema or check it; the number of commits so far."""
    (version,) = connection.execute("PRAGMA user_version").fetchone()
    if version == 0 and connection.execute("SELECT 1 FROM sqlite_master").fetchone() is not None:
        raise ValueError("it is another program's database, not a journal")
    if version in (0, 1):
        tables = strict_if_known(SCHEMA + TIMES if version == 0 else TIMES)
        connection.executescript(f"BEGIN; {tables} PRAGMA user_version = {SCHEMA_VERSION}; COMMIT;")
    elif version != SCHEMA_VERSION:
        raise ValueError(f"it has schema {version}, this release reads {SCHEMA_VERSION}")
    connection.execute(strict_if_known(DAYS))
    connection.execute(strict_if_known(PAST))
    (healthy,) = connection.execute("PRAGMA quick_check(1)").fetchone()
    if healthy != "ok":
        raise ValueError(f"it is damaged: {healthy}")
    (generation,) = connection.execute("SELECT commits FROM generation").fetchone()
    return int(generation)


def _key(slot: ObservationSlot | Slot) -> tuple[object, ...]:
    # Chain ids may exceed SQLite's integers.
    return (
        str(slot.chain_id),
        bytes(slot.state_machine),
        slot.execution_id,
        slot.phase_index,
        slot.attempt,
        slot.tick,
    )


def _attested_row(digest: Digest, attestation: Attestation) -> tuple[object, ...]:
    return (
        *_key(attestation.slot),
        attestation.slot.round,
        digest,
        bytes(attestation.operator_set.avs),
        attestation.operator_set.number,
        bytes(attestation.operator),
        attestation.inputs_hash,
        attestation.reference_timestamp,
        attestation.result,
        attestation.signature,
    )


def _observed_row(observation: Observation) -> tuple[object, ...]:
    signed = observation.observation
    return (
        *_key(observation.slot),
        bytes(observation.operator_set.avs),
        observation.operator_set.number,
        bytes(signed.operator),
        observation.inputs_hash,
        signed.value,
        signed.signature,
    )


def _entry(slot: ObservationSlot, row: tuple[object, ...]) -> JournalEntry:
    round, digest, avs, number, operator, inputs, timestamp, result, signature = row[6:]
    attestation = Attestation(
        slot.in_round(Round(int(str(round)))),
        OperatorSetId(Address(_blob(avs)), int(str(number))),
        Address(_blob(operator)),
        InputsHash(_blob(inputs)),
        ReferenceTimestamp(int(str(timestamp))),
        _blob(result),
        _blob(signature),
    )
    return JournalEntry(Digest(_blob(digest)), attestation)


def _observed(slot: ObservationSlot, row: tuple[object, ...]) -> Observation:
    avs, number, operator, inputs, value, signature = row[6:]
    return Observation(
        slot,
        OperatorSetId(Address(_blob(avs)), int(str(number))),
        InputsHash(_blob(inputs)),
        SignedObservation(Address(_blob(operator)), _blob(value), _blob(signature)),
    )


def _past(row: tuple[object, ...]) -> PastAttempt:
    execution, phase, attempt = row
    return ExecutionId(_blob(execution)), PhaseIndex(int(str(phase))), Attempt(int(str(attempt)))


def _slot(row: tuple[object, ...]) -> ObservationSlot:
    """The slot of a row. The table has no kind: the attempt tells it."""
    chain_id, machine, execution, phase, attempt, tick = row[:6]
    number = int(str(attempt))
    return ObservationSlot(
        ChainId(int(str(chain_id))),
        Address(_blob(machine)),
        ExecutionId(_blob(execution)),
        PhaseIndex(int(str(phase))),
        Attempt(number),
        Tick(int(str(tick))),
        ContractKind.of_attempt(number),
    )


def _blob(value: object) -> bytes:
    if not isinstance(value, bytes):
        raise sqlite3.DatabaseError("a column holds another type than its own")
    return value


@contextmanager
def _unavailable_if(path: Path, *errors: type[Exception]) -> Iterator[None]:
    try:
        yield
    except errors as error:
        raise SignerError(Reason.JOURNAL_UNAVAILABLE, f"{path}: {error}.{hint_for(error)}") from error


def strict_if_known(schema: str, release: tuple[int, ...] = sqlite3.sqlite_version_info) -> str:
    """The same statements as this SQLite takes them. What the journal writes has the columns' types in any case."""
    return schema if release >= STRICT_SINCE else schema.replace(") STRICT;", ");")


def hint_for(error: Exception) -> str:
    """What an older SQLite says of a journal with STRICT tables sounds like damage."""
    if 'near "STRICT"' not in str(error):
        return ""
    return (
        f" It was made with SQLite 3.37 or later, and here is {sqlite3.sqlite_version}: "
        "bring it by `hourglass journal export` and `import`."
    )
