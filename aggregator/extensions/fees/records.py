"""The attendance and the certified ticks that an aggregator keeps across restarts.

The file is a cache. Without it, a node reports fewer absences and leaves the recounts of past ticks to the others.
"""

import asyncio
import hashlib
from dataclasses import dataclass, field

import structlog
from pydantic import ConfigDict, TypeAdapter

from aggregator.extensions.fees.absences import PayoutTally
from aggregator.extensions.fees.record_store import MAX_RECORD_BYTES, RecordStore
from aggregator.extensions.fees.stream_record import StreamRecord
from hourglass.chain.fees.recounts import StreamId
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.identifiers import Attempt, ExecutionId, PhaseIndex

HEADER = b"hourglass fee records 1"
"""The first line of the file. A node ignores a file of another version."""
MAX_TALLIES = 1_024
MAX_STREAMS = 4_096
SAVE_INTERVAL_S = 30.0
GROWING = 0
"""The `since_day` of a tally whose earnings are not set aside yet."""

TallyKey = tuple[bytes, bytes, int]
"""A vault, a pool and a `since_day`."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class PoolRecord:
    """The tally for one payout."""

    tally: PayoutTally = field(default_factory=PayoutTally)
    paid_at: int = 0
    """The chain time at which this node saw the payout's end, or 0."""


@dataclass(frozen=True, slots=True)
class _Contents:
    __pydantic_config__ = ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")

    origin: bytes
    counted_to: list[tuple[bytes, int]]
    pools: list[tuple[TallyKey, PoolRecord]]
    streams: list[StreamRecord]


def stream_id_of(record: StreamRecord) -> StreamId:
    """Return the ID of a record's stream."""
    return StreamId(ExecutionId(record.execution), PhaseIndex(record.phase), Attempt(record.attempt))


@dataclass(slots=True)
class FeeRecords:
    """The records of one aggregator for one state machine. Without `store`, they are kept only in memory."""

    store: RecordStore | None = None
    name: str = "records"
    origin: bytes = b""
    """The hash of the state machine's first block, or empty until the node has found an `AtCostVault`."""
    counted_to: dict[bytes, int] = field(default_factory=dict)
    """For each vault, the last block whose events are in the tallies."""
    pools: BoundedCache[TallyKey, PoolRecord] = field(default_factory=lambda: BoundedCache(MAX_TALLIES))
    streams: dict[StreamId, StreamRecord] = field(default_factory=dict)
    has_changed: bool = False
    _has_warned: bool = False
    _adapter: TypeAdapter[_Contents] | None = None

    def tally_of(self, vault: bytes, pool: bytes, since_day: int) -> PayoutTally:
        """Return the tally of the earnings from `since_day`, which is the growing one until they are set aside."""
        record = self.pools.get((vault, pool, since_day)) or self.pools.get((vault, pool, GROWING))
        return PayoutTally() if record is None else record.tally

    def set_origin(self, origin: bytes) -> None:
        """Drop the tallies of another chain. A development network starts again with the same addresses."""
        if self.origin and origin != self.origin:
            self.counted_to.clear()
            self.pools.clear()
        self.origin = origin

    def load(self) -> None:
        """Read the file, if there is a usable one."""
        if self.store is None:
            return
        try:
            if (data := self.store.read(self.name)) is None:
                return
            header, checksum, body = data.split(b"\n", 2)
            if (header, checksum) != (HEADER, _checksum(body)):
                raise ValueError("the version or the checksum differs")
            contents = self._codec().validate_json(body)
        except OSError, ValueError:
            log.warning("ignored unreadable records of attendance", file=self.name)
            return
        self.origin = contents.origin
        self.counted_to = dict(contents.counted_to)
        self.pools.update(contents.pools)
        self.streams.update((stream_id_of(record), record) for record in contents.streams[:MAX_STREAMS])

    async def save_forever(self) -> None:
        """Save changes at intervals, and once more when cancelled."""
        if self.store is None:
            return
        writing: asyncio.Future[None] | None = None
        try:
            while True:
                await asyncio.sleep(SAVE_INTERVAL_S)
                if (data := self._take_changes()) is not None:
                    writing = asyncio.ensure_future(asyncio.to_thread(self._write, data))
                    await asyncio.shield(writing)
        finally:
            if writing is not None:
                await writing
            self.save()

    def save(self) -> None:
        """Write any changes to the file. A failure is only logged."""
        if (data := self._take_changes()) is not None:
            self._write(data)

    def _take_changes(self) -> bytes | None:
        if self.store is None or not self.origin or not self.has_changed:
            return None
        self.has_changed = False
        contents = _Contents(
            self.origin, list(self.counted_to.items()), list(self.pools.items()), list(self.streams.values())
        )
        body = self._codec().dump_json(contents)
        return b"\n".join((HEADER, _checksum(body), body))

    def _write(self, data: bytes) -> None:
        assert self.store is not None
        if len(data) > MAX_RECORD_BYTES:
            self._warn_once(f"The records have {len(data)} bytes, and the limit is {MAX_RECORD_BYTES}.")
            return
        try:
            self.store.write(self.name, data)
        except OSError as error:
            self._warn_once(f"{error.strerror}. Set XDG_CACHE_HOME to a writable folder.")

    def _warn_once(self, detail: str) -> None:
        if not self._has_warned:
            log.warning("attendance will not survive a restart", detail=detail)
        self._has_warned = True

    def _codec(self) -> TypeAdapter[_Contents]:
        self._adapter = self._adapter or TypeAdapter(_Contents)
        return self._adapter


def _checksum(body: bytes) -> bytes:
    return hashlib.sha256(body).hexdigest().encode()
