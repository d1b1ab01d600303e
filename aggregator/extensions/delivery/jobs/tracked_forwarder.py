"""The state of the forwarder of a stream of calls, for the job that updates feeds. It performs no I/O."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from aggregator.extensions.delivery.jobs.tracked_feed import TrackedFeed
from aggregator.streams.latest import ProvenStreamValue
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.forwarder import is_due, state_after_action
from hourglass.extensions.delivery.contracts.stream_feed import SINGLE
from hourglass.reasons import Reason
from hourglass.workflow.streams.actions import Action, decode_action
from hourglass.workflow.streams.feed_updates import TimedPrice


@dataclass(slots=True, eq=False)
class TrackedForwarder(TrackedFeed):
    """A forwarder is due while its stream's latest tick has calls that were computed after its latest action."""

    action: Action = field(default_factory=Action)
    """The latest tick's value."""

    def advance(self, value: ProvenStreamValue, now: float) -> None:
        """Record the next tick. Its calls may differ, so a failed simulation of earlier calls does not delay it."""
        TrackedFeed.advance(self, value, now)
        try:
            self.action = decode_action(value.proof.signed.value)
        except ValueError:
            self.action = Action()  # No forwarder would accept the value.
        if not self.action:
            self.revert_data = b""
        if not self.progress.paid_failures:
            self.progress.next_try = 0.0

    def due_keys(self, known: Mapping[bytes, TimedPrice] | None) -> list[bytes]:
        """Return the only key if the latest calls should be sent."""
        return [SINGLE] if known and is_due(self.action, known[SINGLE]) else []

    def record_sent(self, proof: StreamProof, block: int) -> None:
        """Record that the action took effect in this block."""
        self.found = self.found and state_after_action(block, self.found.payload_hash)

    def record_failure(self, error: ChainError) -> None:
        """Keep the error of calls that would revert, and name their cause in the error's detail."""
        if isinstance(error, RevertedError) and error.reason is Reason.CALL_FAILS and error.data:
            self.revert_data, error.detail = error.data, f"Cause: {error_text(error.data)}"
