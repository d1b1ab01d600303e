"""Finds a transaction's cause: a workflow's creator, a stranger who pays, or a stranger who does not.

Transactions for strangers are sent last (`sending_order.py`), and have a daily limit of their own.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

from aggregator.sources.chain_cache import ChainCache
from aggregator.sources.phases import PhaseSource
from hourglass.chain.authorization import Accounts, Authorization
from hourglass.chain.calls import Call, CheckPhaseTimeout, SubmitPhaseResult
from hourglass.chain.codec import SELECTOR_BYTES
from hourglass.chain.transactions.pricing import Cause
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import DeliverResult
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.extensions.schedules.contracts.port import Overview, StartOccurrence
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId

PATIENCE_S = 1.0
"""For the chain's answer. Without one, a stranger is assumed until the next transaction."""


class Initiators(Accounts, Protocol):
    """Accounts that start executions, and what they pay. Every method may raise ChainError."""

    async def has_paid(self, execution_id: ExecutionId) -> bool:
        """Has the execution paid a fee?"""
        ...

    async def pays_for_deliveries(self, creator: Address) -> bool:
        """Does the creator pay for the gas of deliveries now?"""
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

    source: PhaseSource
    initiators: Initiators | None = None
    """None: nobody answers for others, and nobody pays."""
    schedule: Callable[[Address], Overview | None] = lambda _: None
    """How a schedule stands; None: unknown."""
    _executions: ChainCache[ExecutionId, Started] = field(init=False)

    def __post_init__(self) -> None:
        self._executions = ChainCache(self._find)

    async def cause_of(self, call: Call) -> Cause:
        """A stranger also if the chain does not say in time."""
        match call:
            case SubmitPhaseResult() | CheckPhaseTimeout():
                started = await self._started(call.execution_id)
                return Cause.STRANGER if started is None else started.cause
            case DeliverResult():
                return await self._of_delivery(call)
            case StartOccurrence():
                return await self._of_start(call)
            case _:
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

    async def _started(self, execution_id: ExecutionId) -> Started | None:
        if (creator := self.source.creator_that_started(execution_id)) is not None:
            return Started(Cause.CREATOR, creator)
        return (await self._executions.look_up((execution_id,), PATIENCE_S)).get(execution_id)

    async def _of_delivery(self, call: DeliverResult) -> Cause:
        """An execution's fee pays for none."""
        which = (
            call.execution_id
            if isinstance(call, DeliverReport)
            else ExecutionId(call.data[SELECTOR_BYTES : SELECTOR_BYTES + WORD_BYTES])
        )
        started = await self._started(which)
        if started is None or started.cause is Cause.CREATOR:
            return Cause.STRANGER if started is None else started.cause
        is_paid = self.initiators is not None and await _at_once(
            self.initiators.pays_for_deliveries(started.creator)
        )
        return Cause.PAYING_STRANGER if is_paid else Cause.STRANGER

    async def _of_start(self, start: StartOccurrence) -> Cause:
        known = self.schedule(start.to)
        # Anybody can make a schedule for a workflow that is not there, and call anybody its creator.
        if (
            known is not None
            and known.is_registered
            and (
                known.is_own
                or await _at_once(self._authorization.trusts(known.creator, start.to, known.owner))
            )
        ):
            return Cause.CREATOR
        return Cause.PAYING_STRANGER if start.is_paid else Cause.STRANGER

    async def _find(self, execution_id: ExecutionId) -> Started | None:
        execution = await self.source.chain.execution(execution_id)
        if execution is None:
            return None
        creator = (await self.source.workflow(execution.workflow_id)).creator
        if await self._authorization.sponsors(creator, execution):
            return Started(Cause.CREATOR, creator)
        has_paid = self.initiators is not None and await self.initiators.has_paid(execution_id)
        return Started(Cause.PAYING_STRANGER if has_paid else Cause.STRANGER, creator)

    @property
    def _authorization(self) -> Authorization:
        return Authorization(self.source.chain, self.initiators)


async def _at_once(answer: Awaitable[bool]) -> bool:
    """False if the chain does not say in time."""
    with suppress(ChainError, TimeoutError):
        return await asyncio.wait_for(answer, PATIENCE_S)
    return False
