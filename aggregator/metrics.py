"""What an aggregator counts and times."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Protocol

from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.session import PhaseSession
from aggregator.attempt.timings import AnswerTimes, Step, StepTimes
from aggregator.operator_intake import OTHERS, Sent
from aggregator.sending_order import SendFor
from hourglass.chain.calls import Call, CheckPhaseTimeout, Receipt, SubmitPhaseResult, SubmitTaskResult
from hourglass.chain.tasks.port import StoreAbsent
from hourglass.chain.transactions.pricing import Cause
from hourglass.errors import ChainError
from hourglass.monitoring.metrics import CommonMetrics, Metric, MetricType, reasons_counted
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from messages.types import Attestation, Observation, Refusal
from messages.wire import Message

ENOUGH = 3
"""Fewer phases tell nothing."""
RECENT = 32
"""Phase attempts of an operator set by which participation is judged: enough that one slow answer is no alarm."""
WEI_PER_ETHER = 10**18

COMMON = CommonMetrics.for_node("aggregator")


def define_metric(name: str, kind: MetricType, meaning: str, *labels: str) -> Metric:
    """Define a metric with the aggregator's prefix."""
    return Metric(f"hourglass_aggregator_{name}", kind, meaning, labels)


COUNTER, GAUGE, HISTOGRAM = MetricType.COUNTER, MetricType.GAUGE, MetricType.HISTOGRAM
MESSAGES = define_metric("messages_total", COUNTER, "Answers from agents.", "kind")
OPERATOR_MESSAGES = define_metric(
    "operator_messages_total", COUNTER, "Messages that arrived from an operator, by its address.", "operator"
)
OPERATOR_BYTES = define_metric("operator_bytes_total", COUNTER, "Their bytes.", "operator")
OPERATOR_IGNORED = define_metric(
    "operator_ignored_total",
    COUNTER,
    "How often an operator was ignored for a while because the others' answers waited for its own.",
    "operator",
)
REFUSALS = define_metric("refusals_total", COUNTER, "Refused answers and failures, by reason.", "reason")
PHASES = define_metric("phases_total", COUNTER, "Ended phase attempts and tasks, by outcome.", "outcome")
STEPS = define_metric(
    "phase_step_seconds", HISTOGRAM, "Time from a phase's start on this node to each of its steps.", "step"
)
OPEN = define_metric("open_phases", GAUGE, "Open phase attempts and tasks.")
AT_RISK = define_metric(
    "phases_at_risk",
    GAUGE,
    "Open phases that may miss their threshold: half of their time is over, or too little stake is expected to "
    "sign, by the operators' latest phases. Without CONTINUOUS and CONDITIONAL ones.",
)
INBOX = define_metric("inbox_events", GAUGE, "Events that wait to be handled.")
FOLLOWED = define_metric("followed_block", GAUGE, "The newest block whose events were read.")
EVIDENCE = define_metric("evidence", GAUGE, "Pieces of evidence against operators that signed twice.")
EVIDENCE_AT = define_metric("evidence_timestamp_seconds", GAUGE, "When the latest evidence was found.")
TRANSACTIONS = define_metric(
    "transactions_total", COUNTER, "Transactions, by outcome: mined, or a reason.", "call", "outcome"
)
GAS = define_metric("gas_total", COUNTER, "Gas used by mined transactions.")
SPENT = define_metric("spent_ether_total", COUNTER, "Cost of that gas.")
CREDITED = define_metric(
    "credited_ether_total",
    COUNTER,
    "Credit from the fee vault for transactions. It can be withdrawn.",
)
FOR_STRANGERS = define_metric(
    "strangers_ether",
    GAUGE,
    "Cost of gas for strangers in the last 24 hours, without what was paid back. 0 without a limit.",
)
BALANCE = define_metric("balance_ether", GAUGE, "Balance of the account.")
PARTICIPATION = define_metric(
    "operator_participation_ratio",
    GAUGE,
    f"The share of phases that an operator signed, late or not, of the latest {RECENT} in each of its sets that "
    f"anybody signed. It needs at least {ENOUGH} phases, and omits operators that left the set. A phase does not "
    "count for those who can't sign it ahead of its start.",
    "operator",
)
STAKE = define_metric(
    "participating_stake_ratio",
    GAUGE,
    "The share of an operator set's stake that signed the same phases, of all that could.",
    "operator_set",
)
THRESHOLD = define_metric(
    "threshold_ratio",
    GAUGE,
    "The highest threshold of the same phases, as a share of stake.",
    "operator_set",
)
TABLE = define_metric(
    "table_timestamp_seconds",
    GAUGE,
    "The reference timestamp of the newest operator table in use.",
    "operator_set",
)
STALE = define_metric(
    "table_stale_timestamp_seconds",
    GAUGE,
    "When that table goes stale. Only for sets with such a limit, and with phases in the last hour.",
    "operator_set",
)
METRICS = (
    *COMMON.all,
    *(MESSAGES, OPERATOR_MESSAGES, OPERATOR_BYTES, OPERATOR_IGNORED),
    *(REFUSALS, PHASES, STEPS, OPEN, AT_RISK, INBOX, FOLLOWED, EVIDENCE, EVIDENCE_AT),
    *(TRANSACTIONS, GAS, SPENT, CREDITED, FOR_STRANGERS, BALANCE),
    *(PARTICIPATION, STAKE, THRESHOLD, TABLE, STALE),
)

