"""Follows the project's executions and their effects in the chain's logs, independently of the nodes and `status`."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.decoding import decode_chain_log, decode_event
from hourglass.chain.port import ChainLog
from hourglass.extensions.schedules.contracts.events import meets_minimum
from hourglass.localnet.deployment import Deployment
from hourglass.records.names import Names
from hourglass.testing.life.chain.evm import Evm, Json
from hourglass.testing.life.project import Project
from hourglass.testing.life.timeline import Timeline
from hourglass.testing.life.units import BLOCK_S, DAY, EPOCH
from hourglass.workflow.conditions.trigger_conditions import DELIVERED_TOPIC
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.execution import events as steps
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.starting_event import MAX_OWED_AGE_S, StartingEvent, decode_event_payload
from hourglass.workflow.streams.actions import decode_calls, holds_calls, split_terms

KEPT_S = MAX_OWED_AGE_S + DAY
"""How long an execution is remembered after its start, once it has ended. No retry or owed call comes later."""
MAX_VALUE_CHARS = 80


class EventKey(NamedTuple):
    """Identifies a log that starts a workflow."""

    workflow: str
    transaction: bytes
    position: int
    """The log's zero-based index within its transaction."""


@dataclass(slots=True)
class MatchingEvent:
    """A log that one of a workflow's `on_event` rules matches."""

    at: int
    text: str
    block: int
    log_index: int
    """The log's zero-based index within its block."""


class OpenAttempt(NamedTuple):
    """A phase's attempt that has no outcome yet."""

    phase: PhaseDefinition
    started_at: int
    deadline: int


class Result(NamedTuple):
    """A phase's certified result."""

    value: bytes
    started_at: int
    """The start of the attempt that has it."""


@dataclass(slots=True, eq=False)
class Execution:
    """One execution of a workflow of the project."""

    label: str
    workflow: str
    started_at: int
    event: EventKey | None
    is_running: bool = True
    attempts: dict[PhaseIndex, OpenAttempt] = field(default_factory=dict)
    results: dict[PhaseIndex, Result] = field(default_factory=dict)
    awaited_times: set[int] = field(default_factory=set)
    """The times for which its conditions' functions have waited."""


@dataclass(frozen=True, slots=True)
class Action:
    """A result or a tick that a consumer has accepted."""

    at: int
    consumer: Address
    calls: tuple[Call, ...]
    """The calls that a forwarder has made. Any other consumer has none."""
    execution: Execution | None = None
    """None for a tick."""
    phase: str = ""
    decided_at: int = 0
    """The time of the state from which operators decided."""
    lifetime_s: int = 0
    """The phase's `calls_expire`, or 0 if the calls do not expire."""
    has_logs: bool = False
    """True if a called contract has emitted a log, and so has not ignored its call."""


