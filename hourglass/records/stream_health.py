"""The health of a running stream as an aggregator reports it, and the sentences that describe it.

`aggregator/attempt/stream_monitor.py` decides the health. This module only formats the result.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, NamedTuple, NotRequired, TypedDict

from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.alarms import FIRST_BACKOFF_S

StreamState = Literal["starting", "running", "stalled", "not_started"]
STOPPED_REASONS = {"stalled": Reason.STREAM_STALLED, "not_started": Reason.STREAM_NOT_STARTED}
"""The reason code of each state in which values are overdue."""
IDLE_GRACE_S = 10
"""Seconds without a value after which an idle stream is reported."""
MAX_NAMES = 3
"""Maximum number of operators or keys that one sentence names."""


class AbsentOperator(TypedDict):
    """An operator that has stopped taking part in a stream."""

    operator: str
    missing: Literal["observations", "signatures"]
    reason: str
    """The reason code of the operator's latest refused or rejected response, or `no_answer`."""


class KeyDispute(TypedDict):
    """The latest observations of a key on which no quorum agrees. Values are integers, written as strings."""

    tolerance: str
    lowest: str
    median: str
    highest: str
    agreeing_bps: int
    """The share of stake within the tolerance of the median, in basis points."""
    distant: list[str]
    """Up to 10 of the key's other reporters."""
    distant_count: int


class StaleKey(TypedDict):
    """A key that the recent values of a keyed stream lack."""

    key: str
    """The key's name, which is untrusted text."""
    missing_s: int
    reported_bps: int
    """The share of stake whose latest observation has the key, in basis points."""
    not_reported_by: list[str]
    """Up to 10 of the other operators."""
    not_reported_count: int
    dispute: NotRequired[KeyDispute]
    """Present if a quorum reports the key, but not within the stream's tolerance."""


class AlarmStatus(TypedDict):
    """The alarm of a stream with `until` that has not ended yet."""

    backoff_s: int
    """The wait since the previous execution's alarm, which has not cleared. 0 if the stream is ending now."""
    ends_in_s: int
    """The rest of that wait, counted from the latest value."""


class StreamHealth(TypedDict):
    """The health of a stream in one execution."""

    state: StreamState
    """`starting` and `not_started` mean that this aggregator has had no value yet. The latter is overdue."""
    silent_s: int
    """Seconds since the latest value, or since the aggregator opened the stream."""
    tick: int
    """The tick of the latest value, or 0."""
    signers: list[str]
    """The operators in the latest value's certificate."""
    threshold_bps: int
    observing_bps: int
    """The share of stake that has recently sent an observation, in basis points."""
    absent: list[AbsentOperator]
    stale_key_count: int
    stale_keys: list[StaleKey]
    """Up to 10 stale keys, longest gap first."""
    idle: NotRequired[bool]
    """Present if a quorum's handlers return no keys, as while a market is closed."""
    dropped: NotRequired[str]
    """Operators' explanation of the invalid keys or failing calls that they leave out, which is untrusted text."""
    alarm: NotRequired[AlarmStatus]
    """Present if the latest value is an alarm."""
    disarmed_on: NotRequired[list[int]]
    """The IDs of the chains that would reject the action on an alarm."""
    action_lacks: NotRequired[list[str]]
    """The silent operators of the latest table, if the action on an alarm would have no quorum without them."""
    shed: NotRequired[str]
    """Present while the aggregator sheds or delays the ticks: a sentence that names the limiting nodes."""


class StreamFinding(NamedTuple):
    """One problem of a stream."""

    reason: Reason
    summary: str
    """A sentence without text from authors or operators, which is safe in alerts and on unauthenticated routes."""
    details: tuple[str, ...] = ()
    """Further sentences, which can quote key names."""

    @property
    def text(self) -> str:
        """The summary, followed by the first details."""
        return " ".join((self.summary, *self.details[:MAX_NAMES]))


