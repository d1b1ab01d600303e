"""The aggregator's Prometheus metrics."""

from collections import Counter
from collections.abc import Iterator, Mapping

from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.timings import Step, StepTimes
from aggregator.operator_intake import OTHERS, OperatorTraffic
from aggregator.sending.sending_order import SendFor
from hourglass.chain.calls import Call, CheckPhaseTimeout, Receipt, SubmitPhaseResult, SubmitTaskResult
from hourglass.chain.tasks.port import CacheNonSigners
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.errors import ChainError
from hourglass.monitoring.metrics import CommonMetrics, Histogram, Metric, MetricType, count_by_reason
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from messages.types import Attestation, Observation, Refusal
from messages.wire import Message

MIN_PHASE_SAMPLES = 3
"""Minimum number of phases for meaningful statistics."""
PARTICIPATION_WINDOW = 32
"""Number of recent attempts per operator set over which participation is measured.

Averaging over several attempts prevents a single missed signature from raising an alert.
"""
ABSENCE_LIFE_S = 600
"""Seconds after an operator's latest missed phase for which its absences count. Alerts on them wait five minutes."""
MAX_WORKFLOW_LABELS = 32
"""Maximum number of workflows that the stream metrics name."""
MAX_OPERATOR_LABELS = 256
"""Maximum number of operators that the stream metrics name."""

COMMON = CommonMetrics.for_node("aggregator")


def define_metric(name: str, kind: MetricType, meaning: str, *labels: str) -> Metric:
    """Define a metric with the aggregator's prefix."""
    return Metric(f"hourglass_aggregator_{name}", kind, meaning, labels)


