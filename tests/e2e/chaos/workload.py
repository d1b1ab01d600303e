"""What goes on all the time, storm or not: executions that begin, and what the chain says of them."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Self

import pytest
from e2e.chaos.stage import Stage
from e2e.chaos.story import story
from support.waiting import eventually

from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.events.watcher import Reorged, watch
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.errors import ChainError
from hourglass.workflow.execution.events import (
    LoggedEvent,
    WorkflowCompleted,
    WorkflowExecutionStarted,
    WorkflowFailed,
    WorkflowRegistered,
)
from hourglass.workflow.execution.history import History
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId, WorkflowId

FOLLOW_S = 0.5
MOST_AT_ONCE = 12
"""Executions under way: the storm is to break things, not to find out how much this machine can bear."""


@dataclass(slots=True)
class Life:
    """Somebody who uses the network. Nothing is wrong with this account's own way to the chain."""

    chain: EvmChain
    sender: TransactionSender
    workflow: WorkflowId
    tell_end: Callable[[ExecutionId, ExecutionStatus], None]
    """Told of each execution's end as it is seen; a reorg may take it back, and then it ends once more."""
    history: History = field(default_factory=History)
    started_executions: int = 0

    @classmethod
    @asynccontextmanager
    async def on(
        cls, stage: Stage, tell_end: Callable[[ExecutionId, ExecutionStatus], None]
    ) -> AsyncIterator[Self]:
        """Register the workflow. It and all before it is final from then on."""
        config = load_network(stage.network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            sender = TransactionSender.from_config(chain, stage.network.deployment.admin, config.chain)
            receipt = await sender.send(RegisterWorkflow(story.compile()))
            (registered,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowRegistered))
            stage.final_block = receipt.block
            yield cls(chain, sender, registered.workflow_id, tell_end)

    async def reset_from_block(self) -> ExecutionId:
        """Start an execution. Raises ChainError if the chain does not take it in time."""
        self.started_executions += 1
        receipt = await self.sender.send(
            ExecuteWorkflow(self.workflow, b"execution %d" % self.started_executions)
        )
        (started,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted))
        return started.execution_id

    async def begin_for_ever(self, every_s: float) -> None:
        """One after another, however long the chain takes. What it does not take has never begun."""

        async def try_to_begin() -> None:
            with suppress(ChainError):
                await self.reset_from_block()

        async with asyncio.TaskGroup() as group:
            while True:
                if len(self.history.running) < MOST_AT_ONCE:
                    group.create_task(try_to_begin())
                await asyncio.sleep(every_s)

    async def follow(self) -> None:
        """Keep the history equal to the chain's."""
        async for seen in watch(self.chain, await self.chain.start_block(), FOLLOW_S):
            match seen:
                case LoggedEvent():
                    self.history.add(seen.block, seen.event)
                    if isinstance(seen.event, WorkflowCompleted | WorkflowFailed):
                        execution_id = seen.event.execution_id
                        self.tell_end(execution_id, self.history.executions[execution_id].status)
                case Reorged(first_removed):
                    self.history.rewind(first_removed)

    async def until_ended(self, latest: Collection[ExecutionId], timeout_s: float) -> None:
        """Wait until these have begun and no execution runs, or until all should have ended."""
        with suppress(pytest.fail.Exception):  # The judge reports the executions that still run.
            await eventually(
                lambda: not self.history.running and self.history.executions.keys() >= set(latest),
                timeout_s=timeout_s,
            )
