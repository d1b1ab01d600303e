"""Loads the data for each console page and renders its template."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path
from typing import Any

from aiohttp import web

from aggregator.attempt.session import PhaseSession
from aggregator.console.attempt_view import attempt_view
from aggregator.console.delivery_notes import DeliveryNote, phases_with_deliveries, with_deliveries
from aggregator.console.execution_list import Search, search_executions
from aggregator.console.execution_view import (
    execution_display_state,
    execution_page,
    execution_time_span,
    phase_states,
    release_label,
    task_page,
    task_state,
)
from aggregator.console.formats import DisplayState, Icon, OperatorNames
from aggregator.console.node_data import ConsoleData, ConsolePage, ConsoleSection
from aggregator.console.operator_list import summarize_operators
from aggregator.console.rendering import load_template, precompile_templates, render_chunks
from aggregator.console.results_over_time import MAX_EXECUTIONS, phase_outcomes, results_over_time
from aggregator.status_types import StreamStatus
from hourglass.certificate.slots import ContractKind
from hourglass.monitoring.event_loop import LoopThrottle
from hourglass.records.names import NO_NAMES
from hourglass.records.status_answers import decode_hex
from hourglass.records.stream_health import StreamFinding, describe_problems, describe_state
from hourglass.records.typed_results import decode_payload, decode_result
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ChainTime, ExecutionId, WorkflowId
from hourglass.workflow.starting_event import decode_event_payload

MAX_ROWS = 100
STATES = {
    "starting": DisplayState(Icon.WAITING, "Starting"),
    "running": DisplayState(Icon.DONE, "Healthy"),
    "stalled": DisplayState(Icon.FAILED, "Stalled"),
    "not_started": DisplayState(Icon.FAILED, "Not started"),
}
DEGRADED = DisplayState(Icon.RUNNING, "Degraded")


@dataclass(frozen=True, slots=True)
class StreamRow:
    """One stream, with its problems."""

    status: StreamStatus
    state: DisplayState
    progress: str
    findings: list[StreamFinding]
    feed_problems: list[DeliveryNote]

    @property
    def has_problem(self) -> bool:
        """True if the stream or one of its feeds has a problem."""
        return bool(self.findings or self.feed_problems)


def execution_of(status: StreamStatus) -> ExecutionId:
    """Return the ID of a stream's execution."""
    return ExecutionId(bytes.fromhex(status["execution"][2:]))


def stream_rows(
    streams: Iterable[StreamStatus], names: OperatorNames, notes: Mapping[ExecutionId, Sequence[DeliveryNote]]
) -> list[StreamRow]:
    """Return a row for each stream. Streams with a problem come first."""
    rows = []
    for status in streams:
        health = status["health"]
        findings = describe_problems(health, names.given)
        state = DEGRADED if findings and health["state"] == "running" else STATES[health["state"]]
        feeds = [
            note
            for note in notes.get(execution_of(status), ())
            if note.phase == status["phase"] and note.is_problem
        ]
        rows.append(StreamRow(status, with_deliveries(state, feeds), describe_state(health), findings, feeds))
    return sorted(rows, key=lambda row: not row.has_problem)


