"""The state of the forwarder of a stream of calls, for the job that updates feeds. It performs no I/O."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from aggregator.extensions.delivery.jobs.call_record import CallRecord, Check
from aggregator.extensions.delivery.jobs.tracked_feed import MAX_VALUE_AGE_S, TrackedFeed
from aggregator.leader_rotation import WorkState
from aggregator.streams.latest import ProvenStreamValue
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.forwarder import is_due, state_after_action
from hourglass.extensions.delivery.contracts.stream_feed import SINGLE
from hourglass.reasons import Reason
from hourglass.records.progress import MAX_REVERT_BYTES, CallAttempts
from hourglass.workflow.streams.actions import Action, decode_action
from hourglass.workflow.streams.feed_updates import TimedPrice

LAST_TRY_MARGIN_S = 10
"""The time between the last retry and the end of sending. It allows for the time that certifying the tick took."""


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
            self.revert_data, self.is_expired = b"", False
        if not self.progress.paid_failures:
            self.progress.next_try = 0.0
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
            self.progress.next_try = min(self.progress.next_try, last_try_at)

    @property
    def key_problem(self) -> str:
        """The reason why the latest calls are not sent although they are due, or ""."""
        if held_s := self.record.held_s:
            return f"{Reason.CALL_INEFFECTIVE.summary} It is repeated after {held_s:,} s (call_ineffective)."
        error = f" Cause: {error_text(self.revert_data)}" if self.revert_data else ""
        return Reason.CALL_EXPIRED.summary + error if self.record.missed is self.record.latest else ""

    def report_attempts(self) -> CallAttempts:
        """Return the record for `GET /progress`. That route is public, so it never has the proof of a call."""
        record, proof = self.record, self.value.proof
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
