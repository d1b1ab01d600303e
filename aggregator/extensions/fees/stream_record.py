"""A node's record of one attempt of a stream, and the count that a recount would prove. Does no I/O."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field

from hourglass.chain.fees.recounts import MAX_RECOUNT_TICKS, Charge, SignedTick
from hourglass.workflow.streams.alarms import MAX_BLIND_TICKS, decode_found
from hourglass.workflow.streams.latest import RETAINED_TICKS, Latest, decode_stream_result
from hourglass.workflow.streams.series import TickSchedule

MAX_RESTARTS = (MAX_RECOUNT_TICKS - 1) // 2
RECENT_TICKS = 64
"""How far behind the latest tick a tick's signers are still recorded. Certificates can arrive out of order."""
SHORTFALL_DIVISOR = 100
"""A signed count lags behind. It may fall short of the ticks that this node saw by 1/100, and by those in flight."""


@dataclass(frozen=True, slots=True)
class Proof:
    """A certified tick, and the count of certified ticks that it signs."""

    tick: int
    count: int
    signed: SignedTick


@dataclass(slots=True)
class StreamRecord:
    """The record of one attempt. It has only plain values, so that it can be stored."""

    execution: bytes
    phase: int
    attempt: int
    pool: bytes
    started_at: int
    interval_s: int
    deadline: int
    latest: Proof | None = None
    restarts: list[tuple[Proof, Proof]] = field(default_factory=list)
    """The ticks on both sides of each restart of the count."""
    has_hidden_ticks: bool = False
    """True if the count may have restarted while this node was down, so that earlier ticks are missing from it."""
    result_count: int | None = None
    """The count in the stream's result, or None if this node has not seen a result."""
    result_time: int = 0
    """The due time of the last certified tick according to the result, or 0."""
    seen: int = 0
    """The number of ticks whose signers are recorded."""
    missed: dict[int, int] = field(default_factory=dict)
    """How many of those ticks each table index missed."""
    last_seen: int = 0
    recently_seen: int = 0
    """A bitmap of the recorded ticks, whose lowest bit stands for `last_seen`."""

    @property
    def schedule(self) -> TickSchedule:
        """The timetable of the stream's ticks."""
        return TickSchedule(self.started_at, self.interval_s, 0, self.deadline, keeps_latest=True)

    def add_proof(self, proof: Proof, watching_since: int) -> None:
        """Keep a certified tick. `watching_since` is the chain time at which this process began to follow streams."""
        before = self.latest
        last_tick = 0 if before is None else before.tick
        if proof.tick <= last_tick:
            return
        # A count that is higher than the gap cannot have restarted in it, and one near its tick hides too little.
        if (
            proof.count <= proof.tick - last_tick
            and proof.count + RETAINED_TICKS < proof.tick
            and self._was_down_after(last_tick, watching_since)
            and not (before is not None and _resumes(before.count, proof.count))
        ):
            self.has_hidden_ticks = True
        # The same rule as in VaultRecounts.sol: a count that has fallen by less than half only lags behind.
        if before is not None and 2 * proof.count <= before.count:
            self.restarts.append((before, proof))
            if len(self.restarts) > MAX_RESTARTS:
                self.restarts.remove(min(self.restarts, key=lambda sides: sides[0].count))
        self.latest = proof

    def add_signers(self, tick: int, absent: Iterable[int]) -> None:
        """Count a tick's absentees, unless the tick is counted already. A restarted node certifies some ticks again."""
        if tick > self.last_seen:
            shifted = self.recently_seen << min(tick - self.last_seen, RECENT_TICKS)
            self.last_seen = tick
            self.recently_seen = shifted & ((1 << RECENT_TICKS) - 1)
        age = self.last_seen - tick
        if age >= RECENT_TICKS or self.recently_seen >> age & 1:
            return
        self.recently_seen |= 1 << age
        self.seen += 1
        for index in absent:
            self.missed[index] = self.missed.get(index, 0) + 1

    def decode_result(self, result: bytes) -> Latest[bytes]:
        """Decode the result of any stream. One with `until` has a layout of its own. Raises ValueError."""
        with suppress(ValueError):
            return decode_stream_result(result)
        alarm = decode_found(result)
        time = alarm.time or self.schedule.due_time(self._idle_tick(alarm.count))
        return Latest(alarm.count, alarm.count, time, alarm.value)

    def _idle_tick(self, count: int) -> int:
        """Return the likely last tick of a result without an alarm, which has only a count.

        Operators sign such a result only for one of the final ticks. The count shows whether this node has that tick.
        """
        last_tick = self.schedule.tick_count
        latest = self.latest
        earliest = max(1, last_tick - MAX_BLIND_TICKS)
        if latest is None:
            return earliest
        # An earlier tick's count is only slightly lower, so one that has fallen by half has restarted in a later tick.
        has_restarted = 2 * count <= latest.count - MAX_BLIND_TICKS
        if count < latest.count and not has_restarted:
            return earliest
        return max(earliest, latest.tick if count == latest.count else min(latest.tick + 1, last_tick))

    def add_result(self, result: Latest[bytes]) -> None:
        """Keep what the stream's result says about its ticks."""
        self.result_count = result.count
        self.result_time = result.time

    @property
    def proofs(self) -> list[Proof]:
        """The ticks for a recount, in order."""
        by_tick = {proof.tick: proof for sides in self.restarts for proof in sides}
        if self.latest is not None:
            by_tick[self.latest.tick] = self.latest
        return [by_tick[tick] for tick in sorted(by_tick)]

    @property
    def proven_ticks(self) -> int:
        """The count that the vault computes from `proofs`."""
        total = last_tick = last_count = 0
        for proof in self.proofs:
            if 2 * proof.count <= last_count:
                last_count = 0
            total += min(max(proof.count - last_count, 0), proof.tick - last_tick)
            last_tick = proof.tick
            last_count = max(proof.count, last_count)
        return total

    def change(self, charge: Charge, now: int, watching_since: int) -> int:
        """Return the wei by which this node would change the charge. A negative amount returns to the payer."""
        ticks = min(self.proven_ticks, charge.due_ticks) - charge.ticks
        if ticks < 0 and not (now < charge.lower_until and self._is_complete(watching_since)):
            return 0
        return ticks * charge.tick_price

    def is_understated(self, charge: Charge) -> bool:
        """Return True if another aggregator has set a count that must be raised at any cost.

        Nodes learn of a cancellation at different moments, so their last ticks differ slightly.
        """
        proven = min(self.proven_ticks, charge.due_ticks)
        tolerance = 0 if self.result_count is not None else min(RETAINED_TICKS, proven // SHORTFALL_DIVISOR)
        return charge.is_recounted and proven - charge.ticks > tolerance

    def _is_complete(self, watching_since: int) -> bool:
        """Return True if no certified tick can be missing from the count."""
        if self.result_count is None or self.has_hidden_ticks:
            return False
        last_tick = 0 if self.latest is None else self.latest.tick
        last_time = self.schedule.due_time(last_tick) if last_tick else 0
        if self.result_time > last_time:
            return False
        # Operators that restarted have forgotten their ticks, so a result without this node's last tick proves nothing.
        if (not last_tick or self.result_time < last_time) and self._was_down_after(
            last_tick, watching_since
        ):
            return False
        known = max(self.seen, self.result_count)
        return self.proven_ticks >= known - known // SHORTFALL_DIVISOR - RETAINED_TICKS

    def _was_down_after(self, tick: int, watching_since: int) -> bool:
        return self.schedule.due_time(tick + 1) < watching_since


def _resumes(before: int, after: int) -> bool:
    """Return True if a count goes on from where it stopped, give or take the ticks that a crash left unsaved.

    A restarted count gets there only by chance. The aggregator that certified its ticks then raises the charge.
    """
    return RETAINED_TICKS < before <= after <= before + RETAINED_TICKS
