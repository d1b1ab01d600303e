"""The alert rules. `make docs` exports them to `deploy/monitoring/alerts.yaml` for Prometheus."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum

from hourglass.monitoring.alerts.expressions import Expression, Ignoring, Increase, MetricSeries, Now
from hourglass.workflow.schedules.runway import ALERT_MARGIN_S


class AlertSeverity(Enum):
    """The urgency of an alert."""

    CRITICAL = "critical"
    """Requires immediate action."""
    WARNING = "warning"
    """The problem should be fixed within a day, before it causes losses."""


@dataclass(frozen=True, slots=True)
class Rule:
    """An alert rule.

    The rule's texts are Prometheus templates, which can include the alert's labels and the condition's value.
    """

    name: str
    condition: Expression
    after_s: float
    """How long the condition must hold before the alert fires."""
    severity: AlertSeverity
    summary: str
    remedy: str
    """Advice on fixing the problem, exported as the `description` annotation."""
    max_alerts: int | None = None
    """Maximum number of firing alerts, and of resolved ones, in one notification. Set it if a third party decides how
    many there are. That party could otherwise make every notification too large for the webhook.
    """
    shows_cause: bool = True
    """False if a node's error for one of the labels, such as an operator set's stale table, is unrelated."""


MINUTE_S = 60
HOUR_S = 3_600
DAY_S = 24 * HOUR_S
STREAM_ALERT_S = 5
"""The delay of the stream alerts. It is short, because a node waits before it reports a problem."""
NODES = ("agent", "aggregator")

STAKE = MetricSeries("hourglass_aggregator_participating_stake_ratio")
THRESHOLD = MetricSeries("hourglass_aggregator_threshold_ratio")
TABLE_STALE_AT = MetricSeries("hourglass_aggregator_table_stale_timestamp_seconds")
TABLE_DUE_AT = MetricSeries("hourglass_aggregator_table_due_timestamp_seconds")
CONFIRMATIONS = MetricSeries("hourglass_aggregator_setting", {"name": "chain.confirmations"})
LIST_SLASHES = "Run `hourglass evidence slashes {{ $labels.operator_set }} --network agent.yaml`"
LATE_TABLE_ADVICE = (
    "If the AVS keeps its own tables, anyone can refresh a late one with "
    "`hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL` or `hourglass avs apply --key FILE`. "
    "A destination chain then needs a handover, or the owner's reset once its table has expired. With EigenLayer's "
    "tables, report the delay to EigenLayer."
)
SUSPECT_VALUE = (
    "Transaction {{ $labels.transaction }} gave feed {{ $labels.feed }} on chain {{ $labels.chain }} the value "
    "{{ $labels.price }}"
)
SIGNERS_COMMAND = (
    "`hourglass evidence signers {{ $labels.transaction }} --chain {{ $labels.chain }} --feed {{ $labels.feed }} "
    "--value={{ $labels.raw_price }}`"
)


def _any_node_condition(name: str, condition: Callable[[MetricSeries], Expression]) -> Expression:
    """Build a condition on a metric that both agents and aggregators export."""
    agent, aggregator = (condition(MetricSeries(f"hourglass_{node}_{name}")) for node in NODES)
    return agent | aggregator


def _has_recent_refusals(node: str, reasons: str, window_s: int = 5 * MINUTE_S) -> Expression:
    return Increase(MetricSeries(f"hourglass_{node}_refusals_total", {"reason": reasons}), window_s) > 0


def _has_stream_problem(problem: str) -> Expression:
    return MetricSeries("hourglass_aggregator_stream_problems", {"problem": problem}) > 0


def _chain_lag_condition(node: str) -> Expression:
    """Build the alert condition for a node whose latest block is too old.

    The condition also requires that the node's readiness check of the chain fails. An old block alone is normal on a
    local chain that mines only on demand.
    """
    is_old = Now() - MetricSeries(f"hourglass_{node}_chain_head_timestamp_seconds") > 2 * MINUTE_S
    return is_old & Ignoring(
        MetricSeries(f"hourglass_{node}_check_passes", {"check": "chain"}) < 1, ("check",)
    )


RULES = (
    Rule(
        "HourglassNodeDown",
        # Only Prometheus can raise this alert, because a node that is down cannot report anything.
        MetricSeries("up", {"job": "hourglass-.*"}) < 1,
        2 * MINUTE_S,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} is not responding.",
        "Check that the node's process is running, and read the end of its log.",
    ),
    Rule(
        "HourglassNodeNotReady",
        _any_node_condition("check_passes", lambda passes: passes < 1),
        2 * MINUTE_S,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} is not ready: its check `{{ $labels.check }}` fails.",
        "Run `hourglass health URL` to see the cause and how to fix it.",
    ),
    Rule(
        "HourglassOperatorNotCounted",
        MetricSeries("hourglass_agent_operator_set_counts") < 1,
        10 * MINUTE_S,
        AlertSeverity.WARNING,
        "The signatures of {{ $labels.instance }} do not count in operator set {{ $labels.operator_set }}.",
        "The latest operator table does not include the operator, or lists a different key. `hourglass doctor` "
        "compares the table with the registration. A new registration counts from the next table, which takes "
        "minutes if the AVS keeps its own tables.",
    ),
    Rule(
        "HourglassReleaseWaits",
        MetricSeries("hourglass_agent_release_awaits_review") > 0,
        0,
        AlertSeverity.WARNING,
        "Release {{ $labels.digest }} (project {{ $labels.project }} of {{ $labels.creator }}) awaits review on "
        "{{ $labels.instance }}.",
        "Run `hourglass agent review {{ $labels.digest }}` to see its diff and new permissions, with `--url` from "
        "another machine. Then approve or reject it. With a delay, a release that you do not reject is accepted.",
        max_alerts=10,
    ),
    Rule(
        "HourglassSettingsNotApplied",
        MetricSeries("hourglass_agent_settings_unapplied") > 0,
        MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} cannot apply its changed settings file.",
        "New decisions on releases may not be in force, and a restart may fail. The agent's log has the cause.",
    ),
    Rule(
        "HourglassReleaseFails",
        MetricSeries("hourglass_agent_releases", {"state": "failed|missing_secret|missing_endpoint"}) > 0,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $value }} accepted releases of {{ $labels.creator }} cannot run on {{ $labels.instance }}.",
        "`hourglass doctor` shows the cause, such as a missing secret or wheel. If only the creator can fix a "
        "release, reject it to end this alert.",
    ),
    Rule(
        "HourglassThresholdAtRisk",
        (STAKE < 0.05 + THRESHOLD) & (STAKE < 1),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The participating stake in operator set {{ $labels.operator_set }} is close to or below the threshold.",
        "{{ $value | humanizePercentage }} of the operator set's stake is signing. If more operators fail, phases "
        "will time out. Find out which operators are not responding.",
    ),
    Rule(
        "HourglassPhaseAtRisk",
        MetricSeries("hourglass_aggregator_phases_at_risk") > 0,
        10,
        AlertSeverity.WARNING,
        "{{ $value }} open phases may miss their threshold.",
        "Run `hourglass status` to see which operators have not signed, and why.",
    ),
    Rule(
        "HourglassOperatorSilent",
        MetricSeries("hourglass_aggregator_operator_participation_ratio") < 0.1,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "Operator {{ $labels.operator }} signs fewer than 10% of phases.",
        "The operator's agent is down, disconnected or refusing to sign. `hourglass status` shows the reason.",
    ),
    Rule(
        "HourglassWorkShed",
        MetricSeries("hourglass_aggregator_overloaded") > 0,
        30,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} sheds or delays work. The limit is the {{ $labels.limit }}.",
        "Give the limiting nodes more CPU, or reduce the load. `hourglass health URL` names the slowest operators.",
    ),
    Rule(
        "HourglassStreamStalled",
        _has_stream_problem("stream_stalled"),
        STREAM_ALERT_S,
        AlertSeverity.CRITICAL,
        "A stream of workflow {{ $labels.workflow }} has stopped producing values.",
        "`hourglass health URL` shows the execution, and `hourglass why EXECUTION` the missing operators.",
    ),
    Rule(
        "HourglassStreamNotStarted",
        # Not critical, because any creator can start a stream that no operator serves.
        _has_stream_problem("stream_not_started"),
        STREAM_ALERT_S,
        AlertSeverity.WARNING,
        "A stream of workflow {{ $labels.workflow }} has had no value since {{ $labels.instance }} opened it.",
        "If your AVS serves this workflow, treat it as stalled. `hourglass health URL` shows the execution.",
    ),
    Rule(
        "HourglassStreamTableRejected",
        _has_stream_problem("stream_table_rejected"),
        STREAM_ALERT_S,
        AlertSeverity.CRITICAL,
        "A chain rejects the proofs of a stream of workflow {{ $labels.workflow }}.",
        "`hourglass health URL` shows the execution and the chain. The log says why no replacement starts.",
    ),
    Rule(
        "HourglassStreamDisarmed",
        _has_stream_problem("stream_disarmed"),
        STREAM_ALERT_S,
        AlertSeverity.CRITICAL,
        "A stream of workflow {{ $labels.workflow }} is watching, but its action would fail.",
        "`hourglass health URL` shows why. Start the agents that it names, or else restart with a trusted version.",
    ),
    Rule(
        "HourglassAlarmNotCleared",
        _has_stream_problem("alarm_not_cleared"),
        STREAM_ALERT_S,
        AlertSeverity.WARNING,
        "An alarm of workflow {{ $labels.workflow }} persists, so its action is backing off.",
        "`hourglass health URL` shows the execution. Check the previous execution's delivery with `hourglass status`.",
    ),
    Rule(
        "HourglassStreamIdle",
        # Separate from a stall, so that it can be muted outside a market's hours.
        _has_stream_problem("no_values"),
        STREAM_ALERT_S,
        AlertSeverity.WARNING,
        "A keyed stream of workflow {{ $labels.workflow }} has no values, because its handler returns no keys.",
        "Unless its markets are closed, check its sources. `hourglass health URL` shows the execution.",
    ),
    Rule(
        "HourglassStreamKeyStale",
        _has_stream_problem("key_stale"),
        STREAM_ALERT_S,
        AlertSeverity.WARNING,
        "The streams of workflow {{ $labels.workflow }} lack {{ $value }} of their keys.",
        "`hourglass health URL` shows the execution, and `hourglass why EXECUTION` the keys and the cause.",
    ),
    Rule(
        "HourglassStreamOperatorAbsent",
        MetricSeries("hourglass_aggregator_operator_absent_streams") > 0,
        STREAM_ALERT_S,
        AlertSeverity.WARNING,
        "Operator {{ $labels.operator }} is absent from {{ $value }} of its streams.",
        "Ask the operator to check its agent and data sources. `hourglass health URL` shows the reason.",
    ),
    Rule(
        "HourglassAgentMissesTicks",
        MetricSeries("hourglass_agent_streams_missing_ticks") > 0,
        STREAM_ALERT_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} is missing the ticks of a stream of workflow {{ $labels.workflow }}.",
        "`hourglass health URL` shows the execution and the reason, and the agent's log the handler's error.",
    ),
    Rule(
        "HourglassOperatorFloods",
        Increase(MetricSeries("hourglass_aggregator_operator_ignored_total"), 5 * MINUTE_S) > 0,
        0,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} is temporarily ignoring operator {{ $labels.operator }}, which sends too many "
        "messages.",
        "Responses of other operators are still processed. Ask the operator to check for a send loop or a stolen "
        "key. To block the operator from the bus, see the manual's page operators/secure-the-bus#flood-protection.",
    ),
    Rule(
        "HourglassTableOverdue",
        Now() - TABLE_DUE_AT > 0,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The next operator table of set {{ $labels.operator_set }} is {{ $value | humanizeDuration }} overdue.",
        f"{LATE_TABLE_ADVICE} `hourglass health URL` shows the chain, what stops first, and when.",
    ),
    Rule(
        "HourglassTableGoingStale",
        (TABLE_STALE_AT - Now() < 6 * HOUR_S)
        # The longer notice applies only if no punctual table can come in time.
        | (
            (TABLE_STALE_AT - Now() < 2 * DAY_S)
            & ((Now() - TABLE_DUE_AT > 0) | (TABLE_STALE_AT < TABLE_DUE_AT))
        ),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The operator table of set {{ $labels.operator_set }} goes stale in {{ $value | humanizeDuration }}.",
        "A feed then stops, or a phase cannot start. `hourglass health URL` shows which. "
        f"{LATE_TABLE_ADVICE} If no table is late, the author must shorten the phase's timeout.",
    ),
    Rule(
        "HourglassTableRejected",
        # Not critical, because any creator can schedule a workflow that no table satisfies.
        MetricSeries("hourglass_aggregator_table_rejected") > 0,
        MINUTE_S,
        AlertSeverity.WARNING,
        "A feed or a phase cannot use the latest operator table of set {{ $labels.operator_set }}: "
        "{{ $labels.reason }}.",
        "`hourglass health URL` shows the workflow and the limit. Work resumes with the next table that meets it.",
    ),
    Rule(
        "HourglassRefreshFails",
        MetricSeries("hourglass_aggregator_table_refresh_failing") > 0,
        15 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} cannot refresh the operator table of set {{ $labels.operator_set }}: "
        "{{ $labels.reason }}.",
        "Work stops when the table expires. Check the aggregator's balance, `chain.max_fee_gwei` and "
        "`chain.budget_ether_per_day`, or refresh from another account with `hourglass avs apply --key FILE`, "
        "which may also top up the verifier from that account.",
        shows_cause=False,
    ),
    Rule(
        "HourglassVerifierBalanceLow",
        # `avs apply` tops a balance up once it pays for fewer than ten refreshes.
        MetricSeries("hourglass_aggregator_verifier_funded_refreshes") < 5,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The verifier {{ $labels.verifier }} can reimburse only {{ $value }} more refreshes of its operator tables.",
        "Send ether to the verifier, or run `hourglass avs apply --key FILE`. Without ether, aggregators pay for "
        "refreshes themselves, and moved stake counts only from the next regular refresh.",
    ),
    Rule(
        "HourglassFalseTable",
        MetricSeries("hourglass_aggregator_false_tables") > 0,
        0,
        AlertSeverity.CRITICAL,
        "Block {{ $labels.block }} of chain {{ $labels.chain }} stored a false operator table for set "
        "{{ $labels.operator_set }}.",
        "Whoever has its keys can forge every result on that chain. The guardian must run `hourglass guardian stop` "
        "on every chain at once. Then follow the manual's page reference/operator-tables#after-a-false-handover.",
        shows_cause=False,
    ),
    Rule(
        "HourglassQuorumSignedFalseTable",
        MetricSeries("hourglass_aggregator_handover_failing", {"reason": "table_false"}) > 0,
        0,
        AlertSeverity.CRITICAL,
        "A quorum of set {{ $labels.operator_set }} has signed a false operator table for chain {{ $labels.chain }}.",
        "This node did not send it, but anyone can. The guardian must run `hourglass guardian stop` on every chain at "
        "once, unless this node's own RPC endpoint is wrong.",
        shows_cause=False,
    ),
    Rule(
        "HourglassTableAuditIncomplete",
        MetricSeries("hourglass_aggregator_table_audit_gap_seconds") > 10 * MINUTE_S,
        0,
        AlertSeverity.WARNING,
        "A false operator table on chain {{ $labels.chain }} could have gone unnoticed for "
        "{{ $value | humanizeDuration }}.",
        "Check this node's RPC endpoints of that chain and of the stake chain. The log has the error.",
        shows_cause=False,
    ),
    Rule(
        "HourglassHandoverLate",
        # Finality takes 20 minutes. A chain whose table was refreshed on time has six more days.
        Now() - MetricSeries("hourglass_aggregator_handover_due_timestamp_seconds") > 2 * HOUR_S,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "Chain {{ $labels.chain }} has lacked the next operator table of set {{ $labels.operator_set }} for "
        "{{ $value | humanizeDuration }}.",
        "New streams cannot act there, and all work stops when its latest table is 10 days old. `hourglass avs check` "
        "shows when. Two thirds of that table's stake must run their agents and be on the bus, including operators "
        "that have left. If they will not, the owner must reset the chain with `hourglass avs apply`, which takes the "
        "timelock's delay.",
        shows_cause=False,
    ),
    Rule(
        "HourglassHandoverFails",
        MetricSeries("hourglass_aggregator_handover_failing") > 0,
        30 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} cannot hand the operator table of set {{ $labels.operator_set }} over to chain "
        "{{ $labels.chain }}: {{ $labels.reason }}.",
        "The log has the details. Check this node's balance and RPC "
        "endpoint on that chain, and whether operators are signing.",
        shows_cause=False,
    ),
    Rule(
        "HourglassDestinationVerifierBalanceLow",
        MetricSeries("hourglass_aggregator_verifier_funded_handovers") < 5,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The verifier on chain {{ $labels.chain }} can reimburse only {{ $value }} more handovers of set "
        "{{ $labels.operator_set }}.",
        "Send ether to the verifier on that chain, or run `hourglass avs apply --key FILE`. Without ether, "
        "aggregators pay for handovers themselves.",
        shows_cause=False,
    ),
    Rule(
        "HourglassBalanceLow",
        MetricSeries("hourglass_aggregator_balance_ether") < 0.05,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The account of {{ $labels.instance }} has {{ $value }} ether left.",
        "Fund the account. Without ether, the aggregator cannot submit results.",
    ),
    Rule(
        "HourglassStrangersCapped",
        Increase(
            MetricSeries("hourglass_aggregator_transactions_total", {"outcome": "strangers_capped"}), HOUR_S
        )
        > 0,
        0,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} has reached its daily spending limit for unsponsored (third-party) executions.",
        "Sponsored executions continue, but paid ones, feed updates and actions of keepers may wait too. "
        "For who is affected and what to do, see "
        "the manual's page operators/run-an-aggregator#spending-limit-for-third-party-executions.",
    ),
    Rule(
        "HourglassDeliveryGivenUp",
        Increase(MetricSeries("hourglass_aggregator_deliveries_given_up_total"), HOUR_S) > 0,
        0,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} abandoned the delivery of a result to a consumer contract.",
        "`hourglass status EXECUTION` shows the contract's error. Retry with `hourglass workflow deliver`.",
    ),
    Rule(
        "HourglassOtherChainWaits",
        MetricSeries("hourglass_aggregator_remote_delivery_wait_seconds") > 15 * MINUTE_S,
        MINUTE_S,
        AlertSeverity.WARNING,
        "Results have been waiting {{ $value | humanizeDuration }} for delivery to chain {{ $labels.chain }}.",
        "`hourglass status EXECUTION` shows the cause. Check the destination chain's RPC endpoint, its operator "
        "table, the aggregator's balance on that chain, and whether operators are signing.",
    ),
    Rule(
        "HourglassFeedStands",
        MetricSeries("hourglass_aggregator_feeds", {"state": "failing"}) > 0,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "Updates of {{ $value }} stream feeds on chain {{ $labels.chain }} are failing.",
        "`hourglass status EXECUTION` shows the cause. Check the feed's revert error, its gas limit, and the "
        "aggregator's balance on that chain.",
    ),
    Rule(
        "HourglassResultUncovered",
        MetricSeries("hourglass_aggregator_results_uncovered") > 0,
        MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} holds back {{ $value }} results or timeouts, because their gas is not covered.",
        "The log names each execution with the reason `balance_spent`. `hourglass why EXECUTION` says whether its "
        "payer must add funds, or gas costs more than the fee vault reimburses.",
    ),
    Rule(
        "HourglassDeliveryUnpaid",
        MetricSeries("hourglass_aggregator_deliveries_unpaid") > 0,
        2 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} holds back {{ $value }} deliveries, because nobody would reimburse their gas.",
        "The log names each execution with the reason `delivery_unpaid`. `hourglass why EXECUTION` says what the "
        "workflow's creator must add.",
    ),
    Rule(
        "HourglassDeliverySubsidized",
        Increase(MetricSeries("hourglass_aggregator_deliveries_subsidized_total"), HOUR_S) > 0,
        0,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} pays for deliveries of a creator that has not moved to the new fee vault.",
        "Expensive deliveries stop 14 days after the change of vault. The log line `a delivery was not reimbursed` "
        "names the creator, who must run `hourglass fees deposit` and `fees allow`.",
    ),
    Rule(
        "HourglassFeedUnpaid",
        MetricSeries("hourglass_aggregator_feeds_unpaid") > 0,
        2 * MINUTE_S,
        AlertSeverity.WARNING,
        "The gas deposit of {{ $labels.creator }} does not pay for the updates of {{ $value }} feeds on chain "
        "{{ $labels.chain }}.",
        "`hourglass why EXECUTION` says whether the deposit is empty, its daily limit is reached, gas costs more "
        "than its cap, or it does not list this relayer. Only the creator can change that.",
    ),
    Rule(
        "HourglassGasDepositLow",
        (MetricSeries("hourglass_aggregator_gas_deposit_dry_timestamp_seconds") - Now() < ALERT_MARGIN_S)
        | (MetricSeries("hourglass_aggregator_gas_deposit_limit_ratio") < 1),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The gas deposit of {{ $labels.creator }} on chain {{ $labels.chain }} is low.",
        "It runs out within three days, or one day at its daily limit would empty it. The creator can add ether with "
        "`hourglass gas deposit`. On a destination chain, add `--chain`.",
    ),
    Rule(
        "HourglassFeedReserveLow",
        MetricSeries("hourglass_aggregator_feed_reserves_low") > 0,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The gas deposit of {{ $labels.creator }} could not pay for a halt of {{ $value }} feeds on chain "
        "{{ $labels.chain }} during a gas spike.",
        "After a crash, readers could get the old price. `hourglass gas show` lists the reserves, and the creator "
        "sets one with `hourglass gas cover FEED --reserve ETHER`. On a destination chain, both need `--chain`.",
    ),
    Rule(
        "HourglassHaltUnaffordable",
        MetricSeries("hourglass_aggregator_feed_halts_unaffordable") > 0,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} could not advance the gas of a feed's halt on chain {{ $labels.chain }} during a "
        "gas spike.",
        "A halt at 500 gwei ties up 0.3 ether until it is reimbursed. Check the account's balance on that chain, "
        "`budget_ether_per_day`, `strangers_ether_per_day` and `max_fee_gwei`.",
    ),
    Rule(
        "HourglassFeedHalted",
        MetricSeries("hourglass_aggregator_feeds", {"state": "halted"}) > 0,
        MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $value }} stream feeds on chain {{ $labels.chain }} are halted by a value beyond their bounds.",
        "Reads revert until the bounds allow the price. `hourglass status EXECUTION` names the feed. If the price "
        "is false, the guardian must run `hourglass guardian stop` before the bounds have widened.",
    ),
    Rule(
        "HourglassFeedValueUncertified",
        MetricSeries("hourglass_aggregator_feed_suspect_values", {"verdict": "uncertified"}) > 0,
        0,
        AlertSeverity.CRITICAL,
        f"{SUSPECT_VALUE}, which its stream did not certify.",
        f"A quorum may have forged it. Tell the guardian at once, and have the arbiter run {SIGNERS_COMMAND}.",
        max_alerts=10,
    ),
    Rule(
        "HourglassFeedValueUnverified",
        MetricSeries("hourglass_aggregator_feed_suspect_values", {"verdict": "unverified"}) > 0,
        MINUTE_S,
        AlertSeverity.WARNING,
        f"{SUSPECT_VALUE}, which this node cannot verify.",
        "The node may have missed its tick. If no other aggregator saw it and the price looks false, tell the "
        f"guardian, and have the arbiter run {SIGNERS_COMMAND}.",
        max_alerts=10,
    ),
    Rule(
        "HourglassFeedAuditIncomplete",
        MetricSeries("hourglass_aggregator_feed_audit_gaps") > 0,
        10 * MINUTE_S,
        AlertSeverity.WARNING,
        "A forged feed value on chain {{ $labels.chain }} could go unnoticed. The cause is `{{ $labels.cause }}`.",
        "For `endpoint` or `discovery`, use an RPC endpoint that serves `eth_getLogs` without an address. For "
        "`overload`, the log names the contracts whose updates were not checked.",
    ),
    Rule(
        "HourglassScheduleStands",
        MetricSeries("hourglass_aggregator_schedules_due", {"state": "failing"}) > 0,
        MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $value }} schedules cannot start an execution that is due. Cause: {{ $labels.reason }}.",
        "`hourglass schedule list` shows the schedules, and `hourglass schedule show` prints the remedy.",
    ),
    Rule(
        "HourglassEventAbandoned",
        Increase(MetricSeries("hourglass_aggregator_schedule_events_abandoned_total"), 10 * MINUTE_S) > 0,
        0,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} gave up an event that still has work to do.",
        "No aggregator starts the event again. The log line `an event starts no execution` has the schedule and the "
        "block. Tell the workflow's creator, whose `hourglass status` shows what has become of the event, and the "
        "commands to retry or dismiss it. For a timer, the log line is `a timer's owed call is lost`.",
    ),
    Rule(
        "HourglassScheduleRunsDry",
        MetricSeries("hourglass_aggregator_schedule_dry_timestamp_seconds") - Now() < ALERT_MARGIN_S,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The deposit of schedule {{ $labels.schedule }} runs out in {{ $value | humanizeDuration }}.",
        "Without funds, a schedule or renewal account cannot start executions. Its owner, {{ $labels.owner }}, "
        "can add ether with `hourglass fees deposit`, or with `hourglass schedule deposit` if it has its own deposit.",
    ),
    Rule(
        "HourglassFeesOverdue",
        MetricSeries("hourglass_aggregator_fees_overdue_seconds") > 6 * HOUR_S,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "A {{ $labels.call }} from the fee vault has been due for {{ $value | humanizeDuration }}.",
        "Operators stay unpaid, or a payer's ether stays locked. The log of {{ $labels.instance }} has the cause, in "
        "lines of the kind `payouts` or `lock refunds`. Check the account's balance and spending limits.",
    ),
    Rule(
        "HourglassClockWrong",
        _any_node_condition("clock_ahead_seconds", lambda ahead: ahead > 15)
        | _any_node_condition("clock_ahead_seconds", lambda ahead: ahead < -15),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} ahead of the bus server's.",
        "Synchronize the node's clock with NTP. If every node reports this alert, fix the bus server's clock "
        "instead. With a wrong clock, blocks appear stale and certificates appear expired.",
    ),
    Rule(
        "HourglassChainLags",
        _chain_lag_condition("agent") | _chain_lag_condition("aggregator"),
        2 * MINUTE_S,
        AlertSeverity.WARNING,
        "The head block that {{ $labels.instance }} sees is {{ $value | humanizeDuration }} old.",
        "The node's RPC endpoint has stalled or is lagging. Switch to another endpoint, or configure several.",
    ),
    Rule(
        "HourglassEventsLag",
        MetricSeries("hourglass_aggregator_chain_head_block")
        - MetricSeries("hourglass_aggregator_followed_block")
        - Ignoring(CONFIRMATIONS, ("name",))
        > 20,
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "Event processing on {{ $labels.instance }} is {{ $value }} blocks behind its RPC endpoint, excluding "
        "confirmations.",
        "The node is still catching up, or the RPC endpoint is rejecting its log requests. Check the node's log.",
    ),
    Rule(
        "HourglassNodeStops",
        _any_node_condition("event_loop_lag_max_seconds", lambda lag: lag > 1),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "The event loop of {{ $labels.instance }} repeatedly stalls for up to {{ $value | humanizeDuration }}.",
        "All of the node's phases are delayed during a stall. Give the machine more CPU, and check for clients "
        "that poll the node's pages or metrics continuously.",
    ),
    Rule(
        "HourglassBusFull",
        _has_recent_refusals("agent", "bus_full") | _has_recent_refusals("aggregator", "bus_full"),
        0,
        AlertSeverity.CRITICAL,
        "The message bus is out of storage and rejects messages from {{ $labels.instance }}.",
        "Free disk space on the NATS server, or raise `max_file_store`. Then restart the server, which stores no "
        "messages until it is restarted.",
    ),
    Rule(
        "HourglassBusLags",
        _has_recent_refusals("agent", "bus_.*") | _has_recent_refusals("aggregator", "bus_.*|inbox_full"),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} is losing messages: {{ $labels.reason }}.",
        "Lost messages are resent. Look up the reason code in the manual's page reasons for advice.",
    ),
    Rule(
        "HourglassBusCertificateExpires",
        # Servers with 90-day certificates renew them 30 days before expiry, so this threshold is not normally reached.
        _any_node_condition("bus_certificate_expiry_timestamp_seconds", lambda end: end - Now() < 21 * DAY_S),
        5 * MINUTE_S,
        AlertSeverity.WARNING,
        "{{ $labels.instance }} reports that a TLS certificate of the bus expires in {{ $value | humanizeDuration "
        "}}.",
        "Nodes cannot connect after the certificate expires. The bus administrator can renew it with `hourglass "
        "bus renew`.",
    ),
    Rule(
        "HourglassOperatorAccused",
        MetricSeries("hourglass_agent_accusation_veto_timestamp_seconds") > 0,
        0,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} is accused in operator set {{ $labels.operator_set }}, and can be slashed from "
        "{{ $value | humanizeTimestamp }}.",
        LIST_SLASHES + " to see the accusation and the vetoer. If it is false, ask the vetoer to veto slash "
        "{{ $labels.slash }} before that time. Keep the journal.",
        max_alerts=10,
        shows_cause=False,
    ),
    Rule(
        "HourglassOperatorSlashed",
        MetricSeries("hourglass_agent_slashed_ratio") > 0,
        0,
        AlertSeverity.CRITICAL,
        "Operator set {{ $labels.operator_set }} slashed {{ $value | humanizePercentage }} of the stake of "
        "{{ $labels.instance }}, in transaction {{ $labels.transaction }}.",
        LIST_SLASHES
        + " to see this slash and any pending ones. If a signing key is stolen or the slash was unjust, "
        "run `hourglass avs leave agent.yaml` now.",
        max_alerts=10,
        shows_cause=False,
    ),
    Rule(
        "HourglassSlasherPending",
        MetricSeries("hourglass_agent_leave_deadline_timestamp_seconds") > 0,
        0,
        AlertSeverity.CRITICAL,
        "{{ $labels.slasher }} will become the slasher of operator set {{ $labels.operator_set }}. Leaving protects "
        "the stake only until block {{ $labels.block }}, about {{ $value | humanizeTimestamp }}.",
        LIST_SLASHES + " to see the new slasher's powers. Unless you accept them, run `hourglass avs leave "
        "agent.yaml` by that time. Leaving later only shortens the exposure.",
        shows_cause=False,
    ),
    Rule(
        "HourglassSlasherChanged",
        MetricSeries("hourglass_agent_slasher_changed_block") > 0,
        0,
        AlertSeverity.WARNING,
        "{{ $labels.slasher }} has become the slasher of operator set {{ $labels.operator_set }}.",
        LIST_SLASHES
        + " to see its powers. Unless you accept them, run `hourglass avs leave agent.yaml` now. The "
        "stake stays slashable for EigenLayer's deallocation delay.",
        shows_cause=False,
    ),
    Rule(
        "HourglassSlashingUnknown",
        MetricSeries("hourglass_agent_slashing_unknown") > 0,
        15 * MINUTE_S,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} cannot read all slashes of operator set {{ $labels.operator_set }}, and may miss an "
        "accusation.",
        "The log line `slashes could not be read` has the cause. The stake chain's endpoint must be current, and "
        "serve 30 days of logs. " + LIST_SLASHES + " to check by hand.",
        shows_cause=False,
    ),
    Rule(
        "HourglassEvidenceFound",
        # Evidence is kept forever, so alert on its age. An alert on its existence would never resolve or fire again.
        Now() - MetricSeries("hourglass_aggregator_evidence_timestamp_seconds") < HOUR_S,
        0,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} has evidence that an operator signed two results for one slot.",
        "Fetch the evidence with `GET /evidence`. The manual's page developers/slashing-and-rewards explains it.",
    ),
    Rule(
        "HourglassAggregatorEquivocates",
        Now() - MetricSeries("hourglass_agent_aggregator_equivocation_timestamp_seconds") < HOUR_S,
        0,
        AlertSeverity.CRITICAL,
        "Aggregator {{ $labels.aggregator }} keeps signing conflicting proposals for the ticks that it leads.",
        "Send `equivocating_aggregators` from the agent's `GET /status` to the AVS, which should revoke the "
        "aggregator's bus key and remove it from the allowlist.",
    ),
    Rule(
        "HourglassWouldEquivocate",
        _has_recent_refusals("agent", "would_equivocate", 10 * MINUTE_S),
        0,
        AlertSeverity.CRITICAL,
        "{{ $labels.instance }} refused to sign a second result for the same slot (double-signing).",
        "Slashing protection prevented the signature. Either the handler is not deterministic or someone else has "
        "the operator's key. Find out which before the agent signs again.",
    ),
)
