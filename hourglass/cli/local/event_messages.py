"""Prints deliveries, actions and execution failures on a local chain as they happen."""

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass, field
from typing import Any

from rich.markup import escape

from hourglass.chain.client import EvmChain
from hourglass.chain.events.past_events import AllEvents
from hourglass.chain.events.watcher import HeadAdvanced, Reorged, watch
from hourglass.cli.common.delivery_states import VOID, VOID_ERROR, fetch_delivery_reports
from hourglass.cli.common.output import MAX_RESULT_CHARS
from hourglass.cli.local.action_messages import ActionMessages
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.project.call_names import CallNames
from hourglass.records.result_text import truncate
from hourglass.records.typed_results import decode_result
from hourglass.workflow.definition import Consumer, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted, WorkflowFailed
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.streams.actions import holds_calls
from hourglass.workflow.streams.series import sends_calls

POLL_INTERVAL_S = 0.2
"""Soon enough for a reader. Polling as often as the nodes do would take a quarter of an idle network's CPU time."""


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
    """Delivery failures that were already reported."""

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


async def print_events(
    network: NetworkConfig,
    workflows: Collection[str],
    names: CallNames,
    print_message: Callable[[str], None],
    on_started: Callable[[ExecutionId], None] = lambda _: None,
    on_printed: Callable[[int], None] = lambda _: None,
) -> None:
    """Print the events of the named workflows until cancelled.

    Calls `on_started` for each new execution, and `on_printed` with the block up to which all events are printed.
    """
    messages = EventMessages(workflows, names.contracts, names)
    async with EvmChain.connect(network.chain) as chain, AsyncExitStack() as stack:
        deliveries = await open_deliveries(chain, network.chain)
        if deliveries is None:
            return
        chains = {int(chain.chain_id): chain}
        for other in network.chains:
            remote = await stack.enter_async_context(open_remote_deliveries(other.to_chain_config()))
            chains[other.chain_id] = remote.chain
        actions, group = (
            ActionMessages(network, chains, names, print_message),
            await stack.enter_async_context(asyncio.TaskGroup()),
        )
        group.create_task(actions.follow())
        event_source = AllEvents(chain, (deliveries,))
        events = watch(event_source, await chain.start_block(), POLL_INTERVAL_S)
        async with aclosing(events):
            async for item in events:
                if isinstance(item, HeadAdvanced):
                    await actions.print_actions()
                    on_printed(item.block.number)
                    await _print_delivery_failures(messages, network, print_message)
                    continue
                if isinstance(item, Reorged):
                    continue
                if isinstance(item.event, WorkflowExecutionStarted):
                    workflow = await chain.workflow(item.event.workflow_id)
                    if workflow is not None:
                        messages.track(item.event.execution_id, workflow.workflow_id, workflow.definition)
                        if (definition := workflow.definition).name in workflows:
                            watches = {
                                n: each.name for n, each in enumerate(definition.phases) if sends_calls(each)
                            }
                            actions.track(item.event.execution_id, definition.name, watches)
                        on_started(item.event.execution_id)
                elif message := messages.message_for_event(item.event):
                    print_message(message)


async def _print_delivery_failures(
    messages: EventMessages, network: NetworkConfig, print_message: Callable[[str], None]
) -> None:
    """Query the aggregators for failed deliveries, and print each new failure."""
    for execution in messages.undelivered_executions:
        for delivery in await asyncio.to_thread(fetch_delivery_reports, network, execution):
            if message := messages.delivery_failure_message(
                execution, PhaseIndex(delivery["phase"]), delivery["error"]
            ):
                print_message(message)
