"""Records what this node saw of each stream's ticks, and judges a feed's value by that record. Performs no I/O.

A missing record never counts against a value, so a restart, an outage or an eviction leads only to UNVERIFIED.
"""

from array import array
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from hourglass.certificate.submitted_ticks import FeedSource, SubmittedTick
from hourglass.common.bounded_cache import BoundedCache
from hourglass.extensions.delivery.contracts.feed_events import FeedValue, word_of
from hourglass.workflow.identifiers import Attempt, BasisPoints, ExecutionId
from hourglass.workflow.streams.keyed.keys import KeyList
from hourglass.workflow.streams.keyed.tree import KeyedTree

MAX_STREAMS = 4_096
MAX_RUNS_PER_STREAM = 64
MAX_TICKS = 50_000
MAX_ATTESTED = 4
"""The number of different values that are kept for one tick. Beyond it, any value may have been attested."""
MAX_KEYED_BYTES = 32 * 2**20
"""The memory for keyed values."""
VALUE_BYTES = 16
"""The estimated size of a keyed value."""
KEY_BYTES = 400
"""The estimated size of a key. Ticks with equal keys share a list."""
RETENTION_S = 900
ENDED_STREAM_S = 86_400
"""The time for which a stream's feeds are still audited after its last deadline."""
BEFORE_START_S = 120
"""Seconds before an attempt's start in which operators may have served it on a fork that this node never saw."""
AFTER_START_S = 12
"""Seconds after an attempt's start for which the same holds."""
NEAR_PERCENT = 1


class Verdict(StrEnum):
    """The outcome of comparing a feed's value with the record."""

    CERTIFIED = "certified"
    UNVERIFIED = "unverified"
    """Operators may have certified the value without this node's knowledge."""
    UNCERTIFIED = "uncertified"
    """The stream did not produce the value."""


class Run(NamedTuple):
    """One attempt of a stream. A reorg that moves its start makes it another run."""

    source: FeedSource
    execution_id: ExecutionId
    attempt: Attempt
    started_at: int
    deadline: int
    interval_s: int
    threshold: BasisPoints

    def due_time(self, tick: int) -> int:
        """Return the timestamp of a tick's value."""
        return self.started_at + (tick - 1) * self.interval_s

    def has_tick_at(self, time: int) -> bool:
        """Return True if a tick is due at exactly this time."""
        return self.started_at <= time <= self.deadline and (time - self.started_at) % self.interval_s == 0


@dataclass(slots=True)
class _Stream:
    since: int
    runs: BoundedCache[Run, None] = field(default_factory=lambda: BoundedCache(MAX_RUNS_PER_STREAM))
    keys: KeyList | None = None
    latest_time: int = 0
    latest: int | _KeyedValues | None = None
    """The latest certified price or prices, which outlast their tick's record."""

    def set_latest(self, time: int, prices: int | _KeyedValues) -> None:
        if time >= self.latest_time:
            self.latest_time = time
            self.latest = prices

    def latest_price(self, key: bytes) -> int | None:
        if not isinstance(self.latest, _KeyedValues):
            return None if key else self.latest
        at = self.latest.keys.positions.get(key)
        return None if at is None else self.latest.prices[at]


@dataclass(slots=True)
class _Tick:
    is_observed: bool = False
    attested: tuple[bytes, ...] = ()
    certified: bytes | None = None


class _KeyedValues(NamedTuple):
    keys: KeyList
    prices: array[int]
    confidences: array[int]
    size: int


