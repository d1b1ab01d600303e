"""The read-only view of an aggregator that feeds its status API, console, alerts and metrics."""

import asyncio
import time
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.quorum_health import is_quorum_failing
from aggregator.attempt.snapshot import build_attempt_status, iter_tick_statuses
from aggregator.attempt.timings import Step
from aggregator.console.delivery_notes import DeliveryNote
from aggregator.console.node_data import READ_TIMEOUT_S
from aggregator.event_dispatcher import EventDispatcher
from aggregator.evidence.equivocations import MAX_EVIDENCE_ENTRIES, EvidenceStore
from aggregator.extension import Extension
from aggregator.leader_rotation import LeaderRotation
from aggregator.metrics import (
    EVIDENCE,
    EVIDENCE_AT,
    FOLLOWED_BLOCK,
    OPERATOR_NAMES,
    OVERLOADED,
    SHED,
    UNCOVERED,
    operator_traffic_metrics,
)
from aggregator.responses import ResponseRouter
from aggregator.sending.account_balance import AccountBalance
from aggregator.sending.gas_cover import GasCover
from aggregator.session_driver import SessionDependencies, SessionDriver
from aggregator.sources.phases import PhaseSource
from aggregator.status.participation import (
    operator_table_metrics,
    participation_metrics,
)
from aggregator.status.phases_at_risk import open_phase_metrics
from aggregator.status.progress_report import add_delivery_problems, build_progress
from aggregator.status.stream_report import stream_metrics, stream_statuses, stream_warnings
from aggregator.status.workflow_names import WorkflowNames
from aggregator.status_types import AggregatorStatus, AttemptStatus, StreamStatus
from aggregator.streams.latest import Streams
from aggregator.tables.outlook import TableOutlook
from aggregator.work.phases import PhaseWork
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.evidence_file import encode_evidence
from hourglass.chain.fees.gas_deposits import DEPOSITS_0_9_FEATURE, DEPOSITS_FEATURE
from hourglass.chain.port import Block
from hourglass.common.bounded_json import parse_json
from hourglass.errors import HourglassError
from hourglass.monitoring.event_loop import LoopThrottle
from hourglass.monitoring.metrics import OTHER_LABEL
from hourglass.monitoring.readiness import Readiness
from hourglass.reasons import Reason, reason_by_code
from hourglass.records.names import NO_NAMES, Names
from hourglass.records.progress import Progress
from hourglass.records.stream_health import STOPPED_REASONS
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.streams.alarms import UNTIL_FEATURE
from hourglass.workflow.streams.series import BACKOFF_FEATURE, CALLS_FEATURE
from hourglass.workflow.streams.tick_depth import DEPTH_FEATURE
from hourglass.workflow.streams.update_rule_markers import RULES_FEATURE

FEATURES = (
    UNTIL_FEATURE,
    DEPTH_FEATURE,
    RULES_FEATURE,
    CALLS_FEATURE,
    BACKOFF_FEATURE,
    DEPOSITS_0_9_FEATURE,
    DEPOSITS_FEATURE,
)


@dataclass(slots=True, kw_only=True)
class NodeParts:
    """The components of an `AggregatorNode` that a report reads."""

    turns: LeaderRotation
    edges: SessionDependencies
    source: PhaseSource
    names: WorkflowNames
    streams: Streams
    outlook: TableOutlook
    phases: PhaseWork
    tasks: PhaseWork | None
    """The job for TaskMailbox tasks, or None if the node serves no tasks."""
    answers: ResponseRouter
    feed: EventDispatcher
    accusations: EvidenceStore
    extensions: Sequence[Extension]
    cover: GasCover | None = None
    readiness: Readiness | None = field(default=None, init=False)
    main_tasks: tuple[asyncio.Task[None], ...] = field(default=(), init=False)
    """The node's long-running tasks. Empty before startup and after shutdown begins."""

    @property
    def head(self) -> Block | None:
        """The latest block whose events have been read."""
        return None if self.feed.head is None else self.feed.head.block

    @property
    def sessions(self) -> tuple[PhaseWork, ...]:
        """The jobs that collect operators' signatures: phases, and tasks if configured."""
        return (self.phases,) if self.tasks is None else (self.phases, self.tasks)


