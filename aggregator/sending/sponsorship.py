"""Determines whether a workflow's creator sponsors a transaction, and whether its execution paid a fee.

Unsponsored transactions have their own daily spending limit. Unsponsored transactions without a fee are also sent last
(`sending_order.py`).
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

from aggregator.sources.chain_cache import ChainCache
from hourglass.chain.calls import Call, CheckPhaseTimeout, SubmitPhaseResult
from hourglass.chain.executions.authorization import Accounts, Authorization
from hourglass.chain.port import Chain
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

READ_TIMEOUT_S = 1.0
"""Timeout for reading who sponsors an execution. After a timeout, the transaction is treated as unsponsored."""

Classifier = Callable[[Call], Awaitable[TransactionCause | None]]
"""A function that returns the sponsor category of an extension's contract call, or None for any other call."""


class Executions(Protocol):
    """The node's view of executions and their workflows. Implemented by `PhaseSource`."""

    chain: Chain

    def creator_if_initiator(self, execution_id: ExecutionId) -> Address | None:
        """Return the workflow's creator if the creator is known to have started this execution, otherwise None."""
        ...

    async def workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow:
        """Return a registered workflow. Raises ChainError."""
        ...


class Initiators(Accounts, Protocol):
    """Reads the accounts that start executions and the fees they paid. Every method may raise ChainError."""

    async def has_paid(self, execution_id: ExecutionId) -> bool:
        """Return True if the execution paid a fee."""
        ...


@dataclass(frozen=True, slots=True)
class ExecutionSponsorship:
    """The sponsorship class of an execution, and the creator of its workflow."""

    cause: TransactionCause
    creator: Address
    """The creator of the execution's workflow."""


@dataclass(slots=True)
class SponsorshipResolver:
    """Determines who sponsors an execution or a contract call.

    No RPC request is needed if the workflow's creator started the execution.
    """

    source: Executions
    initiators: Initiators | None = None
    """The client that reads who started an execution and whether a fee was paid.

    If None, every execution is treated as unpaid.
    """
    _classifiers: list[Classifier] = field(default_factory=list)
    _executions: ChainCache[ExecutionId, ExecutionSponsorship] = field(init=False)

    def __post_init__(self) -> None:
        self._executions = ChainCache(self._read_sponsorship)

    def register(self, classifier: Classifier) -> None:
        """Add a classifier for an extension's calls."""
        self._classifiers.append(classifier)

    async def classify_sponsor(self, call: Call) -> TransactionCause:
        """Return the sponsor category of a contract call.

        If the execution's sponsor cannot be read in time, the call counts as unsponsored.
        """
        if isinstance(call, SubmitPhaseResult | CheckPhaseTimeout):
            started = await self.sponsorship_of(call.execution_id)
            return TransactionCause.STRANGER if started is None else started.cause
        for classify in self._classifiers:
            if (cause := await classify(call)) is not None:
                return cause
        return TransactionCause.CREATOR

    async def is_sponsored(self, execution_id: ExecutionId) -> bool:
        """Return True if the workflow's creator or a sponsored account started the execution. Raises ChainError."""
        if self.source.creator_if_initiator(execution_id) is not None:
            return True
        if (sponsorship := await self._read_sponsorship(execution_id)) is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"The endpoint lacks execution 0x{execution_id.hex()}.")
        return sponsorship.cause is TransactionCause.CREATOR

    def prefetch(self, execution_id: ExecutionId) -> None:
        """Prefetch an execution's sponsorship, so that its transactions do not wait for the read."""
        if self.source.creator_if_initiator(execution_id) is None:
            self._executions.prefetch({execution_id})

    async def sponsorship_of(self, execution_id: ExecutionId) -> ExecutionSponsorship | None:
        """Return the execution's sponsor category and its workflow's creator, or None if the chain read times out."""
        if (creator := self.source.creator_if_initiator(execution_id)) is not None:
            return ExecutionSponsorship(TransactionCause.CREATOR, creator)
        return (await self._executions.look_up((execution_id,), READ_TIMEOUT_S)).get(execution_id)

    async def _read_sponsorship(self, execution_id: ExecutionId) -> ExecutionSponsorship | None:
        execution = await self.source.chain.execution(execution_id)
        if execution is None:
            return None
        creator = (await self.source.workflow(execution.workflow_id)).creator
        if await self.authorization.is_sponsored_execution(creator, execution):
            return ExecutionSponsorship(TransactionCause.CREATOR, creator)
        has_paid = self.initiators is not None and await self.initiators.has_paid(execution_id)
        return ExecutionSponsorship(
            TransactionCause.PAYING_STRANGER if has_paid else TransactionCause.STRANGER, creator
        )

    @property
    def authorization(self) -> Authorization:
        """The `Authorization` object that checks which accounts may start executions for a workflow's creator."""
        return Authorization(self.source.chain, self.initiators)


async def read_bool_with_timeout(read: Awaitable[bool]) -> bool:
    """Return the result of a chain read, or False if the read fails or times out."""
    with suppress(ChainError, TimeoutError):
        return await asyncio.wait_for(read, READ_TIMEOUT_S)
    return False
