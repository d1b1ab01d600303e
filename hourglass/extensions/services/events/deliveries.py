"""Reads what has become of the results of a service's events, at their consumers on every chain."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence, Set
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS, ViewCall
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.forwarder import RESULT_FORWARDER
from hourglass.extensions.services.events.connections import Connection, ConnectionReader
from hourglass.extensions.services.events.examination import Examiner, Fate
from hourglass.extensions.services.events.facts import Delivery, DeliveryState, EventExecution
from hourglass.extensions.services.events.memory import AccountMemory
from hourglass.extensions.services.events.searches import follow_executions
from hourglass.extensions.services.facts import Obstacle
from hourglass.extensions.services.rules.common import GRACE_S
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.reasons import Reason
from hourglass.records.event_log import REORG_DEPTH
from hourglass.workflow.call_marks import returns_calls
from hourglass.workflow.encoding.log_filters import MAX_ALTERNATIVES
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    Address,
    BlockNumber,
    ChainId,
    PhaseIndex,
)
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.actions import decode_calls, holds_calls, is_owed, split_terms

MAX_EXAMINED = 25
"""The most undelivered results that one reading examines one by one. The others take turns."""
MAX_BATCH_BYTES = 24_000
"""The calldata of one batch of views, whose creation code must stay below 49,152 bytes (EIP-3860)."""


class _Finding(NamedTuple):
    """The outcome of an examination, and the source chain's head at that time and when it first had that state."""

    state: DeliveryState
    obstacle: Obstacle | None
    examined_at: int
    found_at: int

    def to_json(self) -> list[Any]:
        obstacle = self.obstacle and (self.obstacle.reason.name, self.obstacle.detail)
        return [self.state.name, obstacle, self.examined_at, self.found_at]

    @classmethod
    def from_json(cls, stored: Sequence[Any]) -> _Finding:
        state, obstacle, *blocks = stored
        return cls(DeliveryState[state], obstacle and Obstacle(Reason[obstacle[0]], obstacle[1]), *blocks)


class _Receipt(NamedTuple):
    block: BlockNumber
    phase: PhaseIndex
    consumer: Address


