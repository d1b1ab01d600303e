"""Reads the executions of a service's events in bulk, and decides which event each of them serves."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.decoding import decode_machine_log
from hourglass.chain.executions.miss_causes import read_miss_causes
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.extensions.services.events.facts import (
    EventExecution,
    EventHistory,
    EventStart,
    TriggerLog,
    digest_log,
)
from hourglass.extensions.services.events.matching import EventGroup, Starter
from hourglass.extensions.services.events.memory import AccountMemory
from hourglass.extensions.services.events.searches import follow_executions
from hourglass.extensions.services.runs import MACHINE
from hourglass.extensions.services.sources import Window
from hourglass.monitoring.event_loop import LoopThrottle
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import (
    LoggedEvent,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowFailed,
    WorkflowRegistered,
)
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.execution.state import IllegalTransitionError, PhaseStatus, apply_event
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId, PhaseIndex, TxHash, WorkflowId
from hourglass.workflow.starting_event import LOGGED_TOPIC_COUNT, StartingEvent, is_phase_result_log


@dataclass(slots=True)
class ExecutionReader:
    """One reading's executions. Every coroutine may raise ChainError."""

    window: Window
    memory: AccountMemory
    latest: RegisteredWorkflow
    starters: Mapping[bytes, Starter]
    unread: set[bytes] = field(default_factory=set)
    """The executions that the budget for narrow ranges has left unread."""
    _versions: dict[WorkflowId, RegisteredWorkflow | None] = field(default_factory=dict)
    _aggregators: tuple[Address, ...] | None = None

    async def read(self, starts: Iterable[EventStart]) -> dict[ExecutionId, EventExecution]:
        """Return the executions of those starts that run the service's workflow."""
        own = [(start, version) for start in starts if (version := await self._version_of(start))]
        trails = {bytes(start.execution): self.memory.trail(start.block, start) for start, _ in own}
        decode = partial(decode_machine_log, load_contract(MACHINE))
        self.unread = await follow_executions(
            self.window, self.window.chain.state_machine, None, trails, decode, _has_ended
        )
        executions = {}
        throttle = LoopThrottle()
        for start, version in (pair for pair in own if pair[0].execution not in self.unread):
            trail = trails[start.execution]
            state = None
            try:
                for event in (logged.event for logged in trail.items):
                    assert not isinstance(event, WorkflowRegistered)
                    state = apply_event(state, event)
                if state is None:
                    raise IllegalTransitionError(f"execution 0x{start.execution.hex()} has none")
            except IllegalTransitionError as error:
                trail.unsettled = start.block
                detail = f"The endpoint's events are inconsistent: {error}."
                raise ChainError(Reason.ENDPOINT_REFUSED, detail) from error
            starter = self.starters.get(start.execution)
            is_by_owner = starter is not None and starter.account == self.latest.creator
            executions[start.execution] = EventExecution(
                start, version, state, tuple(trail.items), await self._is_sponsored(start), is_by_owner
            )
            await throttle.pause()
        return executions

    async def list_versions(self, starts: Iterable[EventStart]) -> list[RegisteredWorkflow]:
        """Return the service's versions that these starts run."""
        by_version = {start.workflow_id: start for start in starts}
        return [version for start in by_version.values() if (version := await self._version_of(start))]

    async def _version_of(self, start: EventStart) -> RegisteredWorkflow | None:
        """Return a start's version, or None if the creator has run the event with another workflow."""
        if start.workflow_id not in self._versions:
            if (version := await self.window.chain.workflow(start.workflow_id)) is None:
                raise ChainError(
                    Reason.ENDPOINT_LAGS, f"The endpoint lacks workflow 0x{start.workflow_id.hex()}."
                )
            is_own = (version.creator, version.definition.name) == (
                self.latest.creator,
                self.latest.definition.name,
            )
            self._versions[start.workflow_id] = version if is_own else None
        return self._versions[start.workflow_id]

    async def _is_sponsored(self, start: EventStart) -> bool:
        starter = self.starters.get(start.execution)
        if starter is None or starter.is_paid or starter.account == self.latest.creator:
            return True
        return starter.account in await self._list_aggregators()

    async def _list_aggregators(self) -> tuple[Address, ...]:
        if self._aggregators is None:
            self._aggregators = await self.window.chain.aggregators()
        return self._aggregators

    async def find_indices(
        self, group: EventGroup, executions: Mapping[ExecutionId, EventExecution]
    ) -> Sequence[int | None]:
        """Return each log's position in its transaction, or None if no execution needs it. Raises LookupsSpentError.

        An aggregator or a quorum has checked most claims, which saves the receipt. Nobody has checked the creator's.
        """
        claims = [
            (executions[start.execution], index)
            for start, index in group.starts
            if start.execution in executions
        ]
        checked = {
            index
            for execution, index in claims
            if execution.run.results
            or (
                execution.is_sponsored
                and not (execution.is_manual or execution.is_by_owner)
                and execution.start.block >= group.logs[0].log.block
            )
        }
        if len(checked) == len(group.logs):
            return sorted(checked)
        return [await self.read_index(matched.log) if claims else None for matched in group.logs]

    async def read_index(self, log: TriggerLog) -> int:
        """Return a log's position in its transaction. Raises LookupsSpentError."""

        async def read() -> list[int]:
            return [logged.log_index for logged in await read_receipt(self.window, log)]

        subject = f"logs of {log.transaction.hex()} in {log.block}"
        indices = await self.memory.look_up(self.window, subject, read)
        # A reorg can move a transaction within a block of the same number.
        if log.log_index not in indices:
            indices = self.memory.remember(self.window, subject, await read())
        return indices.index(log.log_index)

    async def add_causes(self, execution: EventExecution) -> EventExecution:
        """Add the causes of an ended execution's missed phases. Raises LookupsSpentError."""
        if execution.is_running or not has_miss(execution):
            return execution

        async def read() -> list[tuple[int, str]]:
            causes = await read_miss_causes(self.window.chain, execution.version.definition, execution.events)
            return [(index, cause.name) for index, cause in causes.items()]

        # Whose statement counts can depend on the list, and the account must agree with the aggregators.
        listed = keccak(b"".join(sorted(await self._list_aggregators()))).hex()
        subject = f"causes of {execution.label} until {execution.events[-1].tx_hash.hex()} for {listed}"
        causes = await self.memory.look_up(self.window, subject, read)
        return replace(execution, causes={PhaseIndex(index): MissCause[name] for index, name in causes})


