"""What an agent counts and times."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sized
from typing import Protocol

from prometheus_client.metrics_core import Metric as Family

from agent.self_check.membership import SetMembership
from hourglass.monitoring.metrics import CommonMetrics, Metric, MetricType, reasons_counted
from hourglass.reasons import Reason
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    ReportRequest,
    SeriesProposal,
    TickCertificate,
)
from messages.wire import Message

COMMON = CommonMetrics.for_node("agent")
MESSAGES = Metric(
    "hourglass_agent_messages_total", MetricType.COUNTER, "Messages from aggregators.", ("kind",)
)
ANSWERS = Metric(
    "hourglass_agent_answers_total",
    MetricType.COUNTER,
    "Answers sent to the bus, repeated ones included.",
    ("kind",),
)
REFUSALS = Metric(
    "hourglass_agent_refusals_total",
    MetricType.COUNTER,
    "Refusals and failures, by reason.",
    ("reason",),
)
STEPS = Metric(
    "hourglass_agent_step_seconds",
    MetricType.HISTOGRAM,
    "Duration of each step from a request to its answer.",
    ("step",),
)
DUTIES = Metric(
    "hourglass_agent_duties", MetricType.GAUGE, "Phase attempts and ticks in memory, finished ones included."
)
UNDER_WAY = Metric("hourglass_agent_steps_under_way", MetricType.GAUGE, "Steps in progress.")
COUNTED = Metric(
    "hourglass_agent_operator_set_counts",
    MetricType.GAUGE,
    "1 if the operator is in the newest table of the set with its key, 0 if not.",
    ("operator_set",),
)
METRICS = (*COMMON.all, MESSAGES, ANSWERS, REFUSALS, STEPS, DUTIES, UNDER_WAY, COUNTED)

KINDS: Mapping[type[Message], str] = {
    PhaseRequest: "request",
    ReportRequest: "report",
    Proposal: "proposal",
    TickCertificate: "tick",
    SeriesProposal: "series",
    Observation: "observation",
    Attestation: "attestation",
    Refusal: "refusal",
}
READ = ("request", "report", "proposal", "tick", "series")
SAID = ("observation", "attestation", "refusal")

STEP_NAMES = ("recall", "check", "condition", "ticks", "handler", "reduce", "sign", "publish")


class MetricSources(Protocol):
    """What the numbers of the moment are read from."""

    @property
    def duties(self) -> Sized:
        """One for each slot."""
        ...

    @property
    def under_way(self) -> int:
        """Messages that are being answered, each at one step."""
        ...

    @property
    def refused(self) -> Mapping[Reason, int]:
        """How often it was done, by reason."""
        ...

    @property
    def membership(self) -> SetMembership:
        """Whether it counts in its operator sets."""
        ...


class AgentMetrics:
    """What one agent has counted and timed."""

    def __init__(self) -> None:
        self._messages: Counter[str] = Counter()
        self._steps = STEPS.histogram()
        self._durations = {name: self._steps.labels(name) for name in STEP_NAMES}

    def heard(self, message: Message) -> None:
        """A message was read."""
        self._messages[KINDS[type(message)]] += 1

    def step_ended(self, name: str, seconds: float) -> None:
        """A step took so long."""
        self._durations[name].observe(seconds)

    def answered(self, answer: Observation | Attestation | Refusal) -> None:
        """An answer was given to the bus."""
        self._messages[KINDS[type(answer)]] += 1

    def families(self, node: MetricSources) -> Iterator[Family]:
        """An agent's own metrics, as of now."""
        yield MESSAGES.counted({(kind,): self._messages[kind] for kind in READ})
        yield ANSWERS.counted({(kind,): self._messages[kind] for kind in SAID})
        yield reasons_counted(REFUSALS, node.refused)
        yield from self._steps.collect()
        yield DUTIES.one(len(node.duties))
        yield UNDER_WAY.one(node.under_way)
        sets = node.membership.sets.items()
        yield COUNTED.counted({(str(which),): float(against is None) for which, against in sets})
