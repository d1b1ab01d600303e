"""Finds a transaction's cause: a workflow's creator, a stranger who pays, or a stranger who does not.

Transactions for strangers are sent last (`sending_order.py`), and have a daily limit of their own.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

from aggregator.sources.chain_cache import ChainCache
from hourglass.chain.authorization import Accounts, Authorization
from hourglass.chain.calls import Call, CheckPhaseTimeout, SubmitPhaseResult
from hourglass.chain.port import Chain
from hourglass.chain.transactions.pricing import Cause
from hourglass.errors import ChainError
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

PATIENCE_S = 1.0
"""For the chain's answer. Without one, a stranger is assumed until the next transaction."""

Classifier = Callable[[Call], Awaitable[Cause | None]]
"""Returns the cause of an extension's own call, and None for any other call."""


class Executions(Protocol):
    """The node's view of executions and their workflows. Implemented by `PhaseSource`."""

    chain: Chain

    def creator_that_started(self, execution_id: ExecutionId) -> Address | None:
        """Return the workflow's creator if the node already knows that they started the execution."""
        ...

    async def workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow:
        """Return a registered workflow. Raises ChainError."""
        ...


class Initiators(Accounts, Protocol):
    """Accounts that start executions, and what they pay. Every method may raise ChainError."""

    async def has_paid(self, execution_id: ExecutionId) -> bool:
        """Has the execution paid a fee?"""
        ...


@dataclass(frozen=True, slots=True)
class Started:
    """An execution's cause, and its workflow's creator."""

    cause: Cause
    creator: Address
    """Its workflow's creator."""


@dataclass(slots=True)
class Causes:
    """Owned by the event loop. Executions that their workflow's creator has started take no request."""

    source: Executions
    initiators: Initiators | None = None
    """None: nobody answers for others, and nobody pays."""
    _classifiers: list[Classifier] = field(default_factory=list)
    _executions: ChainCache[ExecutionId, Started] = field(init=False)

    def __post_init__(self) -> None:
        self._executions = ChainCache(self._find)

    def register(self, classifier: Classifier) -> None:
        """Add a classifier for an extension's calls."""
        self._classifiers.append(classifier)

    async def cause_of(self, call: Call) -> Cause:
        """Classify a call. It counts as a third party's if the chain does not respond in time."""
        if isinstance(call, SubmitPhaseResult | CheckPhaseTimeout):
            started = await self.started(call.execution_id)
            return Cause.STRANGER if started is None else started.cause
        for classify in self._classifiers:
            if (cause := await classify(call)) is not None:
                return cause
        return Cause.CREATOR

    async def is_own_start(self, execution_id: ExecutionId) -> bool:
        """Has the workflow's creator started the execution, or somebody for whom they answer? Raises ChainError."""
        if self.source.creator_that_started(execution_id) is not None:
            return True
        found = await self._find(execution_id)
        return found is not None and found.cause is Cause.CREATOR

    def expect(self, execution_id: ExecutionId) -> None:
        """There will be transactions for it: ask the chain meanwhile, if it has to be asked."""
        if self.source.creator_that_started(execution_id) is None:
            self._executions.ask({execution_id})

    async def started(self, execution_id: ExecutionId) -> Started | None:
        """Return who caused the execution, or None if the chain does not respond in time."""
        if (creator := self.source.creator_that_started(execution_id)) is not None:
            return Started(Cause.CREATOR, creator)
        return (await self._executions.look_up((execution_id,), PATIENCE_S)).get(execution_id)

    async def _find(self, execution_id: ExecutionId) -> Started | None:
        execution = await self.source.chain.execution(execution_id)
        if execution is None:
            return None
        creator = (await self.source.workflow(execution.workflow_id)).creator
        if await self.authorization.sponsors(creator, execution):
            return Started(Cause.CREATOR, creator)
        has_paid = self.initiators is not None and await self.initiators.has_paid(execution_id)
        return Started(Cause.PAYING_STRANGER if has_paid else Cause.STRANGER, creator)

    @property
    def authorization(self) -> Authorization:
        """The checks of which accounts a workflow's creator trusts."""
        return Authorization(self.source.chain, self.initiators)


async def confirmed_in_time(answer: Awaitable[bool]) -> bool:
    """Return the result of a chain read, or False if the read fails or times out."""
    with suppress(ChainError, TimeoutError):
        return await asyncio.wait_for(answer, PATIENCE_S)
    return False
