"""The aggregator job that finds streams with `until` whose action a chain would reject. Each chain has its own job.

A consumer's `ignoreEarlier()` and a guard's resume reject every execution that started before them. The former emits no
event, so the job polls. A trust policy rejects a version that is retired, revoked or not yet admitted. The job checks
only streams that a quorum serves.
"""

import asyncio
from collections.abc import Coroutine, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import structlog

from aggregator.session_driver import SessionDriver
from aggregator.work.base import Work
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS, ViewCall
from hourglass.chain.port import Chain, ExecutionView
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Deliveries, LoggedDeliveryEvent
from hourglass.extensions.delivery.contracts.reports_port import LoggedRemoteConsumerSet
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BlockNumber, PhaseIndex

CHECK_INTERVAL_S = 60.0
"""Seconds between two checks. A check takes one request per 100 consumers and policies."""
MISSING_VIEW_TTL_S = 3_600.0
"""Seconds after which a view that a contract lacked is called outside a batch again."""

log = structlog.get_logger(__name__)


class _Action(NamedTuple):
    execution: ExecutionView
    definition_hash: bytes
    consumers: frozenset[Address]
    policies: frozenset[Address]


@dataclass(eq=False, kw_only=True)
class DisarmedStreamWork(Work[Any]):
    """Records in each stream's driver whether `chain` would reject the results of the later phases."""

    source_chain: Chain
    chain: Chain
    deliveries: Deliveries
    deliveries_address: Address
    """The deliveries contract on `chain`."""
    drivers: Mapping[ObservationSlot, SessionDriver]
    _actions: dict[ObservationSlot, _Action] = field(default_factory=dict)
    _resumed_at: int | None = None
    """The time of the guard's last resume or 0, once the current round of checks has read it."""
    _polled: dict[ViewCall, None] = field(default_factory=dict)
    """The views that the current round has needed. The next round reads these views in batches."""
    _prefetched: dict[ViewCall, bytes | None] = field(default_factory=dict)
    _missing_until: dict[ViewCall, float] = field(default_factory=dict)
    """The views that also failed alone. A batch cannot tell a missing view from one that needs more gas."""

    def pending_items(self) -> Iterable[Any]:
        """Return nothing, because the job sends no transactions."""
        return ()

    async def process_item(self, item: Any) -> None:
        """Do nothing, because the job has no items."""

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that checks the streams."""
        return (self._check_forever(),)

    def add(self, logged: Any) -> None:
        """Read the consumers again after one has changed."""
        is_local = isinstance(logged, LoggedDeliveryEvent) and isinstance(logged.event, ConsumerSet)
        if is_local or isinstance(logged, LoggedRemoteConsumerSet):
            self._actions = {}

    def rewind(self, first_removed: BlockNumber) -> None:
        """Read the consumers and start times again after a reorg."""
        self._actions = {}

    async def trusts_successor(self, running: RegisteredWorkflow, successor: RegisteredWorkflow) -> bool:
        """Return False if the policy of either version's consumer rejects `successor`. Raises ChainError."""
        consumers = await self._read_consumers(running) | await self._read_consumers(successor)
        for policy in sorted(await self._read_policies(consumers)):
            if await self._view("TrustPolicy", policy, "isTrusted", successor.definition_hash) is False:
                return False
        return True

    async def _check_forever(self) -> None:
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            watching = {slot: driver for slot, driver in self.drivers.items() if _is_watching(driver)}
            self._actions = {slot: known for slot, known in self._actions.items() if slot in watching}
            self._resumed_at = None
            await self._prefetch(list(self._polled) if watching else [])
            for slot, driver in watching.items():
                await self._check(slot, driver)

    async def _prefetch(self, calls: list[ViewCall]) -> None:
        self._polled = {}
        self._prefetched = {}
        self._missing_until = {call: at for call, at in self._missing_until.items() if at > self.now}
        with suppress(ChainError):  # The remaining views are then read one by one.
            for first in range(0, len(calls), MAX_VIEWS):
                batch = calls[first : first + MAX_VIEWS]
                self._prefetched.update(zip(batch, await self.chain.call_views(batch), strict=True))

    async def _check(self, slot: ObservationSlot, driver: SessionDriver) -> None:
        """Update the stream's verdict. A failed read keeps the previous one."""
        try:
            action = await self._action_of(slot)
            is_disarmed = action is not None and await self._is_rejected(action)
        except ChainError as error:
            fields = {"execution": slot.execution_id.hex(), "reason": error.reason.code}
            log.info("a stream's consumer could not be checked", kind=self.name, **fields)
            return
        (driver.disarmed_on.add if is_disarmed else driver.disarmed_on.discard)(self.chain.chain_id)

    async def _is_rejected(self, action: _Action) -> bool:
        execution = action.execution
        if action.consumers and execution.started_at <= await self._read_resumed_at():
            return True
        for consumer in sorted(action.consumers):
            if execution.started_at < (await self._view("FixedCall", consumer, "notBefore") or 0):
                return True
        for policy in sorted(action.policies):
            if await self._view("TrustPolicy", policy, "isTrusted", action.definition_hash) is False:
                # A stranger must not raise an alert by starting a retired version.
                return await self.deliveries.is_sponsored_initiator(
                    execution.workflow_id, execution.initiator
                )
        return False

    async def _read_resumed_at(self) -> int:
        if self._resumed_at is None:
            guard = await self._view("GuardedDeliveries", self.deliveries_address, "guard")
            has_guard = guard not in (None, ZERO_ADDRESS)
            self._resumed_at = int(await self._view("Guard", guard, "resumedAt") or 0) if has_guard else 0
        return self._resumed_at

    async def _action_of(self, slot: ObservationSlot) -> _Action | None:
        # An event replaces the dictionary, which discards a read that it overtakes.
        known = self._actions
        if slot not in known:
            execution = await self.source_chain.execution(slot.execution_id)
            workflow = None if execution is None else await self.source_chain.workflow(execution.workflow_id)
            if execution is None or workflow is None:
                return None
            consumers = await self._read_consumers(workflow, slot.phase_index + 1)
            policies = await self._read_policies(consumers)
            known[slot] = _Action(execution, workflow.definition_hash, consumers, policies)
        return known[slot]

    async def _read_consumers(self, workflow: RegisteredWorkflow, first: int = 0) -> frozenset[Address]:
        phases = map(PhaseIndex, range(first, len(workflow.definition.phases)))
        consumers = [await self.deliveries.get_consumer(workflow.workflow_id, index) for index in phases]
        return frozenset(consumer.account for consumer in consumers if consumer)

    async def _read_policies(self, consumers: Iterable[Address]) -> frozenset[Address]:
        policies = [
            await self._view("GuardedFixedCall", consumer, "policy") for consumer in sorted(consumers)
        ]
        return frozenset(filter(None, policies))

    async def _view(self, name: str, address: Address, function: str, *arguments: Any) -> Any:
        """Return the one-word value of a view, or None if the contract lacks it. Raises ChainError."""
        contract = load_contract(name)
        call = address, contract.encode_call(function, *arguments)
        self._polled[call] = None
        data = self._prefetched.get(call)
        if data is None and call in self._prefetched and call in self._missing_until:
            return None
        self._missing_until.pop(call, None)
        with suppress(RevertedError, ValueError):
            return contract.decode_result(function, data or await self.chain.call_latest(*call))[0]
        self._missing_until[call] = self.now + MISSING_VIEW_TTL_S
        return None


def _is_watching(driver: SessionDriver) -> bool:
    ticks = driver.session.tick_tracker
    health = driver.stream_health() if ticks is not None and ticks.schedule.until else None
    return health is not None and health["tick"] > 0
