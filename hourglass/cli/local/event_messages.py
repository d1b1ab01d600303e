"""Prints deliveries, actions and execution failures on a local chain as they happen.

A tick emits no event of the state machine, so the actions and refusals of forwarders are polled.
"""

import asyncio
import re
from collections.abc import Callable, Collection, Mapping
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass, field
from math import inf
from typing import Any

from rich.markup import escape

from hourglass.chain.client import EvmChain
from hourglass.chain.events.past_events import AllEvents
from hourglass.chain.events.watcher import HeadAdvanced, Reorged, watch
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import ChainLog
from hourglass.cli.common.delivery_states import VOID, VOID_ERROR, fetch_delivery_reports
from hourglass.cli.common.output import MAX_RESULT_CHARS
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.forwarder import read_action, read_action_logs
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.monitoring.status_client import fetch_records
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.operations.project.call_names import CallNames
from hourglass.reasons import Reason
from hourglass.records.result_text import truncate
from hourglass.records.typed_results import decode_result
from hourglass.workflow.definition import Consumer, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted, WorkflowFailed
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.streams.actions import holds_calls
from hourglass.workflow.streams.series import sends_calls

POLL_INTERVAL_S = 0.2
"""Soon enough for a reader. Polling as often as the nodes do would take a quarter of an idle network's CPU time."""
FIRST_BLOCKS = 1_000
"""The blocks that are searched for the actions of a newly reported forwarder. A fork has a long history."""
ROUTINE_ERROR = re.compile(r"\b(AlreadyActed|ObservedOtherBlock)\(|^A later version ")
"""The errors that only make a forwarder wait for the next tick, or for the next version's."""
ACTION_POLL_INTERVAL_S = 1.0
CATCH_UP_TIMEOUT_S = 30
"""The watcher retries a failing read indefinitely, which must not hold back a verdict."""


@dataclass(slots=True)
class EventMessages:
    """Turns chain events into messages for the user."""

    workflows: Collection[str]
    """The names of the workflows to report."""
    contracts: Mapping[Address, str]
    """The project's contract names, by address."""
    names: CallNames = field(default_factory=CallNames)
    _running: dict[ExecutionId, tuple[WorkflowId, WorkflowDefinition]] = field(default_factory=dict)
    """Maps each execution to its workflow as registered on-chain. The local workflow file may have been edited since.
    """
    _consumers: dict[tuple[WorkflowId, PhaseIndex], Consumer | None] = field(default_factory=dict)
    _results: dict[tuple[ExecutionId, PhaseIndex], bytes] = field(default_factory=dict)
    """Phase results that have not been delivered yet."""
    _reported_failures: set[tuple[ExecutionId, PhaseIndex, str]] = field(default_factory=set)
    """The delivery failures that were already reported, each with its execution and phase."""

    def track(self, execution: ExecutionId, workflow_id: WorkflowId, workflow: WorkflowDefinition) -> None:
        """Start tracking an execution, if its workflow is one of those to report."""
        if workflow.name in self.workflows:
            self._running[execution] = workflow_id, workflow

    @property
    def undelivered_executions(self) -> frozenset[ExecutionId]:
        """The executions that have an undelivered result."""
        return frozenset(execution for execution, _ in self._results)

    def message_for_event(self, event: Any) -> str | None:
        """Process a chain event, and return a message for the user, or None if there is nothing to report."""
        if isinstance(event, ConsumerSet):
            self._consumers[event.workflow_id, event.phase_index] = event.consumer
        tracked = self._running.get(getattr(event, "execution_id", ExecutionId(b"")))
        if tracked is None:
            return None
        workflow_id, workflow = tracked
        match event:
            case PhaseCompleted() if self._consumers.get((workflow_id, event.phase_index)) is not None:
                self._results[event.execution_id, event.phase_index] = event.result
            case Delivered():
                raw = self._results.pop((event.execution_id, event.phase_index), None)
                phase = workflow.phases[event.phase_index]
                if raw == b"":  # A forwarder makes no call for it, as for a phase that a retry keeps.
                    consumer = self._contract_name(event.consumer)
                    message = f"{workflow.name}: {consumer} has received an empty result of `{phase.name}`"
                    return f"[green]✓[/green] {escape(message)}"
                text = "its result" if raw is None else decode_result(raw, phase, names=self.names).text
                value = text if raw and holds_calls(raw) else truncate(text, MAX_RESULT_CHARS)
                message = f"{workflow.name}: {self._contract_name(event.consumer)} has acted on `{phase.name}`: {value}"
                return f"[green]✓[/green] {escape(message)}"
            case WorkflowFailed():
                return f"[red]✗[/red] {escape(workflow.name)} failed: hourglass why 0x{event.execution_id.hex()[:8]}"
        return None

    def delivery_failure_message(self, execution: ExecutionId, phase: PhaseIndex, error: str) -> str | None:
        """Return a message for a failed delivery, or None if the same error was already reported."""
        if (
            not error
            or (execution, phase, error) in self._reported_failures
            or (execution, phase) not in self._results
        ):
            return None
        self._reported_failures.add((execution, phase, error))
        workflow_id, workflow = self._running[execution]
        if error.startswith(VOID_ERROR):
            return escape(
                f"· {workflow.name}: `{workflow.phases[phase].name}` is not delivered, because {VOID}"
            )
        consumer = self._consumers[workflow_id, phase]
        consumer_name = "its consumer" if consumer is None else self._contract_name(consumer.account)
        cause = self.names.explain(error)
        message = f"{workflow.name}: {consumer_name} refuses `{workflow.phases[phase].name}`: {cause}"
        return f"[red]✗[/red] {escape(message)}"

    def _contract_name(self, contract: Address) -> str:
        return self.contracts.get(contract, str(contract))