@dataclass(frozen=True, slots=True)
class NodeReport:
    """Builds status data and metrics from a node's components, without changing them."""

    node: NodeParts

    @property
    def main_tasks(self) -> tuple[asyncio.Task[None], ...]:
        """The node's long-running tasks."""
        return self.node.main_tasks

    @property
    def head(self) -> Block | None:
        """The latest block whose events the node has read."""
        return self.node.head

    async def status(self) -> AggregatorStatus:
        """Return the response body of `GET /status`."""
        node = self.node
        share = LoopThrottle()
        head = node.head
        tasks = () if node.tasks is None else node.tasks.drivers.values()
        return {
            "aggregator": str(node.turns.me),
            "head": None if head is None else head.number,
            "chain_time": None if head is None else head.timestamp,
            "executions": len(node.source.history.executions),
            "open_phases": [
                attempt_status
                async for _, attempt_status in attempt_statuses(node.phases.drivers.values(), share)
            ],
            "open_tasks": [attempt_status async for _, attempt_status in attempt_statuses(tasks, share)],
            "streams": self.streams(),
            "shedding": next((warning.detail for warning in self._overload_warnings()), None),
            "refused": {reason.code: count for reason, count in node.answers.refused.items()},
            "features": list(FEATURES),
        }

    def streams(self) -> list[StreamStatus]:
        """Return the status of each running stream, most urgent first."""
        node = self.node
        return stream_statuses(node.phases.drivers.values(), node.source.history, node.streams.tables)

    def failing_quorums(self, executions: Collection[ExecutionId]) -> dict[ExecutionId, set[PhaseIndex]]:
        """Return the open phases of these executions on which a quorum is failing, including stalled streams."""
        node = self.node
        now = asyncio.get_running_loop().time()
        failing: dict[ExecutionId, set[PhaseIndex]] = {}
        drivers = [
            driver
            for driver in node.phases.drivers.values()
            if driver.session.terms.slot.execution_id in executions
        ]
        for driver in drivers:
            if is_quorum_failing(driver.session, driver.answers, driver.steps.at.get(Step.OPENED, now), now):
                slot = driver.session.terms.slot
                failing.setdefault(slot.execution_id, set()).add(slot.phase_index)
        for stream in stream_statuses(drivers, node.source.history, node.streams.tables):
            if stream["health"]["state"] in STOPPED_REASONS:
                execution_id = ExecutionId(bytes.fromhex(stream["execution"][2:]))
                failing.setdefault(execution_id, set()).add(PhaseIndex(stream["phase"]))
        return failing

    def problem_codes(
        self, executions: Collection[ExecutionId]
    ) -> dict[ExecutionId, dict[PhaseIndex, list[str]]]:
        """Return each operator's reason code, for the closed attempts that awaited a condition.

        The codes are those of the attempt's status, where a refusal of a late request replaces no earlier failure.
        """
        codes_by_execution: dict[ExecutionId, dict[PhaseIndex, list[str]]] = {}
        for session in (driver.session for driver in self.closed_attempts()):
            slot = session.terms.slot
            collector = session.latest_collector
            if slot.execution_id in executions and collector is not None and session.terms.awaits_condition:
                signers = session.signers()
                missing = (operator for operator in session.terms.table.members if operator not in signers)
                reasons = [
                    collector.operator_problem_reason(operator) or Reason.NO_ANSWER for operator in missing
                ]
                reasons += [Reason.NOT_MINED] * (len(session.terms.table.members) - len(reasons))
                codes = sorted(reason.code for reason in reasons)
                codes_by_execution.setdefault(slot.execution_id, {})[slot.phase_index] = codes
        return codes_by_execution

    async def progress(self, executions: Collection[ExecutionId]) -> Progress:
        """Return the response body of `GET /progress`."""
        node = self.node
        failures = {} if node.readiness is None else await node.readiness.run_checks()
        error = next(filter(None, map(failures.get, ("bus", "account", "listed", "sending"))), None)
        progress = build_progress(node.phases, node.source, node.streams, executions, node.head, error)
        if codes := self.problem_codes(executions):
            progress["awaited"] = [
                {"execution": f"0x{execution.hex()}", "phase": phase, "reasons": reasons}
                for execution, phases in codes.items()
                for phase, reasons in phases.items()
            ]
        add_delivery_problems(progress, self.delivery_notes(executions))
        return progress

    def warnings(self) -> list[HourglassError]:
        """Return the problems that need attention, although the node is ready."""
        return [*self.node.outlook.warnings(), *self._overload_warnings(), *stream_warnings(self.streams())]

    def _overload_warnings(self) -> Iterator[HourglassError]:
        node = self.node
        admission = self.node.turns.pace.load.admission
        has_shed = node.phases.now < admission.reported_until
        if has_shed or any(work.delayed_attempts() for work in node.sessions):
            yield HourglassError(Reason.WORK_SHED, admission.describe_limit())

    def evidence(self) -> list[dict[str, Any]]:
        """Return all stored equivocation evidence, in the same format as the evidence files."""
        return list(map(_evidence_to_json, tuple(self.node.accusations.equivocations.values())))

    def alert_cause(self, label: str, value: str) -> HourglassError | None:
        """Return the error to show in an alert about an operator, a workflow's streams or an overload, or else None.

        The error omits names and the operator's own explanation, because alerts must not contain untrusted text.
        """
        if label == "limit":
            return next(self._overload_warnings(), None)
        if label == "workflow":
            streams = (stream for stream in self.streams() if stream["workflow"] == value)
            return next(iter(stream_warnings(streams)), None)
        if label != "operator" or value == OTHER_LABEL:
            return None
        for stream in self.streams():
            for absent in stream["health"]["absent"] if stream["health"]["tick"] else ():
                if absent["operator"] == value:
                    reason = reason_by_code(absent["reason"]) or Reason.NO_ANSWER
                    return HourglassError(reason, f"It is absent from execution {stream['execution']}.")
        operator = Address.parse(value)
        remarks = (driver.diagnostics.operators.get(operator) for driver in reversed(self.closed_attempts()))
        latest = next(
            (problem for problem in remarks if problem and problem.reason is not Reason.NOT_AHEAD), None
        )
        return HourglassError(Reason.NO_ANSWER if latest is None else latest.reason)

    def closed_attempts(self) -> list[SessionDriver]:
        """Return the closed phase attempts and tasks that are still in memory, oldest first."""
        drivers = [driver for work in self.node.sessions for driver in work.closed_sessions.values()]
        return sorted(drivers, key=lambda driver: driver.closed_at or 0.0)

    def mailbox_tasks(self) -> list[SessionDriver] | None:
        """Return the open and recent TaskMailbox tasks, oldest first, or None if the node serves no tasks."""
        return None if self.node.tasks is None else list(self.node.tasks.all_drivers())

    def delivery_notes(self, executions: Collection[ExecutionId]) -> dict[ExecutionId, list[DeliveryNote]]:
        """Return the deliveries that the extensions know, for each of these executions that has any."""
        notes: dict[ExecutionId, list[DeliveryNote]] = {}
        for extension in self.node.extensions:
            for note in extension.delivery_notes(executions):
                notes.setdefault(note.execution_id, []).append(note)
        return notes

    def execution_status(self, execution_id: ExecutionId) -> dict[str, Any]:
        """Return the status of an execution or task as JSON-compatible data.

        `phases` is an asynchronous iterator over the attempts that this node is running or still has in memory.
        """
        attempts = (driver for work in self.node.sessions for driver in work.all_drivers())
        matching = [driver for driver in attempts if driver.session.terms.slot.execution_id == execution_id]
        status: dict[str, object] = {
            "execution": "0x" + execution_id.hex(),
            "phases": attempt_details(matching),
            "shed": [
                {"phase": slot.phase_index, "attempt": slot.attempt, "limit": limit}
                for work in self.node.sessions
                for slot, limit in (*work.shed.items(), *work.delayed_attempts().items())
                if slot.execution_id == execution_id
            ],
        }
        for extension in self.node.extensions:
            status.update(extension.execution_status(execution_id))
        return status

    async def workflow_names(self, ids: Sequence[WorkflowId]) -> Mapping[WorkflowId, Names]:
        """Return each workflow's names, which are empty until its definition and its bundle have been read."""
        authored = await self.node.names.look_up(filter(None, map(self.node.source.known_workflow, ids)))
        return {
            workflow_id: authored[workflow_id].names if workflow_id in authored else NO_NAMES
            for workflow_id in ids
        }

    async def execution_names(self, execution_id: ExecutionId) -> object:
        """Return the author's names for an execution as JSON-compatible data, or None if they are unknown."""
        execution = self.node.source.history.executions.get(execution_id)
        ids = [] if execution is None else [execution.workflow_id]
        await self.node.source.definitions.look_up(ids, READ_TIMEOUT_S)
        authored = await self.node.names.look_up(filter(None, map(self.node.source.known_workflow, ids)))
        return next((reading.record for reading in authored.values()), None)

    def metric_families(self, balance: AccountBalance, names: Mapping[str, str]) -> Iterator[Family | None]:
        """Yield the aggregator's current metrics. A yielded None lets the caller return control to the event loop."""
        node = self.node
        metrics = self.node.edges.metrics
        closed = self.closed_attempts()
        yield from metrics.event_metric_families()
        yield metrics.refusal_metric_family(node.answers.refused)
        yield from operator_traffic_metrics(node.answers.intake.traffic)
        yield from open_phase_metrics(
            [driver for work in node.sessions for driver in work.drivers.values()], closed
        )
        yield from participation_metrics(closed)
        yield from operator_table_metrics([driver for work in node.sessions for driver in work.all_drivers()])
        yield from node.outlook.metric_families()
        yield from stream_metrics(self.streams())
        admission = node.turns.pace.load.admission
        limit = "aggregator" if admission.is_own_limit else "operators"
        yield OVERLOADED.with_samples({(limit,): 1} if any(self._overload_warnings()) else {})
        yield SHED.with_samples({("tick",): admission.shed_ticks, ("phase",): admission.shed_phases})
        yield OPERATOR_NAMES.with_names(names)
        yield FOLLOWED_BLOCK.with_value(None if node.head is None else node.head.number)
        yield EVIDENCE.with_value(len(node.accusations.equivocations))
        yield EVIDENCE_AT.with_value(node.accusations.found_at)
        yield from balance.metric_families()
        yield UNCOVERED.with_value(0 if node.cover is None else node.cover.count_held())
        for extension in node.extensions:
            yield from extension.metrics()