async def read_receipt(window: Window, log: TriggerLog) -> tuple[ChainLog, ...]:
    """Return all logs of an event's transaction. Raises ChainError."""
    logs = await window.chain.transaction_logs(TxHash(log.transaction))
    same = (
        candidate
        for candidate in logs
        if (candidate.block, candidate.log_index) == (log.block, log.log_index)
    )
    if not any(
        digest_log(candidate.emitter, candidate.topics, candidate.data) == log.digest for candidate in same
    ):
        detail = f"The endpoint's receipt of transaction 0x{log.transaction.hex()} lacks one of its logs."
        raise ChainError(Reason.ENDPOINT_LAGS, detail)
    return logs


async def read_event(window: Window, history: EventHistory) -> StartingEvent:
    """Return an event in the form in which its schedule starts it. Raises ChainError."""
    logs = await read_receipt(window, history.log)
    schedule = history.schedule
    index = [receipt_log.log_index for receipt_log in logs].index(history.log.log_index)
    log = logs[index]
    topics = logs[index].topics
    if is_phase_result_log(schedule.topics):
        topics += tuple(topic or bytes(WORD_BYTES) for topic in schedule.topics[LOGGED_TOPIC_COUNT:])
    return StartingEvent(log.emitter, history.log.transaction, index, topics, log.data)


def has_miss(execution: EventExecution) -> bool:
    """Return True if a phase has failed, or was skipped at its deadline."""
    return any(
        phase.status in (PhaseStatus.FAILED, PhaseStatus.TIMED_OUT)
        or (phase.status is PhaseStatus.SKIPPED and phase.started is not None)
        for phase in execution.state.phases.values()
    )


def _has_ended(_execution: bytes, events: Sequence[LoggedEvent]) -> bool:
    return any(
        isinstance(logged.event, WorkflowCompleted | WorkflowFailed | WorkflowCancelled) for logged in events
    )