def absent_operators(health: StreamHealth) -> frozenset[Address]:
    """Return the addresses of the operators that are absent from a stream."""
    return frozenset(Address.parse(entry["operator"]) for entry in health["absent"])


def freshest_health(snapshots: Iterable[Mapping[str, Any]]) -> StreamHealth | None:
    """Return the report with the latest value among the snapshots of one attempt, or None if they have none."""
    # Aggregators of earlier releases do not report this field.
    reports: list[StreamHealth] = [snapshot["stream"] for snapshot in snapshots if snapshot.get("stream")]
    freshest = max(reports, key=lambda health: (health["tick"], health["silent_s"]), default=None)
    # Aggregators check at different times, and may deliver to different chains.
    chains = sorted({chain for health in reports for chain in health.get("disarmed_on", ())})
    lacking = next((health["action_lacks"] for health in reports if "action_lacks" in health), None)
    if freshest and lacking:
        freshest = {**freshest, "action_lacks": lacking}
    return {**freshest, "disarmed_on": chains} if freshest and chains else freshest


def describe_problems(health: StreamHealth, names: Mapping[str, str]) -> list[StreamFinding]:
    """Return the stream's problems, most serious first. `names` holds operators' names by address."""
    findings = []
    if health["state"] in STOPPED_REASONS:
        findings.append(StreamFinding(STOPPED_REASONS[health["state"]], _describe_stall(health)))
    if chains := ", ".join(map(str, health.get("disarmed_on", ()))):
        summary = f"An alarm would have no effect on chain {chains}, which rejects this execution's results."
        findings.append(StreamFinding(Reason.STREAM_DISARMED, summary))
    if silent := [names.get(operator, operator) for operator in health.get("action_lacks", ())]:
        summary = (
            "The action on an alarm would use the latest operator table, which has no quorum without an answer from "
            f"{join_labels(silent, len(silent))}. Restarting the execution does not help."
        )
        findings.append(StreamFinding(Reason.STREAM_DISARMED, summary))
    if is_alarm_uncleared(health):
        summary = (
            f"The action has not cleared the alarm, and is repeated after {health['alarm']['backoff_s']:,} s."
        )
        findings.append(StreamFinding(Reason.ALARM_NOT_CLEARED, summary))
    if is_persistently_idle(health):
        summary = (
            f"A quorum's handlers return no keys, so there has been no value for {health['silent_s']:,} s."
        )
        findings.append(StreamFinding(Reason.NO_VALUES, summary))
    if limit := health.get("shed"):
        findings.append(StreamFinding(Reason.WORK_SHED, f"Ticks are shed or delayed by an overload. {limit}"))
    if dropped := health.get("dropped"):
        findings.append(StreamFinding(Reason.KEYS_DROPPED, Reason.KEYS_DROPPED.summary, (dropped,)))
    if count := health["stale_key_count"]:
        details = tuple(_describe_key(key, health["threshold_bps"], names) for key in health["stale_keys"])
        summary = "1 key is stale." if count == 1 else f"{count:,} keys are stale."
        if any("dispute" in key for key in health["stale_keys"]):
            summary += " Operators disagree by more than the tolerance."
        findings.append(StreamFinding(Reason.KEY_STALE, summary, details))
    if absent := health["absent"]:
        labels = [
            f"{names.get(absence['operator'], absence['operator'])} (no {absence['missing']}: {absence['reason']})"
            for absence in absent
        ]
        summary = f"{join_labels(labels, len(labels))} {'is' if len(labels) == 1 else 'are'} absent."
        findings.append(StreamFinding(Reason.OPERATOR_ABSENT, f"Operator{'s' * (len(labels) > 1)} {summary}"))
    return findings


def is_disarmed(health: StreamHealth) -> bool:
    """Return True if the action on an alarm would be rejected, or would have no quorum."""
    return "disarmed_on" in health or "action_lacks" in health


