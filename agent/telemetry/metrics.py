"""The agent's Prometheus metrics."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from prometheus_client.metrics_core import Metric as Family

from agent.releases.policy import WAITING
from agent.releases.port import Releases
from agent.sandbox.quota import MIB, Quota
from agent.self_check.missed_ticks import MAX_WORKFLOW_LABELS, AgentStream, count_by_workflow
from agent.slashing import notices
from hourglass.chain.contracts.releases import MAX_ANNOUNCEMENTS
from hourglass.monitoring.metrics import CommonMetrics, Histogram, Metric, MetricType
from messages.types import (
    Attestation,
    HandoverRequest,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    ReportRequest,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
)
from messages.wire import Message

COMMON = CommonMetrics.for_node("agent")
MESSAGES = Metric(
    "hourglass_agent_messages_total", MetricType.COUNTER, "Messages received from aggregators.", ("kind",)
)
RESPONSES = Metric(
    "hourglass_agent_answers_total",
    MetricType.COUNTER,
    "Responses published on the bus, including resends.",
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
    "Duration of each step between receiving a request and responding.",
    ("step",),
)
DUTIES = Metric(
    "hourglass_agent_duties", MetricType.GAUGE, "Phase attempts and ticks in memory, finished ones included."
)
IN_FLIGHT = Metric("hourglass_agent_steps_under_way", MetricType.GAUGE, "Steps in progress.")
SET_MEMBERSHIP = Metric(
    "hourglass_agent_operator_set_counts",
    MetricType.GAUGE,
    "1 if the operator and its key are in the operator set's latest table, otherwise 0.",
    ("operator_set",),
)
RELEASES = Metric(
    "hourglass_agent_releases",
    MetricType.GAUGE,
    "Announced releases of each accepted creator, by state. States without a release are omitted.",
    ("creator", "state"),
)
WAITING_RELEASES = Metric(
    "hourglass_agent_release_awaits_review",
    MetricType.GAUGE,
    f"1 for each release that waits for its delay or approval. A creator has at most {MAX_ANNOUNCEMENTS} at a time.",
    ("creator", "project", "digest", "state"),
)
UNAPPLIED_SETTINGS = Metric(
    "hourglass_agent_settings_unapplied",
    MetricType.GAUGE,
    "1 while the settings file has changes to `releases` that the agent cannot apply, and otherwise 0.",
)
RELEASE_PROCESSES = Metric(
    "hourglass_agent_release_processes", MetricType.GAUGE, "Running processes of releases.", ("creator",)
)
CREATOR_NAMES = Metric(
    "hourglass_agent_creator_info",
    MetricType.GAUGE,
    "Always 1. `name` is the project of an accepted creator's latest release. The creator chooses it.",
    ("creator", "name"),
)
SANDBOX_LABELS = ("creator", "process")
SANDBOX_MEMORY = Metric(
    "hourglass_agent_sandbox_memory_bytes",
    MetricType.GAUGE,
    "Memory of a creator's sandboxed `workers`, or of its `host` process. For confined local workflows, the creator is "
    "`local-1`, `local-2` and so on, one for each folder.",
    SANDBOX_LABELS,
)
SANDBOX_MEMORY_LIMIT = Metric(
    "hourglass_agent_sandbox_memory_limit_bytes",
    MetricType.GAUGE,
    "Memory above which the largest of a creator's processes is killed.",
    SANDBOX_LABELS,
)
SANDBOX_CPU = Metric(
    "hourglass_agent_sandbox_cpu_seconds_total",
    MetricType.COUNTER,
    "CPU time of a creator's processes, since the creator's settings last changed.",
    SANDBOX_LABELS,
)
SANDBOX_CPU_LIMIT = Metric(
    "hourglass_agent_sandbox_cpu_limit_cores",
    MetricType.GAUGE,
    "Average number of cores above which a creator's processes are paused.",
    SANDBOX_LABELS,
)
SANDBOX_THREADS = Metric(
    "hourglass_agent_sandbox_threads", MetricType.GAUGE, "Threads of a creator's processes.", SANDBOX_LABELS
)
STREAMS = Metric(
    "hourglass_agent_streams", MetricType.GAUGE, "Running streams that this operator or a quorum serves."
)
MISSING_TICKS = Metric(
    "hourglass_agent_streams_missing_ticks",
    MetricType.GAUGE,
    "A workflow's streams in which the operator missed at least half of the recent ticks. Only workflows with such a "
    f"stream appear. After {MAX_WORKFLOW_LABELS}, the label is `other`.",
    ("workflow",),
)
STREAM_NAMES = Metric(
    "hourglass_agent_stream_info",
    MetricType.GAUGE,
    "Always 1. `name` is the name of a stream's phase, for each workflow in `hourglass_agent_streams_missing_ticks`.",
    ("workflow", "name"),
)
EQUIVOCATIONS = Metric(
    "hourglass_agent_aggregator_equivocation_timestamp_seconds",
    MetricType.GAUGE,
    "The time of a recent tick for which the aggregator signed two proposals in one round. Only aggregators that did "
    "so on three separate occasions within a day appear.",
    ("aggregator",),
)
METRICS = (
    *COMMON.all_metrics,
    MESSAGES,
    RESPONSES,
    REFUSALS,
    STEPS,
    DUTIES,
    IN_FLIGHT,
    SET_MEMBERSHIP,
    RELEASES,
    WAITING_RELEASES,
    UNAPPLIED_SETTINGS,
    RELEASE_PROCESSES,
    CREATOR_NAMES,
    *(SANDBOX_MEMORY, SANDBOX_MEMORY_LIMIT, SANDBOX_CPU, SANDBOX_CPU_LIMIT, SANDBOX_THREADS),
    STREAMS,
    MISSING_TICKS,
    STREAM_NAMES,
    EQUIVOCATIONS,
    *notices.METRICS,
)

KINDS: Mapping[type[Message], str] = {
    PhaseRequest: "request",
    ReportRequest: "report",
    HandoverRequest: "report",
    Proposal: "proposal",
    ShortProposal: "proposal",
    TickCertificate: "tick",
    SeriesProposal: "series",
    Observation: "observation",
    Attestation: "attestation",
    Refusal: "refusal",
}
RECEIVED_KINDS = ("request", "report", "proposal", "tick", "series")
RESPONSE_KINDS = ("observation", "attestation", "refusal")

STEP_NAMES = ("recall", "check", "condition", "ticks", "handler", "reduce", "sign", "publish")


def release_families(releases: Releases) -> Iterator[Family]:
    """Yield the metrics of the accepted creators' releases."""
    states = [(report.announcement, report.state.status) for report in releases.reports()]
    yield RELEASES.with_samples(Counter((str(release.creator), status.value) for release, status in states))
    yield WAITING_RELEASES.with_samples(
        {
            (
                str(release.creator),
                _project_label(release.project),
                f"0x{release.digest.hex()}",
                status.value,
            ): 1
            for release, status in states
            if status in WAITING
        }
    )
    yield UNAPPLIED_SETTINGS.with_value(int(bool(releases.warnings())))
    summaries = releases.summaries().items()
    yield RELEASE_PROCESSES.with_samples({(str(creator),): own.process_count for creator, own in summaries})


