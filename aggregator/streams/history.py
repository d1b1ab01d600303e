"""Keeps the recent values of each stream for readers, within a fixed amount of memory.

A stream has two addresses. One names a workflow ID. The other names a creator and a workflow name, and continues from
one version to the next.
"""

import json
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from itertools import count
from operator import attrgetter
from typing import NamedTuple

from aggregator.streams.latest import MAX_STREAMS, ProvenStreamValue, StreamKey
from hourglass.chain.tables.acceptance import TableId
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.identifiers import Address, ChainId, WorkflowId
from hourglass.workflow.streams.keyed.tree import KeyedTree

RETENTION_S = 600
"""The default time for which a value stays available, counted back from the stream's latest value."""
MAX_HISTORY_BYTES = 128 * 2**20
"""The memory for all streams' past values. A value counts once for each of its two addresses."""
VALUE_OVERHEAD_BYTES = 1_500
"""An upper estimate of the Python objects around one value's bytes."""
MAX_ENCODED_BYTES = 32 * 2**20
"""The memory for encoded responses, which all readers of the same value and keys share."""
MAX_UNPACKED = 32
"""The number of keyed ticks whose Merkle trees are kept. A tree of 2,000 keys takes 0.5 MB."""
MAX_REPLAY_S = 60
"""A reader that is further behind than this skips to the latest value."""
FALLBACK_INTERVALS = 5
"""The number of intervals without a value from the newest version, after which a name serves an older version.

A value whose table the reader's chain rejects waits as long after an accepted one.
"""

RejectionCheck = Callable[[TableId | None, ChainId | None], bool]
"""Returns True if a chain, or by default the source chain, is known to reject a table."""


class StreamAddress(NamedTuple):
    """A stream as a reader names it."""

    workflow: WorkflowId | tuple[Address, str]
    payload_hash: bytes
    phase: str | None
    """The phase's name, or None for the stream with the lowest phase index."""
    chain_id: ChainId | None = None
    """The chain on which the reader submits proofs. Such an address keeps values for `MAX_REPLAY_S`."""


@dataclass(frozen=True, slots=True)
class Retained:
    """A past value. A keyed tick's tree is packed, which takes a tenth of the memory."""

    serial: int
    time: int
    value: ProvenStreamValue
    packed_tree: bytes

    @property
    def size(self) -> int:
        """An upper estimate of the value's memory in bytes."""
        proof = self.value.proof
        return VALUE_OVERHEAD_BYTES + len(self.packed_tree) + len(proof.certificate) + len(proof.signed.value)


@dataclass(slots=True)
class _Series:
    """The values at one address in order of time. It is never empty once it is stored."""

    values: list[Retained] = field(default_factory=list)
    size: int = 0

    def first_from(self, time: int) -> int:
        return bisect_left(self.values, time, key=attrgetter("time"))

    def accepts(self, new: Retained, rank: Callable[[ProvenStreamValue], tuple[bool, int]]) -> bool:
        if not self.values:
            return True
        last = self.values[-1]
        if rank(new.value) < rank(last.value):
            return new.time > last.time + FALLBACK_INTERVALS * last.value.interval_s
        return new.time >= last.time