def is_alarm_uncleared(health: StreamHealth) -> bool:
    """Return True if an alarm's wait has grown. The first wait is normal for a pending delivery or a backlog."""
    return "alarm" in health and health["alarm"]["backoff_s"] > FIRST_BACKOFF_S


def is_persistently_idle(health: StreamHealth) -> bool:
    """Return True if a keyed stream stays idle. Nodes cannot distinguish a closed market from failed sources.

    No earlier value is required, so that neither the next execution nor an aggregator's restart hides an outage.
    """
    return health.get("idle", False) and health["silent_s"] > IDLE_GRACE_S


def describe_state(health: StreamHealth) -> str:
    """Return a phrase that completes the sentence "the stream is ..."."""
    if health.get("idle"):
        return f"idle: its handler returns no keys, and there has been no value for {health['silent_s']:,} s"
    if health["state"] == "running" and is_disarmed(health):
        return "disarmed: an alarm would have no effect"
    if health["state"] == "running" and "alarm" in health:
        if left_s := health["alarm"]["ends_in_s"]:
            return (
                f"backing off: the previous execution's alarm has not cleared, and acts again in {left_s:,} s"
            )
        return f"ending at the alarm of tick {health['tick']:,}"
    if health["state"] == "running":
        return f"running: the value of tick {health['tick']:,} arrived {health['silent_s']} s ago"
    return "waiting for its first value" if health["state"] == "starting" else "stalled"


def _describe_stall(health: StreamHealth) -> str:
    if "alarm" in health and not health["alarm"]["ends_in_s"]:
        return (
            f"An alarm was certified {health['silent_s']:,} s ago, but the stream's result is not on-chain."
        )
    since = "" if health["tick"] else ", since the aggregator opened the stream"
    observing = health["observing_bps"]
    needed = health["threshold_bps"]
    if "shed" in health and not health["absent"]:
        cause = "The nodes are overloaded."
    elif not observing:
        cause = "No operator's observations reach the aggregator."
    elif observing < needed:
        cause = (
            f"Only {_percent(observing)} of the stake sends observations, and {_percent(needed)} is needed."
        )
    else:
        cause = f"{_percent(observing)} of the stake sends observations, but no quorum signs a value."
    return f"No value has been certified for {health['silent_s']:,} s{since}. {cause}"


def _describe_key(key: StaleKey, threshold_bps: int, names: Mapping[str, str]) -> str:
    reported = key["reported_bps"]
    if not reported:
        cause = "no operator reports it, so its source is down or the handler drops it"
    elif dispute := key.get("dispute"):
        others = join_labels(
            [names.get(operator, operator) for operator in dispute["distant"]], dispute["distant_count"]
        )
        cause = (
            f"its observations range from {dispute['lowest']} to {dispute['highest']}, and only "
            f"{_percent(dispute['agreeing_bps'])} of the stake is within {dispute['tolerance']} of the median "
            f"{dispute['median']}, of {_percent(threshold_bps)} needed (not {others})"
        )
    elif reported < threshold_bps:
        others = join_labels(
            [names.get(operator, operator) for operator in key["not_reported_by"]], key["not_reported_count"]
        )
        cause = f"only {_percent(reported)} of the stake reports it, of {_percent(threshold_bps)} needed (not {others})"
    else:
        cause = (
            f"{_percent(reported)} of the stake reports it, but the proposals lack some of those observations"
        )
    # `repr` escapes the invisible characters that could disguise a name.
    return f"{key['key']!r} has had no value for {key['missing_s']:,} s: {cause}."


def join_labels(labels: Sequence[str], total: int) -> str:
    """List the first `MAX_NAMES` labels, and count the rest of `total`."""
    shown = [*labels[:MAX_NAMES], *([f"{total - MAX_NAMES} more"] if total > MAX_NAMES else [])]
    return " and ".join(filter(None, (", ".join(shown[:-1]), *shown[-1:])))


def _percent(bps: int) -> str:
    return f"{bps / 100:g} %"