def _project_label(project: str) -> str:
    """Replace punctuation, with which a creator could put a link or a mention into the operator's chat."""
    return re.sub(r"[^A-Za-z0-9_-]", "_", project)


def stream_families(streams: Sequence[AgentStream]) -> Iterator[Family]:
    """Yield the metrics of the operator's part in the running streams."""
    yield STREAMS.with_value(len(streams))
    missing = count_by_workflow(streams)
    yield MISSING_TICKS.with_samples(missing)
    yield STREAM_NAMES.with_names(
        {stream["workflow"]: stream["name"] for stream in streams if (stream["workflow"],) in missing}
    )


def sandbox_families(releases: Releases, local: Sequence[Quota]) -> Iterator[Family]:
    """Yield the creators' names, and the resources of their processes and of confined local workflows."""
    creators = {str(creator): summary for creator, summary in releases.summaries().items()}
    yield CREATOR_NAMES.with_names({creator: summary.project for creator, summary in creators.items()})
    quotas: dict[tuple[str, ...], Quota] = {
        (f"local-{number}", "workers"): quota for number, quota in enumerate(local, start=1)
    }
    for creator, summary in creators.items():
        quotas[creator, "workers"] = summary.workers
        quotas[creator, "host"] = summary.host
    used = {labels: quota.usage for labels, quota in quotas.items()}.items()
    limits = {labels: quota.limits for labels, quota in quotas.items()}.items()
    yield SANDBOX_MEMORY.with_samples({labels: usage.memory_bytes for labels, usage in used})
    yield SANDBOX_MEMORY_LIMIT.with_samples({labels: limit.memory_mib * MIB for labels, limit in limits})
    yield SANDBOX_CPU.with_samples({labels: usage.cpu_s for labels, usage in used})
    yield SANDBOX_CPU_LIMIT.with_samples({labels: limit.cpu for labels, limit in limits})
    yield SANDBOX_THREADS.with_samples({labels: usage.threads for labels, usage in used})


class AgentMetrics:
    """One agent's message counters and step durations."""

    def __init__(self) -> None:
        self._messages: Counter[str] = Counter()
        self._steps = Histogram(STEPS)
        self._durations = {name: self._steps.labels(name) for name in STEP_NAMES}

    def record_message(self, message: Message) -> None:
        """Count a received message or a published response."""
        self._messages[KINDS[type(message)]] += 1

    def record_step(self, name: str, seconds: float) -> None:
        """Record the duration of a step."""
        self._durations[name].observe(seconds)

    def event_families(self) -> Iterator[Family]:
        """Yield the metrics of the recorded messages and steps."""
        yield MESSAGES.with_samples({(kind,): self._messages[kind] for kind in RECEIVED_KINDS})
        yield RESPONSES.with_samples({(kind,): self._messages[kind] for kind in RESPONSE_KINDS})
        yield from self._steps.collect()
