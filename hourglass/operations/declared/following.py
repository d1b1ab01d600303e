"""Checks whether a feed would keep working with a version. No feed is read, because its chain may be unreachable."""

from hourglass.operations.declared.feed import ConnectedPhase, DeclaredFeed
from hourglass.operations.feeds.bounds import parse_period
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.streams.decimals import decimals_of
from hourglass.workflow.streams.series import decode_continuous_metadata


def can_follow(feed: DeclaredFeed, version: RegisteredWorkflow) -> bool:
    """Return True if an existing feed accepts the values of a version."""
    names = [each.name for each in version.definition.phases]
    return (
        feed.connected_phase is not None
        and names[feed.phase : feed.phase + 1] == [feed.connected_phase.phase.name]
        and feed.connected_phase.terms == ConnectedPhase(version, feed.phase).terms
        and decimals_of(feed.connected_phase.phase)
        in (None, decimals_of(version.definition.phases[feed.phase]))
    )


def describe_lower_threshold(feed: DeclaredFeed, phase: PhaseDefinition, subject: str) -> str:
    """Return a warning if a stream's feed was last connected to a phase with a higher threshold, or ""."""
    assert feed.connected_phase is not None
    threshold = feed.connected_phase.phase.consensus_threshold
    if not phase.is_stream or threshold <= phase.consensus_threshold:
        return ""
    return (
        f"! The feed {feed.name} on chain {feed.chain_id}, {feed.address}, may need a threshold of "
        f"{threshold / 100:g}%, and {subject} has {phase.consensus_threshold / 100:g}%. If the feed rejects its "
        "values, publish the same code with the higher threshold."
    )


def describe_late_updates(feed: DeclaredFeed, phase: PhaseDefinition) -> str:
    """Return a warning if a steady price would become stale between the aggregators' updates, or "".

    This is only a warning, because readers can submit values themselves. Raises ConfigError if `stale_after` is
    invalid.
    """
    if feed.config.stale_after is None or not phase.is_stream:
        return ""
    plan, stale_s = (
        decode_continuous_metadata(phase.metadata),
        parse_period(feed.config.stale_after, "--stale-after"),
    )
    if plan.deliver_when is None:
        return ""
    # An update waits for the first tick at or after the heartbeat.
    period_s = -(-max(plan.deliver_when.heartbeats_s) // plan.interval_s) * plan.interval_s
    if period_s < stale_s:
        return ""
    return (
        f"! Reads of the feed {feed.name} revert once its price is {exact_duration(stale_s)} old, but {phase.name!r} "
        f"updates a steady price only every {exact_duration(period_s)}. Keep `or_older_than` and the interval well "
        "below `stale_after`."
    )
