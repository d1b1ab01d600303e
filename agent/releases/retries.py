"""Decides when one creator's failed releases are tried again. Does no I/O."""

from agent.releases import policy
from hourglass.reasons import Reason


class Retries:
    """The backoff of each failing release, and of all of a creator's releases together. Times are event loop times."""

    def __init__(self) -> None:
        self._releases: dict[bytes, tuple[int, float]] = {}
        """For each failing release, the number of consecutive failures and the time of the next retry."""
        self._failures = 0
        """The consecutive failures of all releases together."""
        self.resume_at = 0.0
        """The time before which no release is retried."""

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._releases

    def backoff(self, digest: bytes) -> tuple[int, float]:
        """Return the release's number of consecutive failures, and the time of its next attempt."""
        return self._releases.get(digest, (0, 0.0))

    def postpone(self, digest: bytes, reason: Reason, now: float) -> None:
        """Lengthen the backoff of one release."""
        failures = self.backoff(digest)[0] + 1
        self._releases[digest] = failures, now + policy.retry_after_s(reason, failures)

    def fail(self, digest: bytes, reason: Reason, now: float) -> None:
        """Lengthen the backoff of the release, and that of the creator."""
        self._failures += 1
        if (excess := self._failures - policy.FREE_FAILURES) > 0:
            self.resume_at = now + policy.retry_after_s(Reason.BUNDLE_UNAVAILABLE, excess)
        self.postpone(digest, reason, now)

    def succeed(self, digest: bytes) -> None:
        """End the backoff of the release, and that of the creator."""
        self.forget(digest)
        self._failures = 0
        self.resume_at = 0.0

    def hasten(self, digest: bytes) -> None:
        """Allow the release's next attempt at once, but keep its count of failures."""
        if digest in self._releases:
            self._releases[digest] = self._releases[digest][0], 0.0

    def forget(self, digest: bytes) -> None:
        """End the backoff of one release."""
        self._releases.pop(digest, None)
