"""The state of a forwarder, for the job that updates feeds: its attempts, and the backoff of calls that change nothing.

Every aggregator sees the ticks and the block of the latest action, so a backup waits as long as the leader. No I/O.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from aggregator.extensions.delivery.jobs.tracked_feed import MAX_VALUE_AGE_S, TrackedFeed
from aggregator.streams.latest import ProvenStreamValue
from aggregator.work.retries import WorkState, backoff_s
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.forwarder import is_due, state_after_action
from hourglass.extensions.delivery.contracts.stream_feed import SINGLE
from hourglass.reasons import Reason
from hourglass.records.progress import MAX_REVERT_BYTES, CallAttempts
from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.actions import Action, decode_action
from hourglass.workflow.streams.alarms import FIRST_BACKOFF_S, MAX_BACKLOG_ACTIONS
from hourglass.workflow.streams.feed_updates import TimedPrice

LAST_TRY_MARGIN_S = 10
"""The time between the last retry and the end of sending. It allows for the time that certifying the tick took."""
MAX_CYCLE = 4
"""The longest cycle of actions that counts as a repetition."""


class Check(NamedTuple):
    """A certified tick."""

    time: int = 0
    action: Action = Action()

    @property
    def work(self) -> list[object]:
        """The calls without arguments near the tick's time, because a deadline changes even if the need does not."""
        work: list[object] = []
        for call in self.action.calls:
            words = (
                call.data[at : at + WORD_BYTES] for at in range(SELECTOR_BYTES, len(call.data), WORD_BYTES)
            )
            kept = (word for word in words if abs(int.from_bytes(word) - self.time) > DAY_S)
            work.append((call.to, call.data[:SELECTOR_BYTES] + b"".join(kept)))
        return work


@dataclass(slots=True)
class CallRecord:
    """The outcomes of the calls of one version of a `watch`, in all its executions."""

    interval_s: int
    max_backoff_s: int
    latest: Check = field(default_factory=Check)
    missed: Check = field(default_factory=Check)
    """The latest tick whose calls expired, or whose need passed, without an action."""
    missed_error: bytes = b""
    missed_needs: int = 0
    """The number of such needs since the latest action. The first was due at `missed_since`."""
    missed_since: int = 0
    actions: int = 0
    """The number of actions since the latest idle tick."""
    is_held: bool = False
    """True if the latest tick's calls must wait."""
    held_s: int = 0
    """The backoff, from the first tick that had to wait until an idle tick or an action with other calls."""
    lacks_history: bool = True
    """True until the record has seen an idle tick, or has been restored from the chain."""
    _acted_in_block: int = 0
    _acted: list[Check] = field(default_factory=list)
    _repeats: int = 0
    _pending: Check | None = None
    """The first tick since the latest action or miss whose calls should act."""

    def add_check(self, check: Check, error: bytes) -> None:
        """Record the next tick, given the revert data of the previous calls. An idle tick ends the need."""
        if not check.action:
            self.add_miss(error)
            self.actions = 0
            self.held_s = 0
            self._acted = []
            self.lacks_history = False
        elif self.latest.action.block >= self._acted_in_block and all(
            each.work != self.latest.work for each in (check, *self._acted)
        ):
            # Other calls were due and never acted, as from `omit_failing`. The earlier needs had therefore ended.
            self.held_s = 0
            self._acted = []
            self._pending = self._pending and Check(self._pending.time, check.action)
        self.latest = check
        self._judge_latest()

    def add_miss(self, error: bytes) -> None:
        """Record that the pending calls, if there are any, will not act."""
        if self._pending is not None:
            self.missed_since = self.missed_since if self.missed_needs else self._pending.time
            self.missed_needs += 1
            self.missed = self.latest
            self.missed_error = error
            self._pending = None

    def set_acted_in_block(self, block: int) -> None:
        """Record the block of the forwarder's latest action, whoever sent it. A reorg can lower it."""
        if block == self._acted_in_block:
            return
        if self.missed.action.block < block:
            self.missed = Check()
            self.missed_error = b""
            self.missed_needs = 0
        # Without a pending tick, a relayer has ignored the backoff.
        acted = self._pending or self.latest
        if acted.action and self._acted_in_block <= acted.action.block < block:
            self._add_action(acted)
        self._acted_in_block = block
        self._judge_latest()

    def restore(self, latest: Sequence[Check], block: int, actions: int, has_backed_off: bool) -> None:
        """Adopt a streak of `actions` that ends in `block`, given its latest ticks, unless an idle tick has come."""
        if not self.lacks_history:
            return
        self._acted = []
        for acted in latest:
            self._add_action(acted)
        # The repetitions began before the ticks that were read if these show a backoff, or have only one call.
        if has_backed_off or self._repeats == len(latest):
            self._repeats = actions
        self.actions = actions
        self._acted_in_block = block
        self._judge_latest()

    def wait_s(self, repeats: int) -> int:
        """Return the seconds between the last of this many equal actions and the next, or 0 without a backoff."""
        # As for an alarm, the first few repetitions may be the batches of a backlog.
        if repeats < MAX_BACKLOG_ACTIONS:
            return 0
        wait_s = int(backoff_s(repeats - MAX_BACKLOG_ACTIONS + 1, 2 * FIRST_BACKOFF_S, self.max_backoff_s))
        return wait_s if wait_s > self.interval_s else 0

    def _add_action(self, acted: Check) -> None:
        others = [each for each in self._acted if each.work != acted.work]
        if others == self._acted:
            self._repeats = self.held_s = 0
        self._acted = [*others, acted][-MAX_CYCLE:]
        self._pending = None
        self.actions = self.actions + 1
        self._repeats = self._repeats + 1

    def _judge_latest(self) -> None:
        latest = self.latest
        is_due = bool(latest.action) and latest.action.block >= self._acted_in_block
        wait_s = self.wait_s(self._repeats)
        is_stuck = is_due and wait_s > 0 and latest.work in (each.work for each in self._acted)
        self.is_held = is_stuck and latest.time < self._acted[-1].time + wait_s
        if self.is_held:
            self.held_s = wait_s
        elif is_due:
            self._pending = self._pending or latest