@dataclass(slots=True)
class EventPrinter:
    """Prints the events of the named workflows."""

    network: NetworkConfig
    workflows: Collection[str]
    names: CallNames
    print_message: Callable[[str], None]
    on_started: Callable[[ExecutionId], None] = lambda _: None
    _messages: EventMessages = field(init=False)
    _actions: ActionMessages = field(init=False)
    _printed_block: float = -1

    def __post_init__(self) -> None:
        self._messages = EventMessages(self.workflows, self.names.contracts, self.names)
        self._actions = ActionMessages(self.network, {}, self.names, self.print_message)

    async def run(self) -> None:
        """Print until cancelled."""
        async with EvmChain.connect(self.network.chain) as chain, AsyncExitStack() as stack:
            deliveries = await open_deliveries(chain, self.network.chain)
            if deliveries is None:
                self._printed_block = inf
                return
            self._actions.chains[int(chain.chain_id)] = chain
            for other in self.network.chains:
                remote = await stack.enter_async_context(open_remote_deliveries(other.to_chain_config()))
                self._actions.chains[other.chain_id] = remote.chain
            group = await stack.enter_async_context(asyncio.TaskGroup())
            group.create_task(self._actions.follow())
            events = watch(AllEvents(chain, (deliveries,)), await chain.start_block(), POLL_INTERVAL_S)
            async for item in await stack.enter_async_context(aclosing(events)):
                if isinstance(item, HeadAdvanced):
                    await self._actions.print_actions()
                    await self._print_delivery_failures()
                    self._printed_block = item.block.number
                elif not isinstance(item, Reorged):
                    await self._print_event(chain, item.event)

    async def catch_up(self, block: int) -> None:
        """Return once the events up to `block`, and the forwarders' actions so far, are printed.

        A story reads the contracts directly, so it can end before its effects are printed.
        """
        deadline = loop_time() + CATCH_UP_TIMEOUT_S
        while self._printed_block < block and loop_time() < deadline:
            await asyncio.sleep(POLL_INTERVAL_S)
        await self._actions.poll()

    async def _print_event(self, chain: EvmChain, event: object) -> None:
        if not isinstance(event, WorkflowExecutionStarted):
            if message := self._messages.message_for_event(event):
                self.print_message(message)
        elif (workflow := await chain.workflow(event.workflow_id)) is not None:
            self._messages.track(event.execution_id, workflow.workflow_id, definition := workflow.definition)
            if definition.name in self.workflows:
                watches = {n: phase.name for n, phase in enumerate(definition.phases) if sends_calls(phase)}
                self._actions.track(event.execution_id, definition.name, watches)
            self.on_started(event.execution_id)

    async def _print_delivery_failures(self) -> None:
        for execution in self._messages.undelivered_executions:
            for delivery in await asyncio.to_thread(fetch_delivery_reports, self.network, execution):
                phase = PhaseIndex(delivery["phase"])
                if message := self._messages.delivery_failure_message(execution, phase, delivery["error"]):
                    self.print_message(message)