@dataclass(frozen=True, slots=True)
class Pages:
    """Renders the console pages that show the node's data."""

    data: ConsoleData
    names: OperatorNames
    extension_pages: Sequence[ConsolePage] = ()
    sections: Sequence[ConsoleSection] = ()

    def precompile(self) -> None:
        """Compile the console's and the extensions' templates."""
        precompile_templates(
            [
                *(page.template for page in self.extension_pages),
                *(section.template for section in self.sections),
            ]
        )

    async def render_execution_list(self, params: Mapping[str, str]) -> BytesIO:
        """Render the execution list for these URL query parameters. The extensions' sections precede its first page."""
        search = Search.parse(params)
        sections = [
            (section.title, load_template(section.template), loaded)
            for section in (self.sections if search.page == 1 else ())
            if (loaded := await section.load(self.data, search.query)) is not None
        ]
        history = self.data.history
        matches = search_executions(history, search)
        # Copy the events, because a reorg may remove some while block timestamps are being read.
        events = [tuple(history.events[execution.execution_id]) for execution in matches.executions]
        times, definitions = await asyncio.gather(
            self.data.block_timestamps(
                block
                for execution_events in events
                for block, _ in (execution_events[0], execution_events[-1])
            ),
            self.data.definitions(execution.workflow_id for execution in matches.executions),
        )
        authored = await self.data.node.workflow_names([match.workflow_id for match in matches.executions])
        listed = {execution.execution_id for execution in matches.executions}
        failing = self.data.node.failing_quorums(listed)
        deliveries = self.data.node.delivery_notes(listed)
        codes = self.data.node.problem_codes(listed)
        rows = []
        for execution, execution_events in zip(matches.executions, events, strict=True):
            began, ended = execution_time_span(execution_events, times)
            definition = definitions.get(execution.workflow_id)
            as_of = self.data.now if ended is None else ended
            phases = phase_states(execution, definition, as_of, codes.get(execution.execution_id, {}))
            state = execution_display_state(execution, phases, execution.execution_id in failing)
            notes = deliveries.get(execution.execution_id, ())
            own = authored[execution.workflow_id]
            event = decode_event_payload(execution.payload)
            rows.append(
                {
                    "id": "0x" + execution.execution_id.hex(),
                    "name": history.names.get(execution.workflow_id, "unnamed"),
                    "version": self.data.version(execution.workflow_id),
                    "release": release_label(definition),
                    "state": with_deliveries(state, notes),
                    "is_running": execution.status is ExecutionStatus.RUNNING,
                    "phases": phases_with_deliveries(phases, notes),
                    "payload": decode_payload(execution.payload, own).text if execution.payload else "",
                    "emitter": str(event.emitter) if event and own is not NO_NAMES else "",
                    "block": execution_events[0][0],
                    "began": began,
                    "ended": ended,
                }
            )
        return await self._render(
            "executions.html", "executions", found=matches, rows=rows, sections=sections
        )

    async def render_task_list(self) -> BytesIO:
        """Render the list of open and recent TaskMailbox tasks."""
        tasks = self.data.node.mailbox_tasks() or ()
        rows = [_task_row(task.session, self.data.now) for task in reversed(tasks)]
        return await self._render("tasks.html", "tasks", rows=rows)

    async def render_stream_list(self) -> BytesIO:
        """Render the running streams and their problems."""
        rows = self._list_streams()
        return await self._render("streams.html", "streams", rows=rows[:MAX_ROWS], total=len(rows))

    def _list_streams(self) -> list[StreamRow]:
        streams = self.data.node.streams()
        notes = self.data.node.delivery_notes(set(map(execution_of, streams))) if streams else {}
        return stream_rows(streams, self.names, notes)

    async def render_extension_page(self, page: ConsolePage, request: web.Request) -> BytesIO | None:
        """Render a page that an extension provides. Return None if the requested item does not exist."""
        values = await page.load(self.data, request)
        return None if values is None else await self._render(page.template, page.section, False, **values)

    async def render_execution(self, execution_id: ExecutionId, alone: bool = False) -> BytesIO | None:
        """Render the page of an execution or task. Return None if the ID is unknown.

        If `alone` is True, the page is a self-contained HTML file.
        """
        known = self.data.history.executions.get(execution_id)
        definitions = await self.data.definitions([known.workflow_id] if known else [])
        authored = next(iter((await self.data.node.workflow_names(list(definitions))).values()), NO_NAMES)
        transactions = await self.data.phase_transactions(execution_id)
        planned = dict(
            enumerate(phase for known_definition in definitions.values() for phase in known_definition.phases)
        )
        status = self.data.node.execution_status(execution_id)
        notes = self.data.node.delivery_notes({execution_id}).get(execution_id, ())
        status["approvals"] = self.data.approvals.list_execution_approvals(execution_id)
        attempts = [
            attempt_view(attempt, self.names, planned.get(attempt["phase"]), authored)
            async for attempt in status["phases"]
        ]
        history = self.data.history
        execution = history.executions.get(execution_id)
        if execution is None:
            # On a busy network, a phase's session can outlive its execution's entry in the history.
            if not attempts or attempts[0].status["kind"] != ContractKind.TASK.value:
                return None
            view = task_page(execution_id, attempts, self.data.now)
            return await self._render("execution.html", "executions", alone, view=view, streams=())
        events = tuple(history.events[execution_id])
        times = await self.data.block_timestamps(block for block, _ in events)
        workflow = execution.workflow_id
        name = history.names.get(workflow, "unnamed")
        definition = definitions.get(workflow)
        view = execution_page(
            execution,
            events,
            name,
            definition,
            attempts,
            status,
            notes,
            times,
            self.data.now,
            self.names,
            self.data.version(workflow),
            self.data.node.failing_quorums({execution_id}).get(execution_id, ()),
            self.data.node.problem_codes({execution_id}).get(execution_id, {}),
            authored,
            transactions,
        )
        own = [row for row in self._list_streams() if row.status["execution"] == status["execution"]]
        return await self._render("execution.html", "executions", alone, view=view, streams=own)

    async def render_workflow(self, workflow_id: WorkflowId) -> BytesIO | None:
        """Render a workflow's results over time, or return None if the workflow is unknown."""
        history = self.data.history
        executions = [
            execution for execution in history.executions.values() if execution.workflow_id == workflow_id
        ]
        definition = (await self.data.definitions([workflow_id])).get(workflow_id)
        if definition is None:
            return None
        authored = (await self.data.node.workflow_names([workflow_id]))[workflow_id]
        executions = executions[-MAX_EXECUTIONS:]
        notes = self.data.node.delivery_notes({execution.execution_id for execution in executions})
        latest = await LoopThrottle().collect(
            phase_outcomes(
                execution,
                history.events.get(execution.execution_id, ()),
                definition,
                notes.get(execution.execution_id, ()),
                authored,
            )
            for execution in executions
        )
        phases = results_over_time(latest, definition)
        times = await self.data.block_timestamps(
            outcome.block for phase in phases for outcome in phase.listed
        )
        name = definition.name
        return await self._render("workflow.html", "executions", name=name, phases=phases, times=times)

    async def render_operator_list(self) -> BytesIO:
        """Render the recently active operators and any equivocation evidence against them."""
        evidence = self.data.node.evidence()
        *_, rows = await LoopThrottle().collect(
            summarize_operators(self.data.node.closed_attempts(), evidence, self.names)
        )
        evidence_rows = [
            {
                "operator": self.names.display_name(equivocation["operator"]),
                "execution": equivocation["slot"]["execution"],
                "phase": equivocation["slot"]["phase"],
                "values": [
                    decode_result(decode_hex(equivocation[statement]["result"])).text
                    for statement in ("first", "second")
                ],
            }
            for equivocation in evidence
        ]
        return await self._render("operators.html", "operators", operators=rows, evidence=evidence_rows)

    async def _render(
        self, template: str | Path, here: str, standalone: bool = False, **values: Any
    ) -> BytesIO:
        """Render a template, yielding to the event loop between chunks. `here` selects the navigation entry."""
        node = self.data.node
        streams = self._list_streams()
        frame = {
            "has_streams": bool(streams),
            "troubled_streams": sum(stream.has_problem for stream in streams),
            "here": here,
            "has_sections": bool(self.sections),
            "head": node.head,
            "has_tasks": node.mailbox_tasks() is not None,
            "links": [page for page in self.extension_pages if page.link_title is not None],
        }
        page = BytesIO()
        await LoopThrottle().collect(
            page.write(chunk.encode()) for chunk in render_chunks(template, standalone, **frame, **values)
        )
        page.seek(0)
        return page


def _task_row(session: PhaseSession, now: ChainTime) -> dict[str, Any]:
    terms = session.terms
    state = task_state(session.decision is not None, terms.started.deadline, now)
    return {
        "id": "0x" + terms.slot.execution_id.hex(),
        "name": "TaskMailbox task",
        "state": state,
        "version": None,
        "release": "",
        "is_running": state.icon is Icon.RUNNING,
        "phases": (state,),
        "payload": decode_result(terms.payload).text,
        "emitter": "",
        "began": terms.started_at,
        "ended": None,
    }