@dataclass(slots=True, eq=False)
class TrackedForwarder(TrackedFeed):
    """A forwarder is due while its stream's latest tick has calls that were computed after its latest action."""

    record: CallRecord = field(init=False)
    sendable_s: float = 0.0
    """The forwarder's `maxAge`, less the time that a transaction needs to be mined."""

    def __post_init__(self) -> None:
        TrackedFeed.__post_init__(self)
        self.record = CallRecord(self.value.interval_s, self.value.max_backoff_s)

    def advance(self, value: ProvenStreamValue, now: float) -> None:
        """Record the next tick. Its calls may differ, so a failed simulation of earlier calls does not delay it."""
        TrackedFeed.advance(self, value, now)
        try:
            action = decode_action(value.proof.signed.value)
        except ValueError:
            action = Action()  # No forwarder would accept the value.
        self.record.add_check(Check(value.time, action), self.revert_data)
        if not action or self.is_expired:
            self.revert_data = b""
            self.is_expired = False
        if not self.progress.paid_failures:
            self.progress.clear_backoff()
        self.is_due &= self.progress.state is not WorkState.DECLINED

    @property
    def pending_until(self) -> float:
        """A time after the calls' expiry, because only a read shows whether another relayer has sent them."""
        return self.certified_at + max(self.value.interval_s, self.sendable_s) + MAX_VALUE_AGE_S

    def can_wait_for_deposit(self, now: float) -> bool:
        """Return True unless the deposit has an interval that the latest tick does not outlast."""
        return not self.offer.wait_s or TrackedFeed.can_wait_for_deposit(self, now)

    def record_read(self, acted_in_block: int, chain_time: int, now: float) -> None:
        """Record the forwarder's latest action, and give up calls that could no longer be mined in time."""
        self.record.set_acted_in_block(acted_in_block)
        # An idle or frozen chain's time stands still.
        self.is_expired = max(chain_time - self.value.time, now - self.certified_at) > self.sendable_s
        if self.is_expired:
            self.record.add_miss(self.revert_data)

    def due_keys(self, known: Mapping[bytes, TimedPrice] | None) -> list[bytes]:
        """Return the only key if the latest calls should be sent."""
        is_barred = self.is_expired or self.record.is_held
        return (
            [SINGLE] if known and is_due(self.record.latest.action, known[SINGLE]) and not is_barred else []
        )

    def record_sent(self, proof: StreamProof, block: int) -> None:
        """Record that the action took effect in this block."""
        self.found = self.found and state_after_action(block, self.found.payload_hash)
        self.record.set_acted_in_block(block)

    def record_failure(self, error: ChainError) -> None:
        """Keep the error of calls that would revert, and name their cause in the error's detail."""
        if isinstance(error, RevertedError) and error.reason is Reason.CALL_FAILS and error.data:
            self.revert_data, error.detail = error.data, f"Cause: {error_text(error.data)}"

    def shorten_backoff(self, now: float) -> None:
        """Retry once more before the calls expire, unless a retry has cost gas."""
        last_try_at = self.certified_at + self.sendable_s - LAST_TRY_MARGIN_S
        if now < last_try_at and not self.progress.paid_failures:
            self.progress.retry_no_later_than(last_try_at)

    @property
    def key_problem(self) -> str:
        """The reason why the latest calls are not sent although they are due, or ""."""
        if held_s := self.record.held_s:
            return f"{Reason.CALL_INEFFECTIVE.summary} It is repeated after {held_s:,} s (call_ineffective)."
        error = f" Cause: {error_text(self.revert_data)}" if self.revert_data else ""
        return Reason.CALL_EXPIRED.summary + error if self.record.missed is self.record.latest else ""

    def report_attempts(self) -> CallAttempts:
        """Return the record for `GET /progress`. That route is public, so it never has the proof of a call."""
        record = self.record
        proof = self.value.proof
        return {
            "execution": "0x" + self.value.execution_id.hex(),
            "phase": self.key[1],
            "checked_at": record.latest.time,
            "actions": record.actions,
            "backoff_s": record.held_s,
            "missed_needs": record.missed_needs,
            "missed_since": record.missed_since,
            "missed_at": record.missed.time,
            "missed_error": "0x" + record.missed_error[:MAX_REVERT_BYTES].hex(),
            "idle_proof": "0x" if proof.signed.value else "0x" + proof.encode().hex(),
        }