@dataclass(slots=True)
class _Forwarder:
    subject: str
    """The workflow, the contract and its chain, as a message names them."""
    phase: str
    next_block: int = 0
    actions: int = 0
    refusal: str = ""
    """The error that was printed since the last action."""


@dataclass(slots=True)
class ActionMessages:
    """Prints the actions and refusals of the forwarders that aggregators serve."""

    network: NetworkConfig
    chains: dict[int, EvmChain]
    names: CallNames
    print_message: Callable[[str], None]
    _executions: dict[str, tuple[ExecutionId, Mapping[int, str]]] = field(default_factory=dict)
    """Each workflow's latest execution, and the names of its `watch` phases by index."""
    _forwarders: dict[tuple[int, Address], _Forwarder] = field(default_factory=dict)
    """The forwarders that aggregators have reported, by chain ID and address."""
    _reading: asyncio.Lock = field(default_factory=asyncio.Lock)

    def track(self, execution: ExecutionId, workflow: str, phases: Mapping[int, str]) -> None:
        """Track a workflow's latest execution, if it has `watch` phases."""
        if phases:
            self._executions[workflow] = execution, phases

    async def follow(self) -> None:
        """Poll until cancelled. A refusal, or an action on another chain, needs no block on the source chain."""
        while True:
            await asyncio.sleep(ACTION_POLL_INTERVAL_S)
            await self.poll()

    async def poll(self) -> None:
        """Ask the aggregators for their forwarders, and print the new actions and refusals."""
        before = {place: forwarder.actions for place, forwarder in self._forwarders.items()}
        errors = await self._query_aggregators()
        await self.print_actions()
        for place, error in errors.items():
            forwarder = self._forwarders[place]
            # An action since the query may have ended the refusal.
            if forwarder.actions == before.get(place, 0) and error != forwarder.refusal:
                forwarder.refusal = error
                cause = self.names.explain(error.removeprefix(f"{Reason.CALL_FAILS.summary} Cause: "))
                text = f"{forwarder.subject} refuses `{forwarder.phase}`: {cause}"
                self.print_message(f"[red]✗[/red] {escape(text)}")

    async def print_actions(self) -> None:
        """Print each action up to the head blocks, once."""
        async with self._reading:
            for (chain_id, address), forwarder in list(self._forwarders.items()):
                with suppress(ChainError):  # The next call reads the same blocks again.
                    await self._print_new_actions(self.chains[chain_id], address, forwarder)

    async def _query_aggregators(self) -> dict[tuple[int, Address], str]:
        """Record the forwarders that aggregators serve, and return the errors of those that refuse."""
        token = read_access_token(self.network)
        errors = {}
        for workflow, (execution, phases) in list(self._executions.items()):
            for url in self.network.aggregators:
                reports = await asyncio.to_thread(fetch_records, "feeds", url, execution, token, is_slow=True)
                for report in reports or ():
                    if report["phase"] not in phases or (chain_id := report["chain_id"]) not in self.chains:
                        continue
                    address = Address.parse(report["feed"])
                    where = "" if chain_id == self.network.chain.chain_id else f" on chain {chain_id}"
                    subject = f"{workflow}: {self.names.contracts.get(address, address)}{where}"
                    self._forwarders.setdefault(
                        (chain_id, address), _Forwarder(subject, phases[report["phase"]])
                    )
                    if report["error"] and not ROUTINE_ERROR.search(report["error"]):
                        errors[chain_id, address] = report["error"]
        return errors

    async def _print_new_actions(self, chain: EvmChain, address: Address, forwarder: _Forwarder) -> None:
        head = (await chain.head()).number
        if (first := forwarder.next_block or max(0, head - FIRST_BLOCKS)) > head:
            return
        calls = [
            await self._describe(chain, log) for log in await read_action_logs(chain, address, first, head)
        ]
        for described in calls:
            forwarder.actions = forwarder.actions + 1
            forwarder.refusal = ""
            text = f"{forwarder.subject} has acted on `{forwarder.phase}`: {described}"
            self.print_message(f"[green]✓[/green] {escape(text)}")
        forwarder.next_block = head + 1

    async def _describe(self, chain: EvmChain, log: ChainLog) -> str:
        if (action := await read_action(chain, log)) is None:
            return f"transaction 0x{log.tx_hash.hex()}"
        return self.names.describe_calls(action.calls)
