"""All alerts. `make docs` writes them into deploy/monitoring/alerts.yaml for Prometheus."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum

from hourglass.monitoring.alerts.expressions import Expression, Ignoring, Increase, MetricSeries, Now


class AlertSeverity(Enum):
    """How soon somebody must act."""

    CRITICAL = "critical"
    """Now."""
    WARNING = "warning"
    """Today, before it costs anything."""


@dataclass(frozen=True, slots=True)
class Rule:
    """An alert. Its texts may contain labels and the condition's value, in Prometheus' notation."""

    name: str
    condition: Expression
    after_s: float
    """How long the condition must hold before the alert fires."""
    severity: AlertSeverity
    summary: str
    """What is wrong."""
    remedy: str
    """What to do."""


MINUTE_S = 60
HOUR_S = 3_600
DAY_S = 24 * HOUR_S
NODES = ("agent", "aggregator")

STAKE = MetricSeries("hourglass_aggregator_participating_stake_ratio")
THRESHOLD = MetricSeries("hourglass_aggregator_threshold_ratio")
CONFIRMATIONS = MetricSeries("hourglass_aggregator_setting", {"name": "chain.confirmations"})


def _on_any_node(name: str, condition: Callable[[MetricSeries], Expression]) -> Expression:
    """A condition on a metric that agents and aggregators both have."""
    agent, aggregator = (condition(MetricSeries(f"hourglass_{node}_{name}")) for node in NODES)
    return agent | aggregator


def _refused(node: str, reasons: str, window_s: int = 5 * MINUTE_S) -> Expression:
    return Increase(MetricSeries(f"hourglass_{node}_refusals_total", {"reason": reasons}), window_s) > 0


def _chain_lags(node: str) -> Expression:
    """A local chain may mine on request only: there an old block is no lag, and the check passes."""
    is_old = Now() - MetricSeries(f"hourglass_{node}_chain_head_timestamp_seconds") > 2 * MINUTE_S
    return is_old & Ignoring(
        MetricSeries(f"hourglass_{node}_check_passes", {"check": "chain"}) < 1, ("check",)
    )


RULES = (
    Rule(
        "HourglassNodeDown",
        # Only others can notice this: a node that is down reports nothing.
        MetricSeries("up", {"job": "hourglass-.*"}) < 1,
        2 * MINUTE_S,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} does not answer.",
        "Check that its process runs, and read the end of its log.",
    ),
    Rule(
        "HourglassNodeNotReady",
        _on_any_node("check_passes", lambda passes: passes < 1),
        2 * MINUTE_S,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} is not ready: its check `{{ $labels.check }}` fails.",
        "`hourglass health URL` says why, and what to do.",
    ),
    Rule(
        "HourglassOperatorNotCounted",
        MetricSeries("hourglass_agent_operator_set_counts") < 1,
        10 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} does not count in operator set {{ $labels.operator_set }}.",
        "The set's newest table lacks the operator, or has another key. `hourglass doctor` shows the "
        "difference from the registration. After a new registration, wait for the next table.",
    ),
    Rule(
        "HourglassThresholdAtRisk",
        (STAKE < 0.05 + THRESHOLD) & (STAKE < 1),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The stake that signs in operator set {{ $labels.operator_set }} is barely enough.",
        "{{ $value | humanizePercentage }} of the set's stake signs. If more operators fail, phases time out: "
        "find out which ones are silent.",
    ),
    Rule(
        "HourglassPhaseAtRisk",
        MetricSeries("hourglass_aggregator_phases_at_risk") > 0,
        10,
        AlertSeverity.WARNING,
        "{{ $value }} open phases may miss their threshold.",
        "`hourglass status` shows who has not signed, and why.",
    ),
    Rule(
        "HourglassOperatorSilent",
        MetricSeries("hourglass_aggregator_operator_participation_ratio") < 0.1,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "Operator {{ $labels.operator }} signs hardly any phase.",
        "Its agent is down, cut off or refuses: `hourglass status` shows the reason.",
    ),
    Rule(
        "HourglassOperatorFloods",
        Increase(MetricSeries("hourglass_aggregator_operator_ignored_total"), 5 * MINUTE_S) > 0,
        0,
        AlertSeverity.WARNING,
        "Operator {{ $labels.operator }} sends so much that {{ $labels.instance }} ignores it for a while.",
        "The other operators' answers go on. Have this one look for a loop or a stolen key. "
        "docs/operators/secure-the-bus.md#one-member-sends-too-much says how to keep it off the bus.",
    ),
    Rule(
        "HourglassTableGoingStale",
        (MetricSeries("hourglass_aggregator_table_stale_timestamp_seconds") - Now() < 6 * HOUR_S)
        # Without open phases nobody is affected.
        & Ignoring(
            Increase(MetricSeries("hourglass_aggregator_phases_total"), HOUR_S) > 0,
            ("operator_set", "outcome"),
        ),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The operator table of set {{ $labels.operator_set }} goes stale in {{ $value | humanizeDuration }}.",
        "After that no phase of this set can start. Ask for a new stake table on this chain.",
    ),
    Rule(
        "HourglassBalanceLow",
        MetricSeries("hourglass_aggregator_balance_ether") < 0.05,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The account of {{ $labels.instance }} has {{ $value }} ether left.",
        "Send ether to it: without, the aggregator cannot submit results.",
    ),
    Rule(
        "HourglassStrangersCapped",
        Increase(
            MetricSeries("hourglass_aggregator_transactions_total", {"outcome": "strangers_capped"}), HOUR_S
        )
        > 0,
        0,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} pays for no more free executions of strangers today.",
        "Everybody else's go on. docs/operators/run-an-aggregator.md#what-strangers-can-cost says whom this affects, "
        "and what to do.",
    ),
    Rule(
        "HourglassDeliveryGivenUp",
        Increase(MetricSeries("hourglass_aggregator_deliveries_given_up_total"), HOUR_S) > 0,
        0,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} gave up the delivery of a result to a consumer contract.",
        "`hourglass status EXECUTION` shows the contract's error. `hourglass workflow deliver` tries again.",
    ),
    Rule(
        "HourglassOtherChainWaits",
        MetricSeries("hourglass_aggregator_remote_delivery_wait_seconds") > 15 * MINUTE_S,
        MINUTE_S,
        AlertSeverity.WARNING,
        "Results have been waiting for {{ $value | humanizeDuration }} to take effect on chain {{ $labels.chain }}.",
        "`hourglass status EXECUTION` shows why: the chain's endpoint, its stake table, the account's ether there, or "
        "operators that do not sign.",
    ),
    Rule(
        "HourglassFeedStands",
        MetricSeries("hourglass_aggregator_feeds", {"state": "failing"}) > 0,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $value }} feeds on chain {{ $labels.chain }} do not get their streams' values.",
        "`hourglass status EXECUTION` shows why: the feed's error, its gas limit, or the account's ether there.",
    ),
    Rule(
        "HourglassScheduleStands",
        MetricSeries("hourglass_aggregator_schedules_due", {"state": "failing"}) > 0,
        MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $value }} schedules cannot start an execution that is due.",
        "Most often a deposit is used up. `hourglass schedule list` shows which, and `hourglass schedule show` why.",
    ),
    Rule(
        "HourglassScheduleRunsDry",
        MetricSeries("hourglass_aggregator_schedule_dry_timestamp_seconds") - Now() < 3 * DAY_S,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The deposit of schedule {{ $labels.schedule }} lasts only {{ $value | humanizeDuration }}.",
        "After that it starts nothing. Its owner, {{ $labels.owner }}, can add ether with `hourglass schedule "
        "deposit`.",
    ),
    Rule(
        "HourglassClockWrong",
        _on_any_node("clock_ahead_seconds", lambda ahead: ahead > 15)
        | _on_any_node("clock_ahead_seconds", lambda ahead: ahead < -15),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} ahead of the bus server's.",
        "Set it, and use NTP. If every node says so, set the bus server's. A wrong clock makes blocks look old and "
        "certificates expired.",
    ),
    Rule(
        "HourglassChainLags",
        _chain_lags("agent") | _chain_lags("aggregator"),
        2 * MINUTE_S,
        AlertSeverity.WARNING,
        "The newest block that {{ $labels.instance }} sees is {{ $value | humanizeDuration }} old.",
        "Its endpoint has stopped or lags: use another one, or several.",
    ),
    Rule(
        "HourglassEventsLag",
        MetricSeries("hourglass_aggregator_chain_head_block")
        - MetricSeries("hourglass_aggregator_followed_block")
        - Ignoring(CONFIRMATIONS, ("name",))
        > 20,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} is {{ $value }} blocks behind its endpoint, confirmations not counted.",
        "It is still reading old blocks, or the endpoint refuses its requests for events: see its log.",
    ),
    Rule(
        "HourglassNodeStops",
        _on_any_node("event_loop_lag_max_seconds", lambda lag: lag > 1),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} stops again and again, for up to {{ $value | humanizeDuration }}.",
        "All its phases wait meanwhile. Give its machine more CPU, and look for programs that request its pages or "
        "metrics without a pause.",
    ),
    Rule(
        "HourglassBusFull",
        _refused("agent", "bus_full") | _refused("aggregator", "bus_full"),
        0,
        AlertSeverity.CRITICAL,
        "The bus stores nothing that {{ $labels.instance }} sends.",
        "Make room on the server's disk, or raise `max_file_store`. Then restart the server: until then it stores "
        "nothing.",
    ),
    Rule(
        "HourglassBusLags",
        _refused("agent", "bus_.*") | _refused("aggregator", "bus_.*|inbox_full"),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} loses messages: {{ $labels.reason }}.",
        "They are sent again. docs/reasons.md says what to do about this reason.",
    ),
    Rule(
        "HourglassBusCertificateExpires",
        # Servers whose certificates last 90 days renew them 30 days before the end.
        _on_any_node("bus_certificate_expiry_timestamp_seconds", lambda end: end - Now() < 21 * DAY_S),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "A certificate of the bus expires in {{ $value | humanizeDuration }}, as {{ $labels.instance }} sees it.",
        "After that no node can connect. Whoever runs the bus renews it with `hourglass bus renew`.",
    ),
    Rule(
        "HourglassEvidenceFound",
        # Evidence is kept for ever: an alert on its existence would never end, nor report the next piece.
        Now() - MetricSeries("hourglass_aggregator_evidence_timestamp_seconds") < HOUR_S,
        0,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} has evidence that an operator signed two results for one slot.",
        "`GET /evidence` returns it. docs/developers/slashing-and-rewards.md says what you can do with it.",
    ),
    Rule(
        "HourglassWouldEquivocate",
        _refused("agent", "would_equivocate", 10 * MINUTE_S),
        0,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} was asked to sign a second result for one slot, and refused.",
        "Nothing is lost, but its handler is not deterministic, or somebody else has its key. Find "
        "out which before it signs again.",
    ),
)