COUNTER = MetricType.COUNTER
GAUGE = MetricType.GAUGE
HISTOGRAM = MetricType.HISTOGRAM
MESSAGES = define_metric("messages_total", COUNTER, "Responses received from agents, by kind.", "kind")
OPERATOR_MESSAGES = define_metric(
    "operator_messages_total", COUNTER, "Messages received from each operator.", "operator"
)
OPERATOR_BYTES = define_metric(
    "operator_bytes_total", COUNTER, "Bytes received from each operator.", "operator"
)
OPERATOR_IGNORED = define_metric(
    "operator_ignored_total",
    COUNTER,
    "Times that an operator was temporarily ignored because its message volume delayed other operators' responses.",
    "operator",
)
REFUSALS = define_metric(
    "refusals_total",
    COUNTER,
    "Rejected responses, operator refusals and node failures, by reason code.",
    "reason",
)
PHASES = define_metric("phases_total", COUNTER, "Closed phase attempts and tasks, by outcome.", "outcome")
STEPS = define_metric(
    "phase_step_seconds",
    HISTOGRAM,
    "Time from opening a phase attempt on this node to each of its steps.",
    "step",
)
OPEN = define_metric("open_phases", GAUGE, "Open phase attempts and tasks.")
AT_RISK = define_metric(
    "phases_at_risk",
    GAUGE,
    "Open phases that may miss their threshold, because half of their time has passed or recent participation "
    "predicts too little stake. Excludes CONTINUOUS phases. A phase that waits for a condition counts only if "
    "too many operators are silent or report `below_watermark`.",
)
SHED = define_metric("shed_total", COUNTER, "Work shed in an overload, by kind: `tick` or `phase`.", "kind")
OVERLOADED = define_metric("overloaded", GAUGE, "1 while work is shed or delayed, otherwise absent.", "limit")
INBOX = define_metric("inbox_events", GAUGE, "Events queued in the inboxes of open sessions.")
FOLLOWED_BLOCK = define_metric("followed_block", GAUGE, "The latest block whose events have been read.")
EVIDENCE = define_metric("evidence", GAUGE, "Stored evidence entries against operators that double-signed.")
EVIDENCE_AT = define_metric(
    "evidence_timestamp_seconds", GAUGE, "Unix time at which the latest equivocation evidence was found."
)
TRANSACTIONS = define_metric(
    "transactions_total",
    COUNTER,
    "Transactions, by call and outcome. The outcome is `mined` or a reason code.",
    "call",
    "outcome",
)
GAS = define_metric("gas_total", COUNTER, "Gas used by mined transactions.")
SPENT = define_metric("spent_ether_total", COUNTER, "Ether spent on gas for mined transactions.")
CREDITED = define_metric(
    "credited_ether_total",
    COUNTER,
    "Gas reimbursements that the fee vault has sent or credited, in ether.",
)
UNSPONSORED_SPEND = define_metric(
    "strangers_ether",
    GAUGE,
    "Ether spent on gas for unsponsored executions in the last 24 hours, net of reimbursements. 0 if no limit is "
    "set.",
)
UNCOVERED = define_metric(
    "results_uncovered",
    GAUGE,
    "Number of results and timeouts that are held back, because the fee vault would not reimburse their gas.",
)
BALANCE = define_metric("balance_ether", GAUGE, "Balance of the aggregator's account, in ether.")
PARTICIPATION = define_metric(
    "operator_participation_ratio",
    GAUGE,
    "The share of recent phases that an operator signed, including late signatures. It covers the latest "
    f"{PARTICIPATION_WINDOW} "
    f"phases with any signature in each of the operator's sets, and needs at least {MIN_PHASE_SAMPLES}. "
    "Operators that left "
    "the set are omitted, as are speculative phases that the operator could not sign. "
    f"Phases that an operator missed are omitted once it has missed none for {ABSENCE_LIFE_S // 60} minutes.",
    "operator",
)
STAKE = define_metric(
    "participating_stake_ratio",
    GAUGE,
    "The average share of an operator set's eligible stake that signed its recent phases.",
    "operator_set",
)
THRESHOLD = define_metric(
    "threshold_ratio",
    GAUGE,
    "The highest threshold among an operator set's recent phases, as a share of stake.",
    "operator_set",
)
TABLE = define_metric(
    "table_timestamp_seconds",
    GAUGE,
    "The reference timestamp of the latest operator table in use.",
    "operator_set",
)
STALE = define_metric(
    "table_stale_timestamp_seconds",
    GAUGE,
    "Unix time at which the operator table becomes too old for the first feed, deliveries contract or phase. Reported "
    "only for sets that have a limit, and a creator's schedule or phases in the last hour.",
    "operator_set",
)
TABLE_DUE = define_metric(
    "table_due_timestamp_seconds",
    GAUGE,
    "Unix time after which the next operator table is late on some chain, for the sets in use.",
    "operator_set",
)
TABLE_REJECTED = define_metric(
    "table_rejected",
    GAUGE,
    "1 if a feed, a deliveries contract or an upcoming phase cannot use the set's latest table, by reason code.",
    "operator_set",
    "reason",
)
STREAMS = define_metric(
    "streams", GAUGE, "Open streams, by state: `starting`, `running`, `stalled` or `not_started`.", "state"
)
STREAM_PROBLEMS = define_metric(
    "stream_problems",
    GAUGE,
    "A workflow's streams without a current value (`stream_stalled`, `stream_not_started`, `no_values`) "
    "or with proofs that a "
    "chain rejects (`stream_table_rejected`), a persisting alarm (`alarm_not_cleared`) or an action that would be "
    "rejected (`stream_disarmed`), and its stale keys "
    f"(`key_stale`). Only workflows with a problem appear. After {MAX_WORKFLOW_LABELS}, the label is `other`.",
    "workflow",
    "problem",
)
ABSENT_OPERATORS = define_metric(
    "operator_absent_streams",
    GAUGE,
    "Streams from which an operator is absent, among those that have had a value. Only absent operators appear. "
    f"After {MAX_OPERATOR_LABELS}, the label is `other`.",
    "operator",
)
WORKFLOW_NAMES = define_metric(
    "workflow_info",
    GAUGE,
    "Always 1. `name` is the registered name of each workflow in `hourglass_aggregator_stream_problems`. The "
    "workflow's creator chooses it.",
    "workflow",
    "name",
)
OPERATOR_NAMES = define_metric(
    "operator_info", GAUGE, "Always 1. `name` is the operator's name in `console.names`.", "operator", "name"
)
METRICS = (
    *COMMON.all_metrics,
    *(MESSAGES, OPERATOR_MESSAGES, OPERATOR_BYTES, OPERATOR_IGNORED),
    *(REFUSALS, PHASES, STEPS, OPEN, AT_RISK, SHED, OVERLOADED, INBOX, FOLLOWED_BLOCK, EVIDENCE, EVIDENCE_AT),
    *(TRANSACTIONS, GAS, SPENT, CREDITED, UNSPONSORED_SPEND, UNCOVERED, BALANCE),
    *(PARTICIPATION, STAKE, THRESHOLD, TABLE, STALE, TABLE_DUE, TABLE_REJECTED),
    *(STREAMS, STREAM_PROBLEMS, ABSENT_OPERATORS, WORKFLOW_NAMES, OPERATOR_NAMES),
)