KINDS: Mapping[type[Message], str] = {
    Observation: "observation",
    Attestation: "attestation",
    Refusal: "refusal",
}
CALLS: Mapping[type[Call], str] = {
    SubmitPhaseResult: "submit_phase_result",
    SubmitTaskResult: "submit_task_result",
    StoreAbsent: "store_absent",
    CheckPhaseTimeout: "check_phase_timeout",
}
TIMED = tuple(step for step in Step if step is not Step.OPENED)
MINED = "mined"
DECIDED, UNDECIDED = "decided", "undecided"


class Worked(Protocol):
    """A phase attempt or task: `Driver`."""

    @property
    def session(self) -> PhaseSession:
        """What is known of it."""
        ...

    @property
    def steps(self) -> StepTimes:
        """When it reached which step."""
        ...

    @property
    def answers(self) -> AnswerTimes:
        """When whose answers came."""
        ...

    @property
    def open_s(self) -> float:
        """Seconds since its work began."""
        ...

    @property
    def over_s(self) -> float:
        """Seconds since it ended; 0 while it is worked."""
        ...

    @property
    def waiting(self) -> int:
        """Events in its inbox."""
        ...


class AggregatorMetrics:
    """What one aggregator has counted and timed."""

    def __init__(self) -> None:
        self.noted: Counter[Reason] = Counter()
        """What sessions have noted."""
        self._messages: Counter[str] = Counter()
        self._phases: Counter[str] = Counter()
        self._transactions: Counter[tuple[str, ...]] = Counter()
        self._call_names: dict[type[Call], str] = {}
        self.register_calls(CALLS)
        self._steps = STEPS.histogram()
        self._timed = {step: self._steps.labels(step.replace(" ", "_")) for step in TIMED}

    def register_calls(self, names: Mapping[type[Call], str]) -> None:
        """Count these calls under their own labels, starting at 0. Unregistered calls count as "other"."""
        self._call_names |= names
        self._transactions.update({(name, MINED): 0 for name in names.values()})

    def heard(self, message: Message) -> None:
        """An answer was read."""
        self._messages[KINDS.get(type(message), "other")] += 1

    def ended(self, worked: Worked) -> None:
        """A phase attempt or task is over."""
        self._phases[UNDECIDED if worked.session.decision is None else DECIDED] += 1
        at = worked.steps.at
        opened = at.get(Step.OPENED, 0.0)
        for step, seconds in self._timed.items():
            if step in at:
                seconds.observe(at[step] - opened)

    def counting(self, send: SendFor) -> SendFor:
        """The same, with every transaction's end counted."""

        async def counted(call: Call, cause: Cause) -> Receipt:
            name = self._call_names.get(type(call), "other")
            try:
                receipt = await send(call, cause)
            except ChainError as error:
                self._transactions[name, error.reason.code] += 1
                raise
            self._transactions[name, MINED] += 1
            return receipt

        return counted

    def events(self) -> Iterator[Family]:
        """What has been counted and timed so far."""
        yield MESSAGES.counted({(kind,): self._messages[kind] for kind in KINDS.values()})
        yield PHASES.counted({(outcome,): self._phases[outcome] for outcome in (DECIDED, UNDECIDED)})
        yield from self._steps.collect()
        yield TRANSACTIONS.counted(self._transactions)

    def refusals(self, refused: Counter[Reason]) -> Family:
        """The sessions', and those of messages that no session has seen."""
        return reasons_counted(REFUSALS, self.noted + refused)


def received(sent: Mapping[str, Sent]) -> Iterator[Family]:
    """What each operator has sent."""
    named = {
        (name if name == OTHERS else str(Address(bytes.fromhex(name))),): one for name, one in sent.items()
    }
    yield OPERATOR_MESSAGES.counted({name: one.messages for name, one in named.items()})
    yield OPERATOR_BYTES.counted({name: one.bytes for name, one in named.items()})
    yield OPERATOR_IGNORED.counted({name: one.ignored for name, one in named.items()})
