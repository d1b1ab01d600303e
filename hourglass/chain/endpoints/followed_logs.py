"""Keeps the recent logs that an aggregator's jobs ask for in every block, so that they need no queries of their own.

A job's first question adds its contract to the query that the watcher makes for each new block anyway. Anyone can
create such a job by funding an event schedule. A contract that would slow the watcher down is therefore left out, and
its job falls back to its own query, which the endpoint filters by topic.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from hourglass.chain.loop_time import loop_time
from hourglass.workflow.encoding.log_filters import MAX_ALTERNATIVES, TopicFilter, matches_topics
from hourglass.workflow.identifiers import Address, BlockNumber

KEPT_BLOCKS = 8
"""The number of blocks whose logs are kept. A scan repeats four. One that is further behind sends its own query."""
IDLE_BLOCKS = 128
"""A contract is dropped if no job has asked about it for this many blocks."""
MAX_LOGS_PER_BLOCK = 2_000
"""The most logs of all contracts together. Common plans refuse a response with more than 10,000."""
LEFT_OUT_S = 3_600.0
"""Seconds for which a contract is left out after it was too busy, or after the endpoint refused a query."""


class Log(Protocol):
    """The fields by which a log is found."""

    @property
    def block(self) -> BlockNumber:
        """The number of the log's block."""

    @property
    def topics(self) -> tuple[bytes, ...]:
        """The log's topics."""


@dataclass(slots=True)
class _Emitter[L: Log]:
    asked_at: BlockNumber
    """The last block of the latest question."""
    first: BlockNumber | None = None
    """The first block whose logs are all known, or None until the watcher has finished its current step."""
    left_out_until: float = 0.0
    """An event loop time."""
    logs: dict[BlockNumber, list[L]] = field(default_factory=dict)


@dataclass(slots=True)
class FollowedLogs[L: Log]:
    """The latest logs of the contracts that jobs have asked about, up to the watcher's head."""

    _emitters: dict[Address, _Emitter[L]] = field(default_factory=dict)
    _head: BlockNumber | None = None

    def find(
        self, emitter: Address, topics: TopicFilter, first: BlockNumber, last: BlockNumber
    ) -> list[L] | None:
        """Return the matching logs of a block range in order, or None if the endpoint must be asked."""
        if emitter not in self._emitters and len(self._emitters) >= MAX_ALTERNATIVES:
            return None
        known = self._emitters.setdefault(emitter, _Emitter(last))
        known.asked_at = last
        if known.first is None or self._head is None or first < known.first or last > self._head:
            return None
        blocks = sorted(block for block in known.logs if first <= block <= last)
        return [log for block in blocks for log in known.logs[block] if matches_topics(log.topics, topics)]

    def emitters_for(self, last: BlockNumber) -> list[Address]:
        """Return the contracts to add to a query that ends at this block. A second read of old blocks needs none."""
        if self._head is None or last <= self._head:
            return []
        return [address for address, known in self._emitters.items() if known.first is not None]

    def record(self, logs: Mapping[Address, Sequence[L]]) -> None:
        """Keep a response's logs of each contract that `emitters_for` returned for its query."""
        followed = [address for address in logs if address in self._emitters]
        peaks = {address: _most_logs_in_a_block(logs[address]) for address in followed}
        total = 0
        for address in sorted(followed, key=peaks.__getitem__):
            total += peaks[address]
            if total > MAX_LOGS_PER_BLOCK:
                self._leave_out(address)
                continue
            by_block: dict[BlockNumber, list[L]] = {}
            for log in logs[address]:
                by_block.setdefault(log.block, []).append(log)
            self._emitters[address].logs |= by_block

    def advance(self, head: BlockNumber) -> None:
        """Record that the watcher has read the logs up to this block."""
        self._head = head
        oldest = BlockNumber(head - KEPT_BLOCKS + 1)
        for address, known in list(self._emitters.items()):
            if known.asked_at < head - IDLE_BLOCKS:
                del self._emitters[address]
            elif known.first is not None:
                known.first = max(known.first, oldest)
                for block in [block for block in known.logs if block < oldest]:
                    del known.logs[block]
            elif loop_time() >= known.left_out_until:
                known.first = BlockNumber(head + 1)

    def reset(self) -> None:
        """Discard all logs, after a reorg or a gap in the watcher's reads."""
        self._head = None
        for known in self._emitters.values():
            known.first = None
            known.logs = {}

    def record_refusal(self) -> None:
        """Leave out the contracts that may have made the endpoint refuse the watcher's query."""
        for address, known in self._emitters.items():
            if known.first is not None:
                self._leave_out(address)

    def _leave_out(self, address: Address) -> None:
        self._emitters[address] = _Emitter(
            self._emitters[address].asked_at, left_out_until=loop_time() + LEFT_OUT_S
        )


def _most_logs_in_a_block(logs: Sequence[Log]) -> int:
    return max(Counter(log.block for log in logs).values(), default=0)