@lru_cache(MAX_EVIDENCE_ENTRIES)
def _evidence_to_json(evidence: Equivocation) -> dict[str, Any]:
    """Convert evidence to JSON-compatible data. It is cached so that polling a long evidence list stays cheap."""
    fields: dict[str, Any] = parse_json(encode_evidence(evidence))
    return fields


async def attempt_statuses(
    drivers: Iterable[SessionDriver], share: LoopThrottle
) -> AsyncIterator[tuple[SessionDriver, AttemptStatus]]:
    """Yield each session's driver together with the session's status. Other tasks can run between two items."""
    for driver in tuple(drivers):
        ticks = await share.collect(iter_tick_statuses(driver.session))
        attempt_status = build_attempt_status(driver.session, ticks, is_over=driver.closed_at is not None)
        await share.pause()
        yield driver, attempt_status
        await share.pause()


async def attempt_details(drivers: Iterable[SessionDriver]) -> AsyncIterator[dict[str, Any]]:
    """Yield each session's status, extended with recorded problems and timings."""
    clock = time.time() - asyncio.get_running_loop().time()
    share = LoopThrottle()
    async for driver, attempt_status in attempt_statuses(drivers, share):
        details = driver.diagnostics.annotate(attempt_status) | {
            "journey": driver.steps.seconds_per_step(),
            "answers": driver.answers.to_json(driver.steps.at.get(Step.OPENED, 0.0)),
            "tracebacks": list(driver.answers.tracebacks.values()),
            "opened_at": clock + driver.steps.at.get(Step.OPENED, 0.0),
            "opened_by": driver.opened_by,
            "open_s": driver.open_duration_s,
            "is_waiting": driver.is_waiting,
            "gas_used": driver.gas_used,
            "stream": driver.stream_health(),
        }
        await share.pause()
        yield details
