"""The state of the forwarder of one `watch` on one chain, and the rules in which it differs from a feed. No I/O.

A forwarder is due while the latest tick has calls. Calls that revert in a simulation are not sent, and are retried
until they expire.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from aggregator.extensions.delivery.jobs.call_record import CallRecord, Check
from aggregator.extensions.delivery.jobs.tracked_feed import (
    FEED_REFRESH_INTERVAL_S,
    MAX_VALUE_AGE_S,
    Decline,
    TrackedFeed,
    lacks_tree,
)
from aggregator.streams.latest import ProvenStreamValue
from aggregator.work.retries import WorkState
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
    revert_data: bytes = b""
    """The error with which the forwarder rejected the latest calls in a simulation."""
    is_expired: bool = False
    """True if the forwarder would reject the latest tick as too old."""

    def __post_init__(self) -> None:
        TrackedFeed.__post_init__(self)
        self.record = CallRecord(self.value.interval_s, self.value.max_backoff_s)

    @classmethod
    def can_send(cls, value: ProvenStreamValue) -> bool:
        """Return True if the value has all that its proof needs. Calls have no rule for updates."""
        return not lacks_tree(value)

    def _advance(self, value: ProvenStreamValue, now: float) -> None:
        """Record the next tick. Its calls may differ, so a failed simulation of earlier calls does not delay it."""
        TrackedFeed._advance(self, value, now)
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

    def _yields_to_leader(self) -> bool:
        """Return True if the last attempt reverted or met a limit, so that a backup only simulates.

        The leader has probably met the same revert or gas price, so its turn begins again.
        """
        return self.progress.state is WorkState.FAILING or self.limited_at is not None

    def record_max_age(self, max_age_s: int, inclusion_time_s: float) -> None:
        """Record the age up to which the forwarder accepts a tick, given the time that mining takes."""
        self.sendable_s = max(max_age_s - inclusion_time_s, max_age_s / 2)

    def record_release(self, *, is_earlier: bool) -> None:
        """Record whether the forwarder is of an earlier release, whose repeated calls do not back off."""
        # The guide of 0.8.0 promised an action for each check, so its keepers are only reported.
        self.record.max_backoff_s = 0 if is_earlier else self.value.max_backoff_s

    def record_latest_action(self, acted_in_block: int, chain_time: int, now: float) -> None:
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
        self.on_chain = self.on_chain and state_after_action(block, self.on_chain.payload_hash)
        self.record.set_acted_in_block(block)

    def record_failure(self, error: ChainError) -> None:
        """Keep the error of calls that would revert, and name their cause in the error's detail."""
        if isinstance(error, RevertedError) and error.reason is Reason.CALL_FAILS and error.data:
            self.revert_data = error.data
            error.detail = f"Cause: {error_text(error.data)}"

    def record_node_limit(self, now: float) -> None:
        """Forget an earlier revert too, because the limits are checked after a successful simulation."""
        TrackedFeed.record_node_limit(self, now)
        self.revert_data = b""

    def finish_attempt(self, declined: Decline | None, now: float) -> None:
        """Forget an earlier revert too, unless it explains why the calls have expired."""
        TrackedFeed.finish_attempt(self, declined, now)
        if not self.is_expired:
            self.revert_data = b""

    @property
    def _last_turn_at(self) -> float:
        return self.certified_at + max(MAX_VALUE_AGE_S, self.value.interval_s)

    def _plan_after_decline(self, now: float) -> None:
        """Try due calls again, because a gas spike or an empty deposit may end long before the next tick."""
        self.is_due = bool(self.sendable_keys())
        if self.is_due:
            self.progress.restart_turns(now + FEED_REFRESH_INTERVAL_S)

    def shares_target_with(self, other: TrackedFeed) -> bool:
        """Also return True for two versions of a `watch`. A forwarder knows only its own actions, so one may act."""
        is_same_watch = (
            isinstance(other, TrackedForwarder)
            and other.value.workflow_name == self.value.workflow_name
            and other.value.phase_name == self.value.phase_name
        )
        return is_same_watch or TrackedFeed.shares_target_with(self, other)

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