class StreamHistory:
    """The recent values of all streams. If memory runs out, the stream that uses the most loses its oldest values."""

    def __init__(
        self,
        retention_s: int = RETENTION_S,
        max_bytes: int = MAX_HISTORY_BYTES,
        is_rejected: RejectionCheck = lambda *_: False,
    ) -> None:
        self.retention_s = retention_s
        self._max_bytes = max_bytes
        self._is_rejected = is_rejected
        self.size = 0
        self._serials = count()
        self._series: dict[StreamAddress, _Series] = {}
        self._first_phases: BoundedCache[StreamAddress, tuple[int, int, str]] = BoundedCache(2 * MAX_STREAMS)
        self._unpacked: BoundedCache[int, ProvenStreamValue] = BoundedCache(MAX_UNPACKED)
        self._encoded: OrderedDict[tuple[int, str | None], bytes] = OrderedDict()
        self._encoded_size = 0

    def add(
        self, key: StreamKey, value: ProvenStreamValue, chain_id: ChainId | None = None
    ) -> list[StreamAddress]:
        """Store a value, and return the addresses at which it is now the latest."""
        workflow_id, phase_index, payload_hash = key
        tree = value.proof.tree
        changed = []
        bare = replace(value, proof=replace(value.proof, tree=None))
        new = Retained(next(self._serials), value.time, bare, b"" if tree is None else tree.encode())
        if tree is not None:
            self._unpacked[new.serial] = value
        for workflow in (workflow_id, (value.creator, value.workflow_name)):
            address = StreamAddress(workflow, payload_hash, value.phase_name, chain_id)
            if self._append(address, new):
                unnamed = address._replace(phase=None)
                rank = -value.proof.version, phase_index, value.phase_name
                first = min(rank, self._first_phases.get(unnamed, rank))
                self._first_phases.put_most_recent(unnamed, first)
                changed += [address, unnamed] if first[2] == value.phase_name else [address]
        self._free_memory(value.time)
        return changed

    def latest(self, address: StreamAddress) -> Retained | None:
        """Return the stream's latest value, or None if it has none."""
        values = self._find(address).values
        return values[-1] if values else None

    def at(self, address: StreamAddress, time: int) -> Retained | None:
        """Return the value of the first tick that was due at or after `time`, or None if that tick is not here."""
        series = self._find(address)
        index = series.first_from(time)
        value = series.values[index] if index < len(series.values) else None
        if value is not None and value.time - time < value.value.interval_s:
            return value
        is_older = address.chain_id is not None and index == 0
        return self.at(address._replace(chain_id=None), time) if is_older else None

    def after(self, address: StreamAddress, time: int) -> Retained | None:
        """Return the next value for a reader whose last value had this time, or None if there is none yet."""
        series = self._find(address)
        index = series.first_from(time + 1)
        if index == len(series.values):
            return None
        following = series.values[index]
        latest = series.values[-1]
        return following if time and latest.time - following.time <= MAX_REPLAY_S else latest

    def encode(self, retained: Retained, keys: str | None) -> bytes:
        """Return the value as JSON, with a proof of the comma-separated keys. Raises ValueError for unusable keys."""
        encoded = self._encoded.get((retained.serial, keys))
        if encoded is None:
            fields = self._unpack(retained).to_json(None if keys is None else keys.split(","))
            encoded = json.dumps({"version": retained.value.proof.version} | fields).encode()
            self._encoded[retained.serial, keys] = encoded
            self._encoded_size += _entry_size(keys, encoded)
            # With few readers, the number of entries keeps the cache far below its memory limit.
            while self._encoded_size > MAX_ENCODED_BYTES or len(self._encoded) > MAX_STREAMS:
                (_, old_keys), old = self._encoded.popitem(last=False)
                self._encoded_size -= _entry_size(old_keys, old)
        return encoded

    def _unpack(self, retained: Retained) -> ProvenStreamValue:
        value = retained.value
        if not retained.packed_tree:
            return value
        if retained.serial not in self._unpacked:
            proof = replace(value.proof, tree=KeyedTree.decode(retained.packed_tree))
            self._unpacked[retained.serial] = replace(value, proof=proof)
        return self._unpacked[retained.serial]

    def _find(self, address: StreamAddress) -> _Series:
        if address.phase is None and (first := self._first_phases.get(address)):
            address = address._replace(phase=first[2])
        return self._series.get(address) or _Series()

    def _append(self, address: StreamAddress, new: Retained) -> bool:
        def rank(value: ProvenStreamValue) -> tuple[bool, int]:
            return not self._is_rejected(value.table, address.chain_id), value.proof.version

        series = self._series.get(address) or _Series()
        if not series.accepts(new, rank):
            return False
        # Keep the addresses in order of their latest update.
        self._series.pop(address, None)
        self._series[address] = series
        self._drop(series, slice(series.first_from(new.time), None))
        kept_s = self.retention_s if address.chain_id is None else min(self.retention_s, MAX_REPLAY_S)
        self._drop(series, slice(series.first_from(new.time - kept_s)))
        series.values.append(new)
        series.size += new.size
        self.size += new.size
        return True

    def _free_memory(self, now: int) -> None:
        while len(self._series) > 2 * MAX_STREAMS:
            self.size -= self._series.pop(next(iter(self._series))).size

        def expendability(address: StreamAddress) -> tuple[bool, int]:
            series = self._series[address]
            return len(series.values) > 1 and series.values[-1].time < now - self.retention_s, series.size

        while self.size > self._max_bytes:
            address = max(self._series, key=expendability)
            series = self._series[address]
            # Drop many values at once, because finding the series visits all of them.
            self._drop(series, slice(max(1, len(series.values) // 4)))
            if not series.values:
                del self._series[address]

    def _drop(self, series: _Series, part: slice) -> None:
        freed = sum(value.size for value in series.values[part])
        del series.values[part]
        series.size -= freed
        self.size -= freed


def _entry_size(keys: str | None, encoded: bytes) -> int:
    # One emoji makes Python store every character of a string in four bytes.
    return len(encoded) + 4 * len(keys or "")