@dataclass(slots=True)
class DeliveryReader:
    """One reading's deliveries. Every coroutine may raise ChainError."""

    sources: ServiceSources
    window: Window
    memory: AccountMemory
    connections: ConnectionReader
    open_window: Callable[[ChainId], Awaitable[Window]]
    """Returns a destination chain's window."""
    unread: set[bytes] = field(default_factory=set)
    """The executions with a result whose fate this reading has not established."""
    unsettled: set[bytes] = field(default_factory=set)
    """The executions with a delivery that a reorg could still undo."""
    failures: list[str] = field(default_factory=list)
    """A sentence for each destination chain that could not be read."""
    _windows: dict[ChainId, Window] = field(default_factory=dict)
    _examiner: Examiner = field(init=False)

    def __post_init__(self) -> None:
        self._examiner = Examiner(self.sources, self.window, self.memory, self.window_of)

    async def window_of(self, chain_id: ChainId) -> Window:
        """Return a chain's window."""
        if chain_id != self.window.chain.chain_id and chain_id not in self._windows:
            self._windows[chain_id] = await self.open_window(chain_id)
        return self._windows.get(chain_id, self.window)

    async def find(self, executions: Sequence[EventExecution]) -> list[Delivery]:
        """Return a delivery for each result and consumer. It is pending unless a log shows it."""
        by_chain = defaultdict[ChainId, list[Delivery]](list)
        deliveries = list[Delivery]()
        for execution in executions:
            for index in (*execution.payloads, *execution.empty_values):
                for delivery in await self._list_deliveries(execution, index):
                    by_chain[delivery.chain_id].append(delivery)
        for chain_id, wanted in by_chain.items():
            try:
                if needed := [
                    candidate
                    for candidate in wanted
                    if candidate.result or await self._starts_workflow(candidate)
                ]:
                    deliveries += await self._add_receipts(chain_id, needed)
            except ChainError as error:
                self._note_failure(chain_id, wanted, error)
                deliveries += wanted
        return deliveries

    async def _starts_workflow(self, delivery: Delivery) -> bool:
        """Return True if the consumer is a `WorkflowStarter`. No other bundled consumer acts on an empty result."""
        consumer = delivery.original or delivery.consumer
        if consumer is None or self._examiner.find_contract(delivery.chain_id) is None:
            return False
        key = "starts a workflow", delivery.chain_id, consumer
        is_starter: bool | None = self.memory.get(*key)
        if is_starter is None:
            window = await self.window_of(delivery.chain_id)
            is_starter = any(await window.view("WorkflowStarter", consumer, "nextWorkflow") or b"")
        return self.memory.put(is_starter, *key)

    def _note_failure(self, chain_id: ChainId, deliveries: Sequence[Delivery], error: ChainError) -> None:
        """Go on without a destination chain, so that it hides no loss elsewhere."""
        if chain_id == self.window.chain.chain_id:
            raise error
        self.failures.append(f"The deliveries on chain {chain_id} could not be read. {error}")
        self.unread.update(delivery.execution.start.execution for delivery in deliveries)

    async def _list_deliveries(self, execution: EventExecution, index: PhaseIndex) -> list[Delivery]:
        source = self.window.chain.chain_id
        result = execution.run.results[index]
        connections = await self.connections.find(execution, index)

        def to_chain(chain_id: ChainId, connection: Connection | None) -> Delivery:
            original, latest, present = connection or (None, None, None)
            return Delivery(
                execution,
                index,
                chain_id,
                latest,
                original,
                is_connected=present is not None,
                is_expected=original is not None,
                confirmations=present.confirmations if present and chain_id != source else 0,
                is_on_source=chain_id == source,
            )

        if holds_calls(result):
            stated = decode_calls(result)[0].chain_id
            chain_id = ChainId(stated or source)
            # Calls with terms are meant for one chain's forwarder, even if none was connected. Without `Reports`, a
            # destination's consumers are unknown.
            is_named = split_terms(result)[0] is not None or (
                chain_id != source and self.sources.reports is None
            )
            if is_named and (chain_id in connections or not connections):
                return [replace(to_chain(chain_id, connections.get(chain_id)), is_expected=True)]
            # No other chain's forwarder accepts the calls. Without these signs, the result may be a value.
            if chain_id in connections and (
                stated or returns_calls(execution.version.definition.phases[index])
            ):
                return [to_chain(chain_id, connections[chain_id])]
        return [to_chain(chain_id, connection) for chain_id, connection in connections.items()]

    async def _add_receipts(self, chain_id: ChainId, wanted: Sequence[Delivery]) -> list[Delivery]:
        is_source = chain_id == self.window.chain.chain_id
        if (contract := self._examiner.find_contract(chain_id)) is None:
            self.failures.append(
                f"The deliveries on chain {chain_id} are unknown, because the network file lacks it."
            )
            self.unread.update(delivery.execution.start.execution for delivery in wanted)
            return list(wanted)
        window = await self.window_of(chain_id)
        phases = defaultdict[bytes, set[PhaseIndex]](set)
        for delivery in wanted:
            phases[delivery.execution.start.execution].add(delivery.phase)
        emitters = (contract,) if is_source else await self._list_contracts(window, contract, wanted)
        trails = {}
        first = BlockNumber(0)
        for number, start in enumerate(sorted({delivery.execution.start for delivery in wanted})):
            if not is_source and number % MAX_ALTERNATIVES == 0:
                # Another chain's clock may differ.
                day = await self.window.time_of(start.block) // DAY_S - 1
                first = await window.cache.first_block_at(max(day * DAY_S, window.not_before), window.head)
            trails[bytes(start.execution)] = self.memory.trail(
                start.block if is_source else first, chain_id, emitters, start
            )
        self.unread |= await follow_executions(
            window,
            emitters if len(emitters) > 1 else contract,
            (load_contract("Deliveries").event_topic("Delivered"),),
            trails,
            _decode_receipt,
            lambda execution, receipts: phases[execution] <= {receipt.phase for receipt in receipts},
        )
        deliveries = []
        for delivery in wanted:
            execution = delivery.execution.start.execution
            receipt = next((own for own in trails[execution].items if own.phase == delivery.phase), None)
            if receipt is None:
                deliveries.append(delivery)
                continue
            if receipt.block > window.head.number - REORG_DEPTH:
                self.unsettled.add(execution)
            deliveries.append(
                replace(
                    delivery, consumer=receipt.consumer, state=DeliveryState.DELIVERED, block=receipt.block
                )
            )
        return deliveries

    async def _list_contracts(
        self, window: Window, current: Address, wanted: Sequence[Delivery]
    ) -> tuple[Address, ...]:
        """Return a destination's deliveries contract, and the earlier ones to which these consumers are bound."""
        contracts = {current}
        for consumer in sorted({delivery.original for delivery in wanted if delivery.original}):
            key = "deliveries contract", window.chain.chain_id, consumer
            if (bound := self.memory.get(*key)) is None:
                bound = await window.view(RESULT_FORWARDER, consumer, "deliveries") or current
            contracts.add(self.memory.put(bound, *key))
        return tuple(sorted(contracts))

    async def examine(
        self, pending: Sequence[Delivery], dismissed: Set[str], urgent: Set[str]
    ) -> list[Delivery]:
        """Return these undelivered results, each with its state and its obstacle.

        `dismissed` has the keys of those whose events are dismissed, and `urgent` of those that are examined first.
        """
        known = [candidate for candidate in pending if candidate.execution.start.execution not in self.unread]
        voids = await self._ask_forwarders(known)
        turns = []
        for delivery in known:
            if voids.get(delivery.key):
                self._record(delivery, Fate(DeliveryState.VOID))
            elif voids.get(delivery.key) is False and (expiry := await self._examiner.find_expiry(delivery)):
                self._record(delivery, Fate(DeliveryState.LOST, expiry))
            elif self._needs_turn(delivery, delivery.key in dismissed and delivery.key not in urgent):
                finding = self._finding_of(delivery)
                rank = (
                    delivery.key not in urgent,
                    finding.examined_at if finding else -1,
                    not delivery.is_open_call,
                )
                turns.append((rank, delivery))
        for _, delivery in sorted(turns, key=lambda turn: turn[0])[:MAX_EXAMINED]:
            try:
                finding = self._record(delivery, await self._examiner.examine(delivery))
            except ChainError as error:
                self._note_failure(delivery.chain_id, [delivery], error)
            else:
                # On disk, it lets the runs of a command take turns as the readings of one process do.
                self.memory.remember(self.window, f"finding for {delivery.key}", finding.to_json())
        return [
            self._apply_finding(pending_delivery, pending_delivery.key in dismissed)
            for pending_delivery in pending
        ]

    def _needs_turn(self, delivery: Delivery, is_dismissed: bool) -> bool:
        finding = self._finding_of(delivery)
        if is_dismissed and (not delivery.is_open_call or (finding and finding.state is DeliveryState.LOST)):
            return False
        return finding is None or not self._is_final(finding)

    def _finding_of(self, delivery: Delivery) -> _Finding | None:
        finding: _Finding | None = self.memory.get(_Finding, delivery.key)
        if finding is None and (stored := self.memory.recall(self.window, f"finding for {delivery.key}")):
            return self.memory.put(_Finding.from_json(stored), _Finding, delivery.key)
        return finding

    def _is_final(self, finding: _Finding) -> bool:
        is_done = finding.state in (DeliveryState.VOID, DeliveryState.DELIVERED)
        return is_done and finding.examined_at > finding.found_at + REORG_DEPTH

    def _record(self, delivery: Delivery, fate: Fate) -> _Finding:
        earlier = self._finding_of(delivery)
        head = self.window.head.number
        found_at = earlier.found_at if earlier and earlier.state is fate.state else head
        return self.memory.put(_Finding(*fate, head, found_at), _Finding, delivery.key)

    def _apply_finding(self, delivery: Delivery, is_dismissed: bool) -> Delivery:
        execution = delivery.execution.start.execution
        if (finding := self._finding_of(delivery)) is None:
            # The results of a burst that is being delivered need no examination yet.
            is_late = self.window.head.timestamp > delivery.execution.earliest_start(delivery.phase) + GRACE_S
            if is_late and (delivery.is_open_call or not is_dismissed):
                self.unread.add(execution)
            return delivery
        if not self._is_final(finding):
            self.unsettled.add(execution)
        return replace(delivery, state=finding.state, obstacle=finding.obstacle)

    async def _ask_forwarders(self, pending: Sequence[Delivery]) -> dict[str, bool]:
        """Return whether each call that can expire is void, in few requests. An old forwarder cannot say."""
        by_chain = defaultdict[ChainId, list[tuple[Delivery, ViewCall]]](list)
        answers = dict[str, bool]()
        for delivery in pending:
            if delivery.consumer and holds_calls(delivery.result) and not is_owed(delivery.result):
                arguments = delivery.result, await self._examiner.read_start(delivery), delivery.phase
                data = load_contract(RESULT_FORWARDER).encode_call("isVoidInPhase", *arguments)
                for forwarder in dict.fromkeys((delivery.consumer, delivery.original or delivery.consumer)):
                    by_chain[delivery.chain_id].append((delivery, (forwarder, data)))
        for chain_id, asked in by_chain.items():
            try:
                for batch in _split(asked):
                    words = await (await self.window_of(chain_id)).chain.call_views(
                        [call for _, call in batch]
                    )
                    for (delivery, _), word in zip(batch, words, strict=True):
                        if word is not None:
                            answers[delivery.key] = answers.get(delivery.key) or any(word)
            except ChainError as error:
                self._note_failure(chain_id, [affected for affected, _ in asked], error)
        return answers


def _decode_receipt(log: ChainLog) -> _Receipt:
    return _Receipt(
        log.block, PhaseIndex(int.from_bytes(log.topics[2])), Address(log.topics[3][-ADDRESS_BYTES:])
    )


def _split(asked: Sequence[tuple[Delivery, ViewCall]]) -> Iterator[list[tuple[Delivery, ViewCall]]]:
    batch = list[tuple[Delivery, ViewCall]]()
    size = 0
    for delivery, call in asked:
        if batch and (len(batch) == MAX_VIEWS or size + len(call[1]) > MAX_BATCH_BYTES):
            yield batch
            batch = []
            size = 0
        batch.append((delivery, call))
        size += len(call[1])
    yield batch
