"""Keeps the findings that raise alerts, for a fixed time and within fixed limits. Performs no I/O."""

from dataclasses import dataclass, field
from typing import NamedTuple

from hourglass.extensions.delivery.audit.tick_record import Verdict

ALERT_S = {Verdict.UNCERTIFIED: 86_400, Verdict.UNVERIFIED: 3_600}
MAX_PER_FEED, MAX_PER_VERDICT = 3, 60
"""The earliest findings are kept, so that later ones cannot end an alert. The log has them all."""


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


@dataclass(slots=True)
class Findings:
    """The findings on one chain."""

    _expiries: dict[Finding, float] = field(default_factory=dict)

    def add(self, finding: Finding, now: float) -> None:
        """Keep a finding, unless its feed or its verdict has reached the limit."""
        feeds = [each.feed for each in self.current(now) if each.verdict is finding.verdict]
        if len(feeds) < MAX_PER_VERDICT and feeds.count(finding.feed) < MAX_PER_FEED:
            self._expiries[finding] = now + ALERT_S[finding.verdict]

    def current(self, now: float) -> list[Finding]:
        """Return the findings that have not expired, oldest first."""
        self._expiries = {finding: expiry for finding, expiry in self._expiries.items() if expiry > now}
        return list(self._expiries)