KINDS: Mapping[type[Message], str] = {
    Observation: "observation",
    Attestation: "attestation",
    Refusal: "refusal",
}
CALLS: Mapping[type[Call], str] = {
    SubmitPhaseResult: "submit_phase_result",
    SubmitTaskResult: "submit_task_result",
    CacheNonSigners: "store_absent",
    CheckPhaseTimeout: "check_phase_timeout",
}
TIMED_STEPS = tuple(step for step in Step if step is not Step.OPENED)
MINED = "mined"
DECIDED = "decided"
UNDECIDED = "undecided"


class AggregatorMetrics:
    """The counters and histograms of one aggregator."""

    def __init__(self) -> None:
        self.session_problems: Counter[Reason] = Counter()
        self._messages: Counter[str] = Counter()
        self._phases: Counter[str] = Counter()
        self._transactions: Counter[tuple[str, ...]] = Counter()
        self._call_names: dict[type[Call], str] = {}
        self.register_calls(CALLS)
        self._steps = Histogram(STEPS)
        self._timed = {step: self._steps.labels(step.replace(" ", "_")) for step in TIMED_STEPS}

    def register_calls(self, names: Mapping[type[Call], str]) -> None:
        """Give each of these contract calls its own label in the transactions metric, with a count of 0.

        Calls that are not registered share the label "other".
        """
        self._call_names |= names
        # An alert watches the second outcome, and Prometheus sees no increase in a series' first sample.
        outcomes = MINED, Reason.STRANGERS_CAPPED.code
        self._transactions.update({(name, outcome): 0 for name in names.values() for outcome in outcomes})

    def count_message(self, message: Message) -> None:
        """Count a received message by its kind."""
        self._messages[KINDS.get(type(message), "other")] += 1

    def record_closed_attempt(self, steps: StepTimes, is_decided: bool) -> None:
        """Count a closed phase attempt or task, and record its step durations."""
        self._phases[DECIDED if is_decided else UNDECIDED] += 1
        at = steps.at
        opened = at.get(Step.OPENED, 0.0)
        for step, seconds in self._timed.items():
            if step in at:
                seconds.observe(at[step] - opened)

    def instrument_send(self, send: SendFor) -> SendFor:
        """Wrap `send` so that the outcome of every transaction is counted."""

        async def counted(call: Call, cause: TransactionCause) -> Receipt:
            name = self._call_names.get(type(call), "other")
            try:
                receipt = await send(call, cause)
            except ChainError as error:
                self._transactions[name, error.reason.code] += 1
                raise
            self._transactions[name, MINED] += 1
            return receipt

        return counted

    def event_metric_families(self) -> Iterator[Family]:
        """Yield the metric families for messages, phases, step durations and transactions."""
        yield MESSAGES.with_samples({(kind,): self._messages[kind] for kind in KINDS.values()})
        yield PHASES.with_samples({(outcome,): self._phases[outcome] for outcome in (DECIDED, UNDECIDED)})
        yield from self._steps.collect()
        yield TRANSACTIONS.with_samples(self._transactions)

    def refusal_metric_family(self, refused: Counter[Reason]) -> Family:
        """Return the metric that counts refusals and rejected responses by reason code.

        The metric adds up two sources: the problems that sessions recorded, and `refused`. `refused` counts the
        messages that were rejected before they reached a session.
        """
        return count_by_reason(REFUSALS, self.session_problems + refused)


def operator_traffic_metrics(sent: Mapping[str, OperatorTraffic]) -> Iterator[Family]:
    """Yield the per-operator metrics for messages, bytes and throttling."""
    named = {
        (name if name == OTHERS else str(Address(bytes.fromhex(name))),): traffic
        for name, traffic in sent.items()
    }
    yield OPERATOR_MESSAGES.with_samples({name: traffic.messages for name, traffic in named.items()})
    yield OPERATOR_BYTES.with_samples({name: traffic.bytes for name, traffic in named.items()})
    yield OPERATOR_IGNORED.with_samples({name: traffic.ignored for name, traffic in named.items()})