class TickRecord:
    """The recent ticks of the streams for which operators have responded to this node."""

    def __init__(self) -> None:
        self.streams = BoundedCache[FeedSource, _Stream](MAX_STREAMS)
        self._ticks = BoundedCache[tuple[Run, int], _Tick](MAX_TICKS)
        self._keyed = BoundedCache[tuple[Run, int], _KeyedValues](MAX_TICKS + 1)
        self._keyed_bytes = 0
        self._horizon = 0

    def add_run(self, run: Run) -> None:
        """Record an attempt of a known stream, even if no response to it arrives."""
        if (stream := self.streams.get(run.source)) is not None:
            stream.runs[run] = None

    def add_observation(self, run: Run, tick: int) -> None:
        """Record that an operator's observation arrived while the tick was open."""
        self._entry(run, tick).is_observed = True

    def add_attestation(self, run: Run, tick: int, value: bytes) -> None:
        """Record the value or root in an unverified attestation, if the tick has a record."""
        entry = self._ticks.get((run, run.due_time(tick)))
        word = word_of(value)
        if entry is not None and word not in entry.attested and len(entry.attested) <= MAX_ATTESTED:
            entry.attested += (word,)

    def add_certified(self, run: Run, tick: int, value: bytes, tree: KeyedTree | None) -> None:
        """Record a certified value, or a certified root with its tree."""
        self._entry(run, tick).certified = word_of(value)
        stream = self.streams.get(run.source)
        place = (run, run.due_time(tick))
        if stream is None or place in self._keyed:
            return
        if tree is None:
            stream.set_latest(run.due_time(tick), int.from_bytes(word_of(value), signed=True))
            return
        size = len(tree.values) * VALUE_BYTES
        if stream.keys is None or stream.keys.ids != tree.keys.ids:
            stream.keys = tree.keys
            size = size + len(tree.values) * KEY_BYTES
        self._keyed[place] = _KeyedValues(
            stream.keys, array("q", tree.values), array("Q", tree.confidences), size
        )
        stream.set_latest(run.due_time(tick), self._keyed[place])
        self._keyed_bytes += size
        while self._keyed_bytes > MAX_KEYED_BYTES or len(self._keyed) > MAX_TICKS:
            self._keyed_bytes -= self._keyed.popitem()[1].size

    def _entry(self, run: Run, tick: int) -> _Tick:
        time = run.due_time(tick)
        if (entry := self._ticks.get((run, time))) is None:
            entry = self._ticks[run, time] = _Tick()
            stream = self.streams.get(run.source) or _Stream(time)
            stream.runs.put_most_recent(run, None)
            self.streams.put_most_recent(run.source, stream)
        return entry

    def prune(self, now: int) -> None:
        """Forget old ticks and ended streams. A tick stays at least until its successor is old too."""
        self._horizon = now - RETENTION_S
        for place in [(run, time) for run, time in self._ticks if time + run.interval_s < self._horizon]:
            del self._ticks[place]
            if (values := self._keyed.pop(place, None)) is not None:
                self._keyed_bytes -= values.size
        for source, stream in list(self.streams.items()):
            if all(run.deadline + ENDED_STREAM_S < now for run in stream.runs):
                del self.streams[source]

    def runs_of(self, source: FeedSource) -> Iterable[Run]:
        """Return the known attempts of a stream, in all executions and versions."""
        return stream.runs if (stream := self.streams.get(source)) else ()

    def is_recent(self, value: FeedValue) -> bool:
        """Return True if the value's time is within the period that the record keeps."""
        return value.time >= self._horizon

    def is_certified(self, source: FeedSource, value: FeedValue) -> bool:
        """Return True if any attempt of the stream certified this value for its time."""
        return any(
            value.equals(*certified) for certified in self._certified_at(source, value.key, value.time)
        )

    def is_plausible_history(self, source: FeedSource, value: FeedValue) -> bool:
        """Return True if the value precedes the record, as after every restart, and is near its first price.

        Nothing earlier can be compared with an action.
        """
        if (stream := self.streams.get(source)) is None:
            return False
        # The first ticks after a restart may have been open too briefly to be certified.
        step = min(run.interval_s for run in stream.runs)
        for time in range(stream.since, stream.since + 30 * step, step):
            for price, _ in self._certified_at(source, value.key, time):
                is_near = value.is_hash or abs(value.price - price) * 100 <= abs(price) * NEAR_PERCENT
                return value.time < time and is_near
        return False

    def deviation(self, source: FeedSource, value: FeedValue) -> float:
        """Return the value's relative distance from the price certified for its time, or else from the latest price.

        Returns 0 if the record has no price to compare with.
        """
        stream = self.streams.get(source)
        prices = (price for price, _ in self._certified_at(source, value.key, value.time))
        reference = next(prices, stream.latest_price(value.key) if stream else None)
        return 0 if reference is None else abs(value.price - reference) / max(abs(reference), 1)

    def _certified_at(self, source: FeedSource, key: bytes, time: int) -> Iterator[tuple[int, int]]:
        for run in self.runs_of(source):
            if not key:
                if (entry := self._ticks.get((run, time))) and entry.certified:
                    yield int.from_bytes(entry.certified, signed=True), 0
            elif (values := self._keyed.get((run, time))) and (
                at := values.keys.positions.get(key)
            ) is not None:
                yield values.prices[at], values.confidences[at]

    def judge(
        self, source: FeedSource, value: FeedValue, tick: SubmittedTick | None, is_invented: bool = False
    ) -> Verdict:
        """Judge a value whose tick has had time to be certified.

        Args:
            source: The feed's stream.
            value: The value in the feed's event.
            tick: The value's proof, or None if the transaction does not reveal it.
            is_invented: True if the source chain shows that the proof's attempt was not open at the value's time.
        """
        runs = list(self.runs_of(source))
        signed = word_of(tick.proof.signed.value) if tick else None if value.key else value.word
        entries = filter(None, (self._ticks.get((run, value.time)) for run in runs))
        if self.is_certified(source, value) or (
            signed and any(entry.certified == signed for entry in entries)
        ):
            return Verdict.CERTIFIED
        if not runs or not self.is_recent(value):
            return Verdict.UNVERIFIED
        if any(-BEFORE_START_S <= value.time - run.started_at < AFTER_START_S for run in runs):
            return Verdict.UNVERIFIED
        if tick is not None:
            runs = [
                run
                for run in runs
                if (run.execution_id, run.attempt) == (tick.execution_id, tick.proof.attempt)
            ]
        if not runs:
            return Verdict.UNCERTIFIED if is_invented else Verdict.UNVERIFIED
        if value.time < self.streams[source].since or any(
            self._may_have_signed(run, value.time, signed) for run in runs
        ):
            return Verdict.UNVERIFIED
        return Verdict.UNCERTIFIED

    def _may_have_signed(self, run: Run, time: int, signed: bytes | None) -> bool:
        """Return True unless the record rules out the value or root `signed`. None stands for an unknown root."""
        if not run.has_tick_at(time):
            return False
        if (entry := self._ticks.get((run, time))) is None or len(entry.attested) > MAX_ATTESTED:
            return True
        # Another aggregator may have received the rest of a quorum, in this round or another.
        if any(signed in (None, other) for other in entry.attested if other != entry.certified):
            return True
        if entry.certified is not None:
            return signed is None and (run, time) not in self._keyed
        # The stream stalled. If the bus worked before and after the tick, the attestations would have arrived too.
        around = (self._ticks.get((run, time + step * run.interval_s)) for step in (-1, 0, 1))
        return not all(neighbour is not None and neighbour.is_observed for neighbour in around)
