"""The audit's findings that raise alerts. Performs no I/O."""

from dataclasses import dataclass, field
from typing import NamedTuple

from aggregator.extensions.delivery.audit.tick_record import Verdict

ALERT_S = {Verdict.UNCERTIFIED: 86_400, Verdict.UNVERIFIED: 3_600}
MAX_PER_FEED = 3
"""The findings of one verdict that are kept for one feed.

The earliest findings are kept, so that later ones cannot end an alert. Beyond this limit or the next, a feed keeps
one more finding if that deviates most, so that harmless values cannot hide a harmful value. The log has them all.
"""
MAX_PER_VERDICT = 60
"""The findings of one verdict that are kept for all feeds."""


class Finding(NamedTuple):
    """A suspicious value, as the labels of a metric."""

    verdict: Verdict
    chain: str
    feed: str
    transaction: str
    key: str
    price: str
    """The value with the feed's decimals."""
    raw_price: str


class _Entry(NamedTuple):
    expiry: float
    deviation: float
    is_extra: bool


@dataclass(slots=True)
class Findings:
    """The findings on one chain that raise alerts, kept for a fixed time and within fixed limits."""

    _entries: dict[Finding, _Entry] = field(default_factory=dict)

    def add(self, finding: Finding, now: float, deviation: float = 0) -> None:
        """Keep a finding if it is within the limits, or if it deviates more than the feed's other findings."""
        alike = [other for other in self.current(now) if other.verdict is finding.verdict]
        own = {other: self._entries[other] for other in alike if other.feed == finding.feed}
        if is_extra := len(alike) >= MAX_PER_VERDICT or len(own) >= MAX_PER_FEED:
            if not own or deviation <= max(entry.deviation for entry in own.values()):
                return
            for own_finding in own:
                if own[own_finding].is_extra:
                    del self._entries[own_finding]
        self._entries[finding] = _Entry(now + ALERT_S[finding.verdict], deviation, is_extra)

    def current(self, now: float) -> list[Finding]:
        """Return the findings that have not expired, oldest first."""
        self._entries = {finding: entry for finding, entry in self._entries.items() if entry.expiry > now}
        return list(self._entries)
