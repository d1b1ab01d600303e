"""Schedules the checks that notice a late reorg of a delivery on a destination chain.

No job follows that chain's events. Its finalized state may be older than an endpoint keeps, so only time shows that a
delivery is safe.
"""

from dataclasses import dataclass, field

from aggregator.extensions.delivery.jobs.pending_results import PendingDelivery
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.identifiers import BlockNumber

FIRST_CHECK_S = 120.0
SAFE_AFTER_S = 3_600.0
"""An OP Stack block is final once its batch is finalized on Ethereum, which usually takes half an hour."""
MAX_WATCHED = 1_024


@dataclass(slots=True)
class _Times:
    confirmed: float
    next_check: float


@dataclass(slots=True)
class ReorgWatch:
    """The latest confirmed deliveries of one chain. Each is checked whenever its age has doubled."""

    _watched: BoundedCache[PendingDelivery, _Times] = field(default_factory=lambda: BoundedCache(MAX_WATCHED))

    def add(self, delivery: PendingDelivery, now: float) -> None:
        """Begin to watch a delivery."""
        self._watched[delivery] = _Times(now, now + FIRST_CHECK_S)

    def list_all(self) -> list[PendingDelivery]:
        """Return every watched delivery."""
        return list(self._watched)

    def list_due(self, now: float) -> list[PendingDelivery]:
        """Return the deliveries to check now. Each stays due until its check has an answer."""
        return [delivery for delivery, times in self._watched.items() if times.next_check <= now]

    def record_present(self, delivery: PendingDelivery, now: float) -> None:
        """Record that the chain still has the delivery."""
        if (times := self._watched.get(delivery)) is None:
            return
        age_s = now - times.confirmed
        if age_s >= SAFE_AFTER_S:
            self.discard(delivery)
        else:
            times.next_check = now + max(age_s, FIRST_CHECK_S)

    def rewind(self, first_removed: BlockNumber) -> None:
        """Stop watching the results that a reorg of the source chain has removed."""
        for delivery in self.list_all():
            if delivery.completed >= first_removed:
                self.discard(delivery)

    def discard(self, delivery: PendingDelivery) -> bool:
        """Stop watching a delivery. Return False if it was not watched."""
        return self._watched.pop(delivery, None) is not None