@dataclass(slots=True)
class History:
    """The project's history, as read from the chain's canonical blocks. Times are those of the life."""

    project: Project
    deployment: Deployment
    evm: Evm
    timeline: Timeline
    names: Names = field(default_factory=Names)
    executions: dict[ExecutionId, Execution] = field(default_factory=dict)
    events: dict[EventKey, MatchingEvent] = field(default_factory=dict)
    new_actions: list[Action] = field(default_factory=list)
    """The actions that the audit has not taken yet."""
    active_at: list[int] = field(default_factory=list)
    """The times of the blocks in which the service or a story has done something, since the story began."""
    execution_count: int = 0
    is_published: bool = False
    """Events before the publication start nothing."""
    stream_consumers: set[Address] = field(default_factory=set)
    """The feeds and forwarders that take the ticks of streams."""
    _workflows: dict[WorkflowId, str] = field(default_factory=dict)

    @property
    def running(self) -> list[Execution]:
        """The executions that have not ended."""
        return [execution for execution in self.executions.values() if execution.is_running]

    def record_wait(self, execution_id: ExecutionId, time: int) -> None:
        """Record a time for which an execution's condition waits."""
        if execution_id in self.executions:
            self.executions[execution_id].awaited_times.add(time)

    def forget_old(self, now: float) -> None:
        """Forget the executions and events that nothing can refer to any more."""
        oldest = now - KEPT_S
        self.executions = {
            key: execution
            for key, execution in self.executions.items()
            if execution.is_running or execution.started_at > oldest
        }
        self.events = {key: event for key, event in self.events.items() if event.at > oldest}

    def record_block(self, number: int) -> None:
        """Read a block that has transactions."""
        now = number * BLOCK_S
        self.active_at.append(now)
        for receipt in self.evm.request("eth_getBlockReceipts", hex(number)):
            logs = [decode_chain_log(log) for log in receipt["logs"]]
            emitters: set[Address] = set()
            for index, (raw, log) in enumerate(zip(receipt["logs"], logs, strict=True)):
                emitter = log.emitter
                self._match_event(log, index, now)
                if emitter == self.deployment.state_machine:
                    self._record_step(raw, now)
                elif emitter == self.deployment.deliveries and log.topics[0] == DELIVERED_TOPIC:
                    self._record_delivery(log, emitters, now)
                    emitters = set()
                else:
                    emitters.add(emitter)
            self._record_ticks(receipt, emitters, now)

    def _match_event(self, log: ChainLog, index: int, now: int) -> None:
        emitter = log.emitter
        transaction = bytes(log.tx_hash)
        for name, workflow in self.project.workflows.items() if self.is_published else ():
            for rule in workflow.awaited:
                if not rule.matches(emitter, log.topics):
                    continue
                event = StartingEvent(emitter, transaction, index, log.topics, log.data)
                text = self.names.describe_event(event) or f"an event of {self.name_of(emitter)}"
                if meets_minimum(at_least := getattr(rule, "at_least", 0), log):
                    self.events[EventKey(name, transaction, index)] = MatchingEvent(
                        now, text, log.block, log.log_index
                    )
                    self.timeline.add(f"{text} matches the trigger of {name}")
                else:
                    self.timeline.add(f"{text} starts nothing, because `at_least` is {at_least:,}")

    def _record_step(self, raw: Json, now: int) -> None:
        logged = decode_event(load_contract("WorkflowStateMachine"), raw)
        match event := None if logged is None else logged.event:
            case None:
                return
            case steps.WorkflowRegistered():
                if event.creator == self.deployment.admin.address and event.name in self.project.workflows:
                    self._workflows[event.workflow_id] = event.name
            case steps.WorkflowExecutionStarted():
                if event.workflow_id in self._workflows:
                    self._record_start(event, now)
            case _ if event.execution_id in self.executions:
                self._record_progress(self.executions[event.execution_id], event, now)

    def _record_start(self, start: steps.WorkflowExecutionStarted, now: int) -> None:
        name = self._workflows[start.workflow_id]
        event = decode_event_payload(start.payload)
        self.execution_count += 1
        execution = Execution(f"execution {self.execution_count}", name, now, None)
        text = f"{execution.label} of {name} starts"
        if event is not None and not event.is_retry:
            execution.event = EventKey(name, bytes(event.transaction_hash), event.index)
        elif event is not None and (earlier := self.executions.get(ExecutionId(event.transaction_hash))):
            execution.event = earlier.event
            text += f", to finish {earlier.label}"
        self.executions[start.execution_id] = execution
        self.timeline.add(text)

    def _record_progress(self, execution: Execution, event: steps.ExecutionEvent, now: int) -> None:
        phases = self.project.definitions[execution.workflow].phases
        match event:
            case steps.PhaseStarted(phase_index=index):
                execution.attempts[index] = OpenAttempt(phases[index], now, event.deadline - EPOCH)
            case steps.PhaseCompleted(phase_index=index):
                execution.results[index] = Result(event.result, execution.attempts.pop(index).started_at)
                value = self._describe_result(execution.workflow, index, event.result)
                self.timeline.add(f"{execution.label}: `{phases[index].name}` returns {value}")
            case steps.PhaseSkipped(phase_index=index):
                execution.attempts.pop(index, None)
                self.timeline.add(f"{execution.label}: `{phases[index].name}` is skipped")
            case steps.PhaseTimedOut(phase_index=index):
                execution.attempts.pop(index, None)
                self.timeline.add(
                    f"{execution.label}: attempt {event.attempt} of `{phases[index].name}` times out"
                )
            case steps.PhaseFailed(phase_index=index):
                execution.attempts.pop(index, None)
                self.timeline.add(f"{execution.label}: `{phases[index].name}` cannot start: {event.error}")
            case steps.WorkflowCompleted() | steps.WorkflowFailed() | steps.WorkflowCancelled():
                execution.is_running = False
                execution.attempts.clear()
                outcome = type(event).__name__.removeprefix("Workflow").lower()
                self.timeline.add(f"{execution.label} has ended as {outcome}")

    def _describe_result(self, workflow: str, index: PhaseIndex, result: bytes) -> str:
        text = "0x" + result.hex() if result else "nothing"
        with suppress(ValueError):
            if holds_calls(result):
                return self.names.describe_calls(decode_calls(result))
            text = repr(self.project.workflows[workflow].phases[index].result_type.decode(result))
        return text if len(text) <= MAX_VALUE_CHARS else text[:MAX_VALUE_CHARS] + "…"

    def _record_delivery(self, log: ChainLog, emitters: set[Address], now: int) -> None:
        execution = self.executions.get(ExecutionId(log.topics[1]))
        index = PhaseIndex(int.from_bytes(log.topics[2]))
        if execution is None or not (result := execution.results[index]).value:
            return
        consumer = Address(log.topics[3][12:])
        phase = self.project.definitions[execution.workflow].phases[index]
        calls = tuple(decode_calls(result.value)) if holds_calls(result.value) else ()
        terms, _ = split_terms(result.value) if calls else (None, b"")
        decided_at = terms.read_at - EPOCH if terms and terms.read_at else result.started_at
        has_logs = any(call.to in emitters for call in calls)
        lifetime_s = terms.lifetime_s if terms else 0
        self._add(Action(now, consumer, calls, execution, phase.name, decided_at, lifetime_s, has_logs))

    def _record_ticks(self, receipt: Json, emitters: set[Address], now: int) -> None:
        """Record what a transaction has brought to the feeds and forwarders of streams, which log each value."""
        for consumer in sorted(emitters & self.stream_consumers):
            if self.is_published and Address.parse(receipt["from"]) != self.deployment.admin.address:
                trace = self.evm.request(
                    "debug_traceTransaction", receipt["transactionHash"], {"tracer": "callTracer"}
                )
                self._add(Action(now, consumer, tuple(self._find_forwarded(trace, consumer))))

    def _find_forwarded(self, frame: Json, consumer: Address) -> Iterator[Call]:
        target = Address.parse(frame.get("to") or str(consumer))
        is_forwarded = frame["type"] == "CALL" and Address.parse(frame["from"]) == consumer
        if is_forwarded and target != self.deployment.operator_table:
            yield Call(target, bytes.fromhex(frame["input"][2:]))
        for inner in frame.get("calls") or ():
            yield from self._find_forwarded(inner, consumer)

    def _add(self, action: Action) -> None:
        self.new_actions.append(action)
        name = self.name_of(action.consumer)
        if action.calls:
            self.timeline.add(f"{name} calls {self.names.describe_calls(action.calls)}")
        else:
            self.timeline.add(
                f"{name} takes {f'the result of `{action.phase}`' if action.phase else 'a value'}"
            )

    def name_of(self, contract: Address) -> str:
        """Return a contract's name in the project, or else its address."""
        return self.names.contracts.get(contract, str(contract))
