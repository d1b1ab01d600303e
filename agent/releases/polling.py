"""Decides when the agent reads announcements, so that its requests do not grow with its creators. Does no I/O."""

from math import ceil, floor

from agent.releases.config import ReleasesConfig
from hourglass.chain.encoding.view_batches import MAX_VIEWS

READ_EVERY_POLLS = 120
"""The default interval, in units of `chain.poll_interval_s`. That is 720 requests a day."""
MAX_INTERVAL_S = 120.0
"""An agent that polls the chain slowly must still notice a release well before `release publish` stops waiting."""
RETRY_INTERVALS_S = (5.0, 15.0, 60.0)
"""The intervals after the first failed reads, so that one error does not double the time to notice a withdrawal."""
EARLY_SHARE = 0.01
"""The part of an interval by which a timer may fire early without causing a second read."""


def announcement_interval_s(config: ReleasesConfig, chain_poll_s: float) -> float:
    """Return the seconds between two reads. By default, creators that need a further request are read less often."""
    if "poll_interval_s" in config.model_fields_set:
        return config.poll_interval_s
    requests = ceil(len(config.creators) / MAX_VIEWS)
    return max(config.poll_interval_s, min(READ_EVERY_POLLS * chain_poll_s, MAX_INTERVAL_S) * requests)


def seconds_to_next_read(now: float, interval_s: float, failures: int = 0) -> float:
    """Return the wait until the next multiple of the interval, at which all creators' reads share a request.

    `failures` counts the latest reads that failed in a row. The first few are repeated sooner.
    """
    if 0 < failures <= len(RETRY_INTERVALS_S):
        interval_s = min(interval_s, RETRY_INTERVALS_S[failures - 1])
    return (floor(now / interval_s + EARLY_SHARE) + 1) * interval_s - now
