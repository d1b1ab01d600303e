"""A backoff that all jobs for one address share, so that more jobs do not cause more failures. No I/O."""

from dataclasses import dataclass, field

from hourglass.common.backoff import backoff_s
from hourglass.workflow.identifiers import Address

MAX_COUNTED_FAILURES = 64
"""The most failures that count against an address, so that as many successes always end its backoff."""


@dataclass(slots=True)
class _FailureRecord:
    """The recent failures of one address's jobs."""

    failures: int = 0
    """The failed jobs, less one for each success."""
    rounds: int = 0
    """The groups of failed jobs that were in flight together. It sets the delay, and never exceeds `failures`."""
    retry_at: float = 0.0


@dataclass(slots=True)
class AddressBackoff:
    """Per-address backoff: after one job fails, all jobs for the same address are delayed.

    Jobs that were in flight together usually fail for one cause, so they double the delay only once.
    """

    first_s: float
    longest_s: float
    _by_address: dict[Address, _FailureRecord] = field(default_factory=dict)

    def retry_at(self, address: Address) -> float:
        """Return the time at which jobs for the address may be retried."""
        record = self._by_address.get(address)
        return 0.0 if record is None else record.retry_at

    def record_failure(self, address: Address, now: float, began_at: float | None = None) -> None:
        """Count a failure, and extend the backoff unless the job began before the current backoff ended.

        Pass `began_at` for a job that waits for a transaction, because such a job can outlast a backoff.
        """
        record = self._by_address.setdefault(address, _FailureRecord())
        record.failures = min(record.failures + 1, MAX_COUNTED_FAILURES)
        if (now if began_at is None else began_at) >= record.retry_at:
            record.rounds = min(record.rounds + 1, record.failures)
            record.retry_at = now + backoff_s(record.rounds, self.first_s, self.longest_s)

    def clear(self, address: Address) -> None:
        """End the address's backoff, because the cause of its failures may have ended."""
        self._by_address.pop(address, None)

    def record_success(self, address: Address) -> None:
        """Offset one failed job of the address.

        If a success offset a whole round, a contract could avoid the backoff by letting one job of each round succeed.
        """
        if (record := self._by_address.get(address)) is None:
            return
        record.failures -= 1
        record.rounds = min(record.rounds, record.failures)
        if not record.failures:
            del self._by_address[address]
